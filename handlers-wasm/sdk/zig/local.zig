//! The files and actions that the operator grants on this node.

const abi = @import("abi.zig");
const picored = @import("picored.zig");

const local = "picored:handler/local@0.1.4";

/// The names of the files that this handler may write.
pub fn files() []const []const u8 {
    return abi.call([]const []const u8, .{ .library_name = local, .name = "files" }, .{});
}

/// The names of the actions that this handler may run.
pub fn actions() []const []const u8 {
    return abi.call([]const []const u8, .{ .library_name = local, .name = "actions" }, .{});
}

/// The file in the config key `key`, or else the only one that is granted.
pub fn file(key: []const u8) picored.Error![]const u8 {
    return picored.config.choose(key, "files", files());
}

/// The action in the config key `key`, or else the only one that is granted.
pub fn action(key: []const u8) picored.Error![]const u8 {
    return picored.config.choose(key, "actions", actions());
}

/// Replaces the text of a file, then runs its check and reload commands. Returns whether the text changed.
pub fn put(name: []const u8, text: []const u8) picored.Error!bool {
    return switch (abi.call(abi.Result(bool, picored.HostError), .{ .library_name = local, .name = "put" }, .{ name, text })) {
        .ok => |changed| changed,
        .err => |cause| picored.failWith(picored.print("file `{s}`", .{name}), cause),
    };
}

/// Runs an action and waits until it ends.
pub fn run(name: []const u8, arguments: []const []const u8) picored.Error!void {
    return switch (abi.call(abi.Result(void, picored.HostError), .{ .library_name = local, .name = "run" }, .{ name, arguments })) {
        .ok => {},
        .err => |cause| picored.failWith(picored.print("action `{s}`", .{name}), cause),
    };
}

/// Like `run`, but returns the action's standard output, without the white space at its end.
/// The action's section must have `share_output = true`.
pub fn output(name: []const u8, arguments: []const []const u8) picored.Error![]const u8 {
    return switch (abi.call(abi.Result([]const u8, picored.HostError), .{ .library_name = local, .name = "output" }, .{ name, arguments })) {
        .ok => |text| text,
        .err => |cause| picored.failWith(picored.print("action `{s}`", .{name}), cause),
    };
}
