//! The handler's `[handler.config]`. A missing or invalid value fails the run permanently.

const std = @import("std");
const abi = @import("abi.zig");
const picored = @import("picored.zig");

/// All keys and values, sorted by key.
pub fn all() picored.Error![]const picored.Pair {
    return call([]const picored.Pair, "get-all", .{});
}

/// The value of `key`; null if it is missing or empty.
pub fn optional(key: []const u8) picored.Error!?[]const u8 {
    const value = try call(?[]const u8, "get", .{key}) orelse return null;
    return if (value.len == 0) null else value;
}

pub fn required(key: []const u8) picored.Error![]const u8 {
    return try optional(key) orelse invalid(key, "is missing: set it in the handler's config");
}

/// The number in `key`, or `default`. `T` sets its range.
pub fn number(comptime T: type, key: []const u8, default: T) picored.Error!T {
    const text = try optional(key) orelse return default;
    return std.fmt.parseInt(T, text, 10) catch
        invalid(key, picored.print("`{s}` is not a number from {d} to {d}", .{ text, std.math.minInt(T), std.math.maxInt(T) }));
}

/// Records that the value of `key` is wrong.
pub fn invalid(key: []const u8, problem: []const u8) picored.Error {
    return picored.fail(.{ .permanent = picored.print("config key `{s}`: {s}", .{ key, problem }) });
}

/// The name in `key`, or else the only one of `granted`, which the handler's section lists in `list`.
pub fn choose(key: []const u8, list: []const u8, granted: []const []const u8) picored.Error![]const u8 {
    if (try optional(key)) |name| {
        if (picored.contains(granted, name)) return name;
        return invalid(key, picored.print("`{s}` is not in this handler's `{s}`", .{ name, list }));
    }
    return switch (granted.len) {
        0 => picored.fail(.{ .permanent = picored.print("this handler has no {s}: add {s} = [\"NAME\"] to its section", .{ list, list }) }),
        1 => granted[0],
        else => invalid(key, picored.print("is needed, since this handler has several {s}", .{list})),
    };
}

fn call(comptime T: type, comptime name: []const u8, arguments: anytype) picored.Error!T {
    const Result = abi.Result(T, union(enum) { upstream: []const u8, io: []const u8 });
    return switch (abi.call(Result, .{ .library_name = "wasi:config/store@0.2.0-rc.1", .name = name }, arguments)) {
        .ok => |value| value,
        .err => |err| switch (err) {
            .upstream, .io => |reason| picored.fail(.{ .retry = picored.print("the config could not be read: {s}", .{reason}) }),
        },
    };
}
