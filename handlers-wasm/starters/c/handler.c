// Posts the number of an application's published addresses to a URL.

#include "json.h"
#include "picored.h"

/** Describes the handler and the permissions that it requests. */
const struct picored_description picored_description = {
    .name = "notify",
    .version = "0.1.0",
    .summary = "Posts the number of published addresses to a URL",
    .wants =
        (const struct picored_want[]){
            {"event", "app-*", "The events to report"},
            {"http", "POST {url}", "Sends the report"},
            {"config", "url", "The receiver's URL"},
            {0},
        },
};

/** Handles one event. Returns false after a function has recorded the failure. */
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
