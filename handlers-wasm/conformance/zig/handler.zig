//! The conformance handler in Zig. The README of the conformance cases specifies it.

const std = @import("std");
const picored = @import("picored");
const cluster = picored.cluster;
const config = picored.config;
const http = picored.http;
const store = picored.store;

pub const description: picored.Description = .{
    .name = "conformance",
    .version = "1.2.3",
    .summary = "Calls every function ✓",
    .wants = &.{
        .{ .kind = "http", .value = "POST {url}", .reason = "Sends the probes" },
        .{ .kind = "action", .value = "*", .reason = "Runs the probes" },
        .{ .kind = "output", .value = "*", .reason = "Reads their answers" },
    },
    .attributes = &.{.{ "usual:ttl", "1-60" }},
};

const Probe = enum { event, cluster, instances, fetch, parallel, cancel, send, local, output, dns, values, config, keyvalue, system, retry, @"retry-after", permanent };

var reports: std.ArrayList(picored.Pair) = .empty;

pub fn handle(event: picored.Event) !picored.Outcome {
    const probe = std.meta.stringToEnum(Probe, try config.required("probe")) orelse return config.invalid("probe", "is unknown");
    const text = try config.required("text");
    const count = try config.number(u8, "count", 1);
    switch (probe) {
        .event => try report("event", "{s} {s} {s} {s} {s} {d} {d} {s}", .{
            event.id,   event.kind,    event.app orelse "-", event.member orelse "-",
            event.time, event.attempt, event.payload.len,    try pairs(event.attributes),
        }),
        .cluster => try probeCluster(),
        .instances => for (try cluster.instances(try config.required("app"))) |it| {
            const reason = it.reason() orelse "-";
            const weight = it.tag("weight") orelse "-";
            const words = .{ it.member, it.health, it.published, it.since(), reason, weight, try pairs(it.attributes) };
            try report("instance", "{s} {s} {} {s} {s} {s} {s}", words);
        },
        .fetch => {
            var body = text;
            for (0..count) |index| {
                const outcome = http.fetch(try request(index, body));
                try reportHttp(index, outcome);
                if (outcome == .ok) body = outcome.ok.body;
            }
        },
        .parallel => {
            for (0..count) |index| _ = http.start(try request(index, text));
            while (reports.items.len < count) {
                if (http.wait(1000)) |ended| try reportHttp(ended.id, ended.outcome);
            }
        },
        .cancel => {
            for (0..count) |index| _ = http.start(try request(index, text));
            for (0..count) |id| http.cancel(id);
            try reportHttp(count, http.fetch(try request(count, text)));
        },
        .send => _ = try http.send(.{ .method = "POST", .url = try config.required("url") }),
        .local => {
            for (picored.local.files()) |name| {
                const end = if (picored.local.put(name, text)) |changed| picored.print("{}", .{changed}) else |_| hostError();
                try report("file", "{s} {s}", .{ name, end });
            }
            for (picored.local.actions()) |name| {
                const end = if (picored.local.run(name, &.{ "first", text })) "ok" else |_| hostError();
                try report("action", "{s} {s}", .{ name, end });
            }
        },
        .output => for (picored.local.actions()) |name| {
            const end = if (picored.local.output(name, &.{ "first", text })) |answer| picored.print("ok {s}", .{answer}) else |_| hostError();
            try report("output", "{s} {s}", .{ name, end });
        },
        .dns => {
            var outcome: picored.Outcome = .{ .changed = false, .text = text };
            outcome.reportDnsRecord(.{ .name = "www.example.org.", .ttl = 60, .lag = 30, .foreign = &.{"198.51.100.9"}, .missing = &.{"192.0.2.2"} });
            outcome.reportDnsWarning(text);
            return outcome;
        },
        .values => for (cluster.valueKeys()) |key| {
            const value = if (cluster.value(key)) |it| picored.print("{s} {s}", .{ it.text, it.revision }) else "-";
            try report("value", "{s} {s}", .{ key, value });
        },
        .config => {
            try report("all", "{s}", .{try pairs(try config.all())});
            inline for (.{ "ascii:zone", "missing" }) |key| try report("get", "{s}", .{try config.optional(key) orelse "-"});
        },
        .keyvalue => {
            inline for (.{ "old", "missing" }) |key| try report("get", "{s}", .{try store.get(key) orelse "-"});
            try store.set("new", text);
            try store.delete("old");
            inline for (.{ "new", "old" }) |key| try report("exists", "{}", .{try store.exists(key)});
            try report("keys", "{s}", .{try join(try store.keys())});
        },
        .system => {
            const start = picored.monotonicClock();
            inline for (.{ std.log.debug, std.log.info, std.log.warn, std.log.err }) |log| log("{s}", .{text});
            try report("wall", "{}", .{picored.wallClock().seconds > 1_577_836_800});
            try report("monotonic", "{}", .{picored.monotonicClock() >= start});
            const bytes = picored.randomBytes(16);
            try report("random", "{d} {}", .{ bytes.len, !std.mem.eql(u8, bytes, picored.randomBytes(16)) });
        },
        .retry => return picored.fail(.{ .retry = text }),
        .@"retry-after" => return picored.fail(.{ .retry_after = .{ .milliseconds = 90_000, .reason = text } }),
        .permanent => return picored.fail(.{ .permanent = text }),
    }
    return .{ .changed = probe == .local or probe == .output, .text = text, .attributes = reports.items };
}

fn probeCluster() !void {
    try reportMember(cluster.node());
    for (cluster.members()) |member| try reportMember(member);
    try report("revision", "{s}", .{cluster.revision()});
    for (cluster.apps()) |app| {
        const set = cluster.endpoints(app) catch {
            try report("app", "{s} {s}", .{ app, picored.failure.retry });
            continue;
        };
        try report("app", "{s} {s} {s}", .{ app, set.revision, try pairs(set.attributes) });
        for (set.endpoints) |it| {
            try report("endpoint", "{s} {s} {d} {s}", .{ it.member, it.address, it.port, try pairs(it.attributes) });
        }
    }
}

fn request(index: usize, body: []const u8) !http.Request {
    const url = picored.print("{s}/{d}", .{ try config.required("url"), index });
    const headers = try picored.allocator.dupe(picored.Pair, &.{.{ try config.required("header"), "probe" }});
    return .{ .method = "POST", .url = url, .headers = headers, .body = body };
}

fn report(key: []const u8, comptime format: []const u8, arguments: anytype) !void {
    try reports.append(picored.allocator, .{ key, picored.print(format, arguments) });
}

fn reportMember(it: cluster.Member) !void {
    try report("member", "{s} {s} {s} {s}", .{ it.name, it.status, try join(it.addresses), try pairs(it.attributes) });
}

fn reportHttp(index: usize, outcome: http.Outcome) !void {
    try switch (outcome) {
        .ok => |it| report("http", "{d} {d} {d} {s}", .{ index, it.status, it.body.len, it.header("x-reply") orelse "" }),
        .err => |it| report("http", "{d} {s} {s}", .{ index, it.kind, it.reason }),
    };
}

fn hostError() []const u8 {
    return picored.print("{s} {s}", .{ picored.host_error.?.kind, picored.host_error.?.reason });
}

fn join(list: []const []const u8) ![]const u8 {
    return std.mem.join(picored.allocator, ",", list);
}

fn pairs(list: []const picored.Pair) ![]const u8 {
    const texts = try picored.allocator.alloc([]const u8, list.len);
    for (texts, list) |*text, pair| text.* = picored.print("{s}={s}", pair);
    return join(texts);
}
