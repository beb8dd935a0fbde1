//! Hashes and HMAC from Zig's standard library. See digest.h.

const crypto = @import("std").crypto;

const hashes = .{ crypto.hash.Sha1, crypto.hash.sha2.Sha256, crypto.hash.sha2.Sha384, crypto.hash.sha2.Sha512 };

export fn digest(size: usize, data: [*]const u8, length: usize, key: ?[*]const u8, key_length: usize, out: [*]u8) bool {
    inline for (hashes) |Hash| {
        if (size == Hash.digest_length) {
            const result = out[0..Hash.digest_length];
            if (key) |bytes| {
                crypto.auth.hmac.Hmac(Hash).create(result, data[0..length], bytes[0..key_length]);
            } else {
                Hash.hash(data[0..length], result, .{});
            }
            return true;
        }
    }
    return false;
}
