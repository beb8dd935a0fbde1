// Strict UTF-8. QuickJS itself lets surrogates through in both directions.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Replaces the lone surrogates in text from QuickJS with U+FFFD, which has the same length.
void utf8_replace_surrogates(uint8_t *text, size_t length);

// Copies `bytes` to `text`, with U+FFFD for each invalid sequence as the Encoding Standard counts them. Returns the
// length of the copy; with no `text`, only that. Sets `*is_valid` to whether nothing was replaced.
size_t utf8_repair(const uint8_t *bytes, size_t length, uint8_t *text, bool *is_valid);
