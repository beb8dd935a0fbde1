// SHA-1, SHA-2 and their HMACs. They are compiled code, because the interpreter would need seconds for one large body.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define MAX_DIGEST_BYTES 64

// Writes the hash of `data` to `out`, or its HMAC if `key` is not NULL. `size` is the length of the result, and selects
// the hash function. Returns false if no function has that size.
bool digest(size_t size, const uint8_t *data, size_t length, const uint8_t *key, size_t key_length, uint8_t *out);
