//! This node's view of the cluster, and the values that operators set. All calls of a run see one snapshot.

const std = @import("std");
const abi = @import("abi.zig");
const picored = @import("picored.zig");

const cluster = "picored:handler/cluster@0.1.4";
const values = "picored:handler/values@0.1.4";

pub const Member = struct {
    name: []const u8,
    status: []const u8,
    addresses: []const []const u8,
    attributes: []const picored.Pair,

    /// The text of a granted tag.
    pub fn tag(member: Member, key: []const u8) ?[]const u8 {
        return picored.lookup(member.attributes, picored.print("tag:{s}", .{key}));
    }
};

pub const Endpoint = struct {
    member: []const u8,
    address: []const u8,
    port: u16,
    attributes: []const picored.Pair,

    /// The text of a granted tag.
    pub fn tag(endpoint: Endpoint, key: []const u8) ?[]const u8 {
        return picored.lookup(endpoint.attributes, picored.print("tag:{s}", .{key}));
    }

    /// `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches.
    pub fn socket(endpoint: Endpoint) []const u8 {
        const parts = .{ endpoint.address, endpoint.port };
        const is_ipv6 = std.mem.findScalar(u8, endpoint.address, ':') != null;
        return if (is_ipv6) picored.print("[{s}]:{d}", parts) else picored.print("{s}:{d}", parts);
    }
};

pub const EndpointSet = struct { revision: []const u8, endpoints: []const Endpoint, attributes: []const picored.Pair };

/// An application on one member.
pub const Instance = struct {
    member: []const u8,
    /// `healthy`, `failing`, `unreachable`, `maintenance`, `stopped` or `unknown`. Expect other values.
    health: []const u8,
    /// Whether `endpoints` lists the member.
    published: bool,
    attributes: []const picored.Pair,

    /// When this node first saw that health, in RFC 3339 with milliseconds, UTC.
    pub fn since(instance: Instance) []const u8 {
        return picored.lookup(instance.attributes, "since") orelse "";
    }

    /// The error of the failed check, if this node knows it. Escape it, because it quotes the application.
    pub fn reason(instance: Instance) ?[]const u8 {
        return picored.lookup(instance.attributes, "reason");
    }

    /// The text of a granted tag.
    pub fn tag(instance: Instance, key: []const u8) ?[]const u8 {
        return picored.lookup(instance.attributes, picored.print("tag:{s}", .{key}));
    }
};

pub const Value = struct { text: []const u8, revision: []const u8 };

/// The node that runs the handler.
pub fn node() Member {
    return abi.call(Member, .{ .library_name = cluster, .name = "node" }, .{});
}

/// All known members, sorted by name.
pub fn members() []const Member {
    return abi.call([]const Member, .{ .library_name = cluster, .name = "members" }, .{});
}

/// The applications that this handler sees.
pub fn apps() []const []const u8 {
    return abi.call([]const []const u8, .{ .library_name = cluster, .name = "apps" }, .{});
}

/// The application in the config key `key`, or else the only one that this handler sees.
pub fn app(key: []const u8) picored.Error![]const u8 {
    return picored.config.choose(key, "apps", apps());
}

/// The endpoints to publish. Fails with a retry if there are none.
pub fn endpoints(name: []const u8) picored.Error!EndpointSet {
    return switch (abi.call(abi.Result(EndpointSet, []const u8), .{ .library_name = cluster, .name = "endpoints" }, .{name})) {
        .ok => |set| set,
        .err => |reason| picored.fail(.{ .retry = reason }),
    };
}

/// The health of an application on each member that has it, sorted by member. Fails with a retry if none has it.
pub fn instances(name: []const u8) picored.Error![]const Instance {
    const Result = abi.Result([]const Instance, []const u8);
    return switch (abi.call(Result, .{ .library_name = cluster, .name = "instances" }, .{name})) {
        .ok => |list| list,
        .err => |reason| picored.fail(.{ .retry = reason }),
    };
}

/// An opaque identifier of the whole snapshot, except for `instances`.
pub fn revision() []const u8 {
    return abi.call([]const u8, .{ .library_name = cluster, .name = "revision" }, .{});
}

/// The keys of the values that this handler may read, whether they are set or not.
pub fn valueKeys() []const []const u8 {
    return abi.call([]const []const u8, .{ .library_name = values, .name = "keys" }, .{});
}

/// A value of `picored set`; null if it is not set or not granted.
pub fn value(key: []const u8) ?Value {
    return abi.call(?Value, .{ .library_name = values, .name = "get" }, .{key});
}
