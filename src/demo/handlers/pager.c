// The demo's compiled handler: posts each failure to the demo's chat. `./build` makes pager.wasm of it.

#include "picored.h"

const struct picored_description picored_description = {
    .name = "pager",
    .version = "0.1.0",
    .summary = "Posts each failure to a URL",
    .wants =
        (const struct picored_want[]){
            {"event", "app-down", "The failures to report"},
            {"http", "POST {url}", "Sends the report"},
            {"config", "url", "The receiver's URL"},
            {0},
        },
};

bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome) {
    if (event->app == NULL || event->member == NULL) return true;

    const char *url = picored_required("url");
    if (url == NULL) return false;

    const char *text = picored_format("%s has failed on %s", event->app, event->member);
    const char *headers[][2] = {{"event-id", event->id}, {0}};
    if (picored_send((struct picored_request){"POST", url, text, "text/plain", headers}) == NULL) return false;

    *outcome = (struct picored_outcome){.changed = true, .text = text};
    return true;
}
