// Strict UTF-8. See utf8.h.

#include "utf8.h"

#include <string.h>

static const uint8_t REPLACEMENT[3] = {0xef, 0xbf, 0xbd};

void utf8_replace_surrogates(uint8_t *text, size_t length) {
    for (size_t i = 0; i + 2 < length; i++) {
        if (text[i] == 0xed && text[i + 1] >= 0xa0) memcpy(text + i, REPLACEMENT, sizeof REPLACEMENT);
    }
}

// The length of the sequence that starts with a byte, or 0 if none does.
static size_t sequence_length(uint8_t first) {
    return first < 0x80 ? 1 : first < 0xc2 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf5 ? 4 : 0;
}

size_t utf8_repair(const uint8_t *bytes, size_t length, uint8_t *text, bool *is_valid) {
    size_t written = 0;
    *is_valid = true;
    for (size_t at = 0, taken; at < length; at += taken) {
        uint8_t first = bytes[at];
        size_t needed = sequence_length(first);
        // The range of the second byte excludes overlong forms, surrogates and what is beyond U+10FFFF.
        uint8_t low = first == 0xe0 ? 0xa0 : first == 0xf0 ? 0x90 : 0x80;
        uint8_t high = first == 0xed ? 0x9f : first == 0xf4 ? 0x8f : 0xbf;
        for (taken = 1; taken < needed && at + taken < length; taken++, low = 0x80, high = 0xbf) {
            if (bytes[at + taken] < low || bytes[at + taken] > high) break;
        }
        bool is_complete = taken == needed;
        size_t size = is_complete ? taken : sizeof REPLACEMENT;
        if (text) memcpy(text + written, is_complete ? bytes + at : REPLACEMENT, size);
        written += size;
        *is_valid &= is_complete;
    }
    return written;
}
