//! The Zig SDK for picored handlers. `wit/handler.wit` documents each call.
//!
//! This file is the root of the component. It imports the module `handler`, which declares:
//!
//!     pub const description: picored.Description
//!     pub fn handle(event: picored.Event) !picored.Outcome
//!
//! Each run has its own instance, so nothing needs to be freed. A call that fails records the run's `failure` and returns
//! `error.Failed`, so `try` ends the run in the right way. Any other error is retried.

const std = @import("std");
const abi = @import("abi.zig");
const handler = @import("handler");

pub const cluster = @import("cluster.zig");
pub const config = @import("config.zig");
pub const http = @import("http.zig");
pub const local = @import("local.zig");
pub const store = @import("store.zig");

/// Allocates memory that lives until the run ends.
pub const allocator = abi.allocator;

/// A key and its value.
pub const Pair = struct { []const u8, []const u8 };

pub const Event = struct {
    id: []const u8,
    kind: []const u8,
    app: ?[]const u8,
    member: ?[]const u8,
    time: []const u8,
    attempt: u32,
    payload: []const u8,
    attributes: []const Pair,
};

/// The result of a successful run: whether it changed anything, and a line for the event log.
pub const Outcome = struct {
    changed: bool,
    text: []const u8,
    attributes: []const Pair = &.{},

    pub fn reportDnsRecord(self: *Outcome, record: DnsRecord) void {
        self.add("dns-record", std.mem.trimEnd(u8, record.name, "."));
        if (record.ttl) |ttl| self.add("dns-ttl", print("{d}", .{ttl +| record.lag}));
        for (record.foreign) |address| self.add("dns-foreign", address);
        for (record.missing) |address| self.add("dns-missing", address);
    }

    /// Reports a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes.
    pub fn reportDnsWarning(self: *Outcome, warning: []const u8) void {
        const max_bytes = 200;
        const line = allocator.dupe(u8, warning) catch abi.outOfMemory();
        for (line) |*byte| {
            if (std.ascii.isControl(byte.*)) byte.* = ' ';
        }
        if (line.len <= max_bytes) return self.add("dns-warning", line);
        var end: usize = max_bytes - "…".len;
        while (end > 0 and line[end] & 0xc0 == 0x80) end -= 1;
        self.add("dns-warning", print("{s}…", .{line[0..end]}));
    }

    fn add(self: *Outcome, key: []const u8, value: []const u8) void {
        self.attributes = std.mem.concat(allocator, Pair, &.{ self.attributes, &.{.{ key, value }} }) catch abi.outOfMemory();
    }
};

/// A DNS record that a run wrote or read.
pub const DnsRecord = struct {
    name: []const u8,
    /// The larger of the TTL that was read and the one written.
    ttl: ?u32 = null,
    /// The seconds that the provider may need to serve a change. They are added to `ttl`.
    lag: u32 = 0,
    /// The foreign addresses that stay in the record.
    foreign: []const []const u8 = &.{},
    /// The published addresses that the zone's operator has disabled.
    missing: []const []const u8 = &.{},
};

/// Why a run failed, and whether the host retries it after its backoff, after a delay, or never.
pub const Failure = union(enum) {
    retry: []const u8,
    retry_after: struct { milliseconds: u32, reason: []const u8 },
    permanent: []const u8,
};

/// A permission that a handler requests.
pub const Want = struct { kind: []const u8, value: []const u8, reason: []const u8 };

pub const Description = struct {
    name: []const u8,
    version: []const u8,
    summary: []const u8,
    wants: []const Want = &.{},
    attributes: []const Pair = &.{},
};

/// An error of a request, a file or an action.
pub const HostError = struct { kind: []const u8, reason: []const u8 };

pub const Error = error{Failed};

/// The failure that was recorded last.
pub var failure: Failure = .{ .retry = "the handler failed without giving a reason" };
/// The host's error, if that caused `failure`.
pub var host_error: ?HostError = null;

/// Records why the run fails: `return picored.fail(.{ .retry = "the zone is locked" });`
pub fn fail(why: Failure) Error {
    failure = why;
    host_error = null;
    return error.Failed;
}

/// Records an error of the host. It is permanent if the same call would fail again.
pub fn failWith(subject: []const u8, cause: HostError) Error {
    defer host_error = cause;
    const reason = print("{s}: {s}: {s}", .{ subject, cause.kind, cause.reason });
    const would_recur = contains(&.{ "denied", "invalid", "shape" }, cause.kind);
    return fail(if (would_recur) .{ .permanent = reason } else .{ .retry = reason });
}

/// Formats a string that lives until the run ends.
pub fn print(comptime format: []const u8, arguments: anytype) []const u8 {
    return allocator.print(format, arguments) catch abi.outOfMemory();
}

/// The first value of `key` among attributes or headers.
pub fn lookup(pairs: []const Pair, key: []const u8) ?[]const u8 {
    for (pairs) |pair| if (std.mem.eql(u8, pair[0], key)) return pair[1];
    return null;
}

pub fn contains(names: []const []const u8, name: []const u8) bool {
    for (names) |other| if (std.mem.eql(u8, other, name)) return true;
    return false;
}

/// The time since 1970.
pub fn wallClock() struct { seconds: u64, nanoseconds: u32 } {
    return abi.call(@TypeOf(wallClock()), .{ .library_name = "wasi:clocks/wall-clock@0.2.12", .name = "now" }, .{});
}

/// Nanoseconds on a clock that never goes back.
pub fn monotonicClock() u64 {
    return abi.callFlat(u64, .{ .library_name = "wasi:clocks/monotonic-clock@0.2.12", .name = "now" }, .{});
}

/// Cryptographically secure random bytes, at most 64 KiB.
pub fn randomBytes(count: u64) []const u8 {
    return abi.call([]const u8, .{ .library_name = "wasi:random/random@0.2.12", .name = "get-random-bytes" }, .{count});
}

/// Sends `std.log` to the daemon's log, which has its own level.
pub const std_options: std.Options = .{ .log_level = .debug, .logFn = log };

fn log(comptime level: std.log.Level, comptime scope: @EnumLiteral(), comptime format: []const u8, arguments: anytype) void {
    writeLog(level, if (scope == .default) "" else @tagName(scope), print(format, arguments));
}

fn writeLog(level: std.log.Level, context: []const u8, message: []const u8) void {
    const number: u32 = switch (level) {
        .debug => 1,
        .info => 2,
        .warn => 3,
        .err => 4,
    };
    abi.callFlat(void, .{ .library_name = "wasi:logging/logging@0.1.0-draft", .name = "log" }, abi.flatten(.{ number, context, message }));
}

pub const panic = std.debug.FullPanic(logAndTrap);

fn logAndTrap(message: []const u8, _: ?usize) noreturn {
    writeLog(.err, "panic", message);
    @trap();
}

export fn @"picored:handler/guest@0.1.4#describe"() usize {
    return abi.storeAll(Description, &.{handler.description});
}

export fn @"picored:handler/guest@0.1.4#handle"(event: usize) usize {
    const Result = abi.Result(Outcome, Failure);
    const ended: anyerror!Outcome = handler.handle(abi.load(Event, event));
    const result: Result = if (ended) |outcome| .{ .ok = outcome } else |err| .{
        .err = if (err == error.Failed) failure else .{ .retry = @errorName(err) },
    };
    return abi.storeAll(Result, &.{result});
}
