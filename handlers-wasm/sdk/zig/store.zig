//! The handler's key-value data on this node. A run's writes are committed only if it succeeds.

const abi = @import("abi.zig");
const picored = @import("picored.zig");

var handle: ?u32 = null;

pub fn get(key: []const u8) picored.Error!?[]const u8 {
    return call(?[]const u8, "[method]bucket.get", .{ try bucket(), key });
}

pub fn set(key: []const u8, value: []const u8) picored.Error!void {
    return call(void, "[method]bucket.set", .{ try bucket(), key, value });
}

pub fn delete(key: []const u8) picored.Error!void {
    return call(void, "[method]bucket.delete", .{ try bucket(), key });
}

pub fn exists(key: []const u8) picored.Error!bool {
    return call(bool, "[method]bucket.exists", .{ try bucket(), key });
}

/// All keys, sorted. The host returns them in one page.
pub fn keys() picored.Error![]const []const u8 {
    const Page = struct { keys: []const []const u8, cursor: ?u64 };
    const no_cursor: struct { is_some: u32 = 0, value: u64 = 0 } = .{};
    return (try call(Page, "[method]bucket.list-keys", .{ try bucket(), no_cursor })).keys;
}

fn bucket() picored.Error!u32 {
    if (handle == null) handle = try call(u32, "open", .{"default"});
    return handle.?;
}

fn call(comptime T: type, comptime name: []const u8, arguments: anytype) picored.Error!T {
    const Result = abi.Result(T, union(enum) { no_such_store, access_denied, other: []const u8 });
    return switch (abi.call(Result, .{ .library_name = "wasi:keyvalue/store@0.2.0-draft", .name = name }, arguments)) {
        .ok => |value| value,
        .err => |err| picored.fail(.{ .retry = picored.print("key-value store: {s}", .{if (err == .other) err.other else @tagName(err)}) }),
    };
}
