//! Posts the number of an application's published addresses to a URL.

const picored = @import("picored");

/// Describes the handler and the permissions that it requests.
pub const description: picored.Description = .{
    .name = "notify",
    .version = "0.1.0",
    .summary = "Posts the number of published addresses to a URL",
    .wants = &.{
        .{ .kind = "event", .value = "app-*", .reason = "The events to report" },
        .{ .kind = "http", .value = "POST {url}", .reason = "Sends the report" },
        .{ .kind = "config", .value = "url", .reason = "The receiver's URL" },
    },
};

/// Handles one event. `try` turns each SDK error into the right failure: permanent, retry or retry-after.
pub fn handle(event: picored.Event) !picored.Outcome {
    const app = try picored.cluster.app("app");
    const url = try picored.config.required("url");
    const set = try picored.cluster.endpoints(app);
    const text = picored.print("{s}: {d} published after {s}", .{ app, set.endpoints.len, event.kind });
    _ = try picored.http.sendJson("POST", url, .{ .text = text });
    return .{ .changed = true, .text = text };
}
