//! HTTP within the operator's grants. An error that would recur is permanent; all others are retried, no sooner than the
//! server asks. Redirects are not followed.

const std = @import("std");
const abi = @import("abi.zig");
const picored = @import("picored.zig");

const http = "picored:handler/http@0.1.4";
/// The most characters that a failure quotes from untrusted text.
const max_quote = 200;

pub const Request = struct {
    method: []const u8 = "GET",
    url: []const u8,
    headers: []const picored.Pair = &.{},
    body: []const u8 = "",
};

pub const Response = struct {
    status: u16,
    headers: []const picored.Pair,
    body: []const u8,

    /// The first header of that name, which is lower case.
    pub fn header(response: Response, name: []const u8) ?[]const u8 {
        return picored.lookup(response.headers, name);
    }

    /// Parses the body. Fields that `T` lacks are ignored.
    pub fn json(response: Response, comptime T: type) picored.Error!T {
        return std.json.parseFromSliceLeaky(T, picored.allocator, response.body, .{ .ignore_unknown_fields = true }) catch |err|
            picored.fail(.{ .retry = picored.print("unexpected JSON ({t}): {s}", .{ err, quote(response.body) }) });
    }
};

/// A response with any status, or the reason why there is none.
pub const Outcome = abi.Result(Response, picored.HostError);

/// The end of a request that `start` began.
pub const Completion = struct { id: u32, outcome: Outcome };

/// Sends a request. A status other than 2xx is a failure.
pub fn send(request: Request) picored.Error!Response {
    return check(request, fetch(request));
}

/// Sends `value` as JSON. A status other than 2xx is a failure.
pub fn sendJson(method: []const u8, url: []const u8, value: anytype) picored.Error!Response {
    const body = std.json.Stringify.valueAlloc(picored.allocator, value, .{}) catch abi.outOfMemory();
    return send(.{ .method = method, .url = url, .headers = &.{.{ "content-type", "application/json" }}, .body = body });
}

/// Sends a request, and records no failure.
pub fn fetch(request: Request) Outcome {
    return abi.call(Outcome, .{ .library_name = http, .name = "fetch" }, withUserAgent(request));
}

/// Begins a request without waiting, and returns its number. Four are in flight at a time, until the run ends.
pub fn start(request: Request) u32 {
    return abi.callFlat(u32, .{ .library_name = http, .name = "start" }, abi.flatten(withUserAgent(request)));
}

/// The next started request that ends; null after `milliseconds`, also if none is in flight.
pub fn wait(milliseconds: u32) ?Completion {
    return abi.call(?Completion, .{ .library_name = http, .name = "wait" }, .{milliseconds});
}

/// Frees a started request's place, and `wait` never returns it. It is not sent if it still waits for a place.
pub fn cancel(id: u32) void {
    abi.callFlat(void, .{ .library_name = http, .name = "cancel" }, .{id});
}

/// The response to `request` if its status is 2xx. Anything else records the matching failure.
pub fn check(request: Request, outcome: Outcome) picored.Error!Response {
    if (outcome == .ok and outcome.ok.status / 100 == 2) return outcome.ok;
    // The query is omitted, because it is long and may be confidential.
    const url = request.url[0 .. std.mem.findAny(u8, request.url, "?#") orelse request.url.len];
    const subject = quote(picored.print("{s} {s}", .{ request.method, url }));
    return switch (outcome) {
        .err => |cause| picored.failWith(subject, cause),
        .ok => |response| picored.fail(failure(subject, response)),
    };
}

fn failure(subject: []const u8, response: Response) picored.Failure {
    const status = response.status;
    const location = if (status / 100 == 3) response.header("location") else null;
    const detail = if (location) |target| picored.print("redirects are not followed, and it points to {s}", .{quote(target)}) else quote(response.body);
    const reason = picored.print("{s}: status {d}{s}{s}", .{ subject, status, if (detail.len == 0) "" else ": ", detail });
    const seconds = std.fmt.parseInt(u32, response.header("retry-after") orelse "", 10) catch null;
    if (seconds != null and (status == 429 or status == 503)) {
        return .{ .retry_after = .{ .milliseconds = seconds.? *| 1000, .reason = reason } };
    }
    return if (status == 408 or status == 429 or status / 100 == 5) .{ .retry = reason } else .{ .permanent = reason };
}

/// Some servers refuse requests without a user agent.
fn withUserAgent(request: Request) Request {
    for (request.headers) |pair| if (std.ascii.eqlIgnoreCase(pair[0], "user-agent")) return request;
    const agent: picored.Pair = .{ "user-agent", "picored-handler/0.1.0" };
    var changed = request;
    changed.headers = std.mem.concat(picored.allocator, picored.Pair, &.{ request.headers, &.{agent} }) catch abi.outOfMemory();
    return changed;
}

/// Untrusted bytes as one line of valid UTF-8, truncated for the log.
pub fn quote(bytes: []const u8) []const u8 {
    var line: std.ArrayList(u8) = .empty;
    // A character has at most four bytes and long runs of whitespace are rare, so this prefix is enough.
    const valid = picored.print("{f}", .{std.unicode.fmtUtf8(bytes[0..@min(bytes.len, 8 * max_quote)])});
    var characters = std.unicode.Utf8View.initUnchecked(valid).iterator();
    var count: usize = 0;
    var needs_space = false;
    while (characters.nextCodepointSlice()) |character| {
        if (character[0] <= ' ' or character[0] == 0x7f) {
            needs_space = count > 0;
            continue;
        }
        if (count >= max_quote) return picored.print("{s}…", .{line.items});
        if (needs_space) line.append(picored.allocator, ' ') catch abi.outOfMemory();
        line.appendSlice(picored.allocator, character) catch abi.outOfMemory();
        count += if (needs_space) 2 else 1;
        needs_space = false;
    }
    return line.items;
}
