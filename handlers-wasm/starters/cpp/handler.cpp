// Posts the number of an application's published addresses to a URL.

#include "picored.hpp"

/// Describes the handler and the permissions that it requests.
picored::Description picored::describe() {
    return {
        .name = "notify",
        .version = "0.1.0",
        .summary = "Posts the number of published addresses to a URL",
        .wants =
            {
                {"event", "app-*", "The events to report"},
                {"http", "POST {url}", "Sends the report"},
                {"config", "url", "The receiver's URL"},
            },
    };
}

/// Handles one event. An exception of the SDK becomes the right failure: permanent, retry or retry-after.
picored::Outcome picored::handle(const Event &event) {
    const std::string app = cluster::app("app"), url = config::required("url");
    const std::size_t count = cluster::endpoints(app).endpoints.size();
    const std::string text = app + ": " + std::to_string(count) + " published after " + event.kind;
    http::send({"POST", url, {{"content-type", "application/json"}}, R"({"text":)" + json_quoted(text) + "}"});
    return {.changed = true, .text = text};
}
