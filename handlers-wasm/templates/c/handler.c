// Tells a URL how many addresses of an application are up.

#include "json.h"
#include "picored.h"

/** What it is and asks for. */
const struct picored_description picored_description = {
    .name = "notify",
    .version = "0.1.0",
    .summary = "Tells a URL how many addresses are up",
    .wants =
        (const struct picored_want[]){
            {"event", "app-*", "What there is to tell"},
            {"http", "POST {url}", "Where to tell it"},
            {"config", "url", "That URL"},
            {0},
        },
};

/** One event in, one outcome out; or false, once it is said why. */
bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome) {
    const char *app = picored_app("app"), *url = app == NULL ? NULL : picored_required("url");
    picored_handler_cluster_endpoint_set_t set;
    if (url == NULL || !picored_endpoints(app, &set)) return false;
    const char *text = picored_format("%s: %zu published after %s", app, set.endpoints.len, event->kind);

    const char *message = picored_format("{\"text\":%s}", json_quoted(text));
    if (picored_send((struct picored_request){"POST", url, message}) == NULL) return false;
    *outcome = (struct picored_outcome){.changed = true, .text = text};
    return true;
}
