// Source maps (ECMA-426). See source_map.h.

#include "source_map.h"

// The value of a Base64 digit, or -1.
static int digit(char c) {
    if (c >= 'A' && c <= 'Z') return c - 'A';
    if (c >= 'a' && c <= 'z') return c - 'a' + 26;
    if (c >= '0' && c <= '9') return c - '0' + 52;
    return c == '+' ? 62 : c == '/' ? 63 : -1;
}

// Reads a variable-length quantity. A negative one is returned in two's complement.
static uint32_t read_delta(const char **at) {
    uint32_t bits = 0;
    for (int shift = 0, next; (next = digit(**at)) >= 0; shift += 5) {
        ++*at;
        if (shift < 32) bits |= (uint32_t)(next & 31) << shift;
        if (!(next & 32)) break;
    }
    return bits & 1 ? -(bits >> 1) : bits >> 1;
}

bool source_map_find(const char *mappings, uint32_t line, uint32_t column, Origin *origin) {
    enum { COLUMN, SOURCE, SOURCE_LINE, FIELDS };
    uint32_t fields[FIELDS] = {0}, current_line = 0;
    bool found = false;
    for (const char *at = mappings; *at && current_line <= line;) {
        if (digit(*at) < 0) {
            if (*at++ == ';') current_line++, fields[COLUMN] = 0;
            continue;
        }
        int count = 0;
        for (; digit(*at) >= 0; count++) {
            uint32_t delta = read_delta(&at);
            if (count < FIELDS) fields[count] += delta;
        }
        if (current_line < line) continue;
        if (found && fields[COLUMN] > column) break;
        found = count > SOURCE_LINE;
        *origin = (Origin){fields[SOURCE], fields[SOURCE_LINE]};
    }
    return found;
}
