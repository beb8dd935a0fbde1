//! The component model's canonical ABI: converts between Zig values and their layout in memory.
//!
//! A record or tuple is a struct, a variant is a tagged union, an option is an optional, and a list or string is a slice.
//! Fields and cases must be declared in the order of the contract.

const std = @import("std");

/// Allocates memory that lives until the run ends.
pub const allocator = arena.allocator();
var arena: std.heap.ArenaAllocator = .init(std.heap.wasm_allocator);

/// The contract's `result<T, E>`.
pub fn Result(comptime T: type, comptime E: type) type {
    return union(enum) { ok: T, err: E };
}

/// Calls an import whose result is returned through memory. Slices among the arguments are passed as address and length.
pub fn call(comptime T: type, comptime import: std.builtin.ExternOptions, arguments: anytype) T {
    var result: [sizeOf(T)]u8 align(8) = undefined;
    callFlat(void, import, flatten(arguments) ++ .{@intFromPtr(&result)});
    return load(T, @intFromPtr(&result));
}

/// Calls an import whose arguments and result are numbers.
pub fn callFlat(comptime T: type, comptime import: std.builtin.ExternOptions, arguments: anytype) T {
    const parameters = @typeInfo(@TypeOf(arguments)).@"struct".field_types;
    const Function = @Fn(parameters, &@splat(.{}), T, .{ .@"callconv" = .c });
    return @call(.auto, @extern(*const Function, import), arguments);
}

/// The numbers that stand for a value among a function's arguments.
pub fn flatten(value: anytype) Flat(@TypeOf(value)) {
    return switch (@typeInfo(@TypeOf(value))) {
        .pointer => .{ storeAll(std.meta.Elem(@TypeOf(value)), value), value.len },
        .@"struct" => flattenFrom(value, 0),
        else => .{value},
    };
}

fn flattenFrom(value: anytype, comptime first: usize) @Tuple(flatFields(@TypeOf(value), first)) {
    const names = @typeInfo(@TypeOf(value)).@"struct".field_names;
    return if (first == names.len) .{} else flatten(@field(value, names[first])) ++ flattenFrom(value, first + 1);
}

fn Flat(comptime T: type) type {
    return @Tuple(flatTypes(T));
}

fn flatTypes(comptime T: type) []const type {
    return switch (@typeInfo(T)) {
        .pointer => &.{ usize, usize },
        .@"struct" => flatFields(T, 0),
        else => &.{T},
    };
}

fn flatFields(comptime T: type, comptime first: usize) []const type {
    var types: []const type = &.{};
    for (@typeInfo(T).@"struct".field_types[first..]) |Field| types = types ++ flatTypes(Field);
    return types;
}

/// Reads a value that the host has written at `address`.
pub fn load(comptime T: type, address: usize) T {
    switch (@typeInfo(T)) {
        .void => return,
        .bool, .int => return @as(*const T, @ptrFromInt(address)).*,
        .optional => |info| return if (load(bool, address)) load(info.child, address + alignOf(T)) else null,
        .pointer => |info| {
            const start = load(usize, address);
            const count = load(usize, address + 4);
            if (info.child == u8) return @as([*]const u8, @ptrFromInt(start))[0..count];
            const items = allocator.alloc(info.child, count) catch outOfMemory();
            for (items, 0..) |*item, index| item.* = load(info.child, start + index * sizeOf(info.child));
            return items;
        },
        .@"struct" => |info| {
            var value: T = undefined;
            inline for (info.field_names, info.field_types, 0..) |name, Field, index| {
                @field(value, name) = load(Field, address + offsetOf(T, index));
            }
            return value;
        },
        .@"union" => |info| {
            inline for (info.field_names, info.field_types, 0..) |name, Case, index| {
                if (load(u8, address) == index) return @unionInit(T, name, load(Case, address + alignOf(T)));
            }
            unreachable;
        },
        else => @compileError(@typeName(T) ++ " is not a type of the contract"),
    }
}

/// Writes the items as the host reads them, and returns their address.
pub fn storeAll(comptime T: type, items: []const T) usize {
    if (T == u8) return @intFromPtr(items.ptr);
    const start = allocate(items.len * sizeOf(T));
    for (items, 0..) |item, index| store(T, item, start + index * sizeOf(T));
    return start;
}

fn store(comptime T: type, value: T, address: usize) void {
    switch (@typeInfo(T)) {
        .bool, .int => @as(*T, @ptrFromInt(address)).* = value,
        .pointer => |info| {
            store(usize, storeAll(info.child, value), address);
            store(usize, value.len, address + 4);
        },
        .@"struct" => |info| inline for (info.field_names, info.field_types, 0..) |name, Field, index| {
            store(Field, @field(value, name), address + offsetOf(T, index));
        },
        .@"union" => switch (value) {
            inline else => |payload, tag| {
                store(u8, @backingInt(tag), address);
                store(@TypeOf(payload), payload, address + alignOf(T));
            },
        },
        else => @compileError(@typeName(T) ++ " is not passed to the host"),
    }
}

inline fn alignOf(comptime T: type) usize {
    comptime return switch (@typeInfo(T)) {
        .void, .bool => 1,
        .int => @sizeOf(T),
        .pointer => 4,
        .optional => |info| alignOf(info.child),
        inline .@"struct", .@"union" => |info| {
            var largest: usize = 1;
            for (info.field_types) |Field| largest = @max(largest, alignOf(Field));
            return largest;
        },
        else => unreachable,
    };
}

inline fn sizeOf(comptime T: type) usize {
    comptime {
        @setEvalBranchQuota(100_000);
        var end: usize = 0;
        switch (@typeInfo(T)) {
            .pointer => end = 8,
            .optional => |info| end = alignOf(T) + sizeOf(info.child),
            .@"struct" => |info| for (info.field_types) |Field| {
                end = std.mem.alignForward(usize, end, alignOf(Field)) + sizeOf(Field);
            },
            .@"union" => |info| for (info.field_types) |Case| {
                end = @max(end, alignOf(T) + sizeOf(Case));
            },
            else => end = @sizeOf(T),
        }
        return std.mem.alignForward(usize, end, alignOf(T));
    }
}

inline fn offsetOf(comptime T: type, comptime index: usize) usize {
    comptime {
        const fields = @typeInfo(T).@"struct".field_types;
        var end: usize = 0;
        for (fields[0..index]) |Field| end = std.mem.alignForward(usize, end, alignOf(Field)) + sizeOf(Field);
        return std.mem.alignForward(usize, end, alignOf(fields[index]));
    }
}

/// The address of `size` bytes that are aligned for any type.
fn allocate(size: usize) usize {
    return @intFromPtr((allocator.alloc(u64, size / 8 + 1) catch outOfMemory()).ptr);
}

pub fn outOfMemory() noreturn {
    @panic("out of memory");
}

/// The host allocates the lists and strings of its results here.
export fn cabi_realloc(old: usize, old_size: usize, _: usize, size: usize) usize {
    const new = allocate(size);
    const kept = @min(old_size, size);
    if (kept > 0) @memcpy(@as([*]u8, @ptrFromInt(new))[0..kept], @as([*]const u8, @ptrFromInt(old)));
    return new;
}
