// JSON: see json.h. The parser accepts only the grammar of RFC 8259.

#include "json.h"

#include <stdlib.h>
#include <string.h>

#include "picored.h"

enum { MAX_DEPTH = 64 }; // limits nesting, because a run has a small stack

// Each function reads at `*at`, and advances it past the value or to the syntax error.
static struct json *read_value(const char **at, int depth);

// The C library's strspn measures the whole remaining text first, which is too slow to do for each value.
static void skip_blanks(const char **at) {
    while (**at == ' ' || **at == '\t' || **at == '\r' || **at == '\n') ++*at;
}

static bool skip(const char **at, const char *word) {
    size_t length = strlen(word);
    bool is_there = strncmp(*at, word, length) == 0;
    if (is_there) *at += length;
    return is_there;
}

static bool skip_digits(const char **at) {
    const char *start = *at;
    while (**at >= '0' && **at <= '9') ++*at;
    return *at > start;
}

static bool read_number(const char **at, double *number) {
    const char *start = *at;
    skip(at, "-");
    if (!skip(at, "0") && !skip_digits(at)) return false;
    if (skip(at, ".") && !skip_digits(at)) return false;
    if (skip(at, "e") || skip(at, "E")) {
        if (!skip(at, "+")) skip(at, "-");
        if (!skip_digits(at)) return false;
    }
    *number = strtod(start, NULL);
    return true;
}

/** Reads four hexadecimal digits. */
static bool read_unit(const char **at, uint32_t *unit) {
    *unit = 0;
    for (int i = 0; i < 4; i++, ++*at) {
        char digit = **at;
        int value = digit >= '0' && digit <= '9'   ? digit - '0'
                    : digit >= 'a' && digit <= 'f' ? digit - 'a' + 10
                    : digit >= 'A' && digit <= 'F' ? digit - 'A' + 10
                                                   : -1;
        if (value < 0) return false;
        *unit = *unit << 4 | (uint32_t)value;
    }
    return true;
}

/** Decodes the escape after a backslash into UTF-8 at `to`. Returns the number of bytes, or 0 if it is invalid. */
static size_t read_escape(const char **at, char *to) {
    static const char NAMES[] = "\"\\/bfnrt", MEANT[] = "\"\\/\b\f\n\r\t";
    const char *name = **at == 0 ? NULL : strchr(NAMES, **at);
    if (name != NULL) return ++*at, *to = MEANT[name - NAMES], 1;
    uint32_t code, low;
    if (!skip(at, "u") || !read_unit(at, &code)) return 0;
    if (code >= 0xd800 && code < 0xe000) {
        // A lone surrogate is not a character.
        const char *pair = *at;
        bool is_pair = code < 0xdc00 && skip(&pair, "\\u") && read_unit(&pair, &low) && low >= 0xdc00 && low < 0xe000;
        if (is_pair) *at = pair;
        code = is_pair ? 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00) : 0xfffd;
    }
    if (code == 0) code = 0xfffd;
    if (code < 0x80) return *to = (char)code, 1;
    size_t more = code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    static const uint8_t FIRST[] = {0, 0xc0, 0xe0, 0xf0};
    to[0] = (char)(FIRST[more] | code >> 6 * more);
    for (size_t i = 1; i <= more; i++) to[i] = (char)(0x80 | (code >> 6 * (more - i) & 0x3f));
    return more + 1;
}

static const char *read_text(const char **at) {
    if (!skip(at, "\"")) return NULL;
    // Decoding never makes a string longer.
    size_t room = 0;
    while ((*at)[room] != '"' && (*at)[room] != 0) room += (*at)[room] == '\\' && (*at)[room + 1] != 0 ? 2 : 1;
    char *text = picored_allocate(room + 1, 1);
    for (size_t length = 0; !skip(at, "\"");) {
        if ((unsigned char)**at < ' ') return NULL;
        size_t count = 1;
        if (skip(at, "\\"))
            count = read_escape(at, text + length);
        else
            text[length] = *(*at)++;
        if (count == 0) return NULL;
        length += count;
    }
    return text;
}

/** Reads the children of an array or object, starting at its opening bracket. */
static bool read_values(const char **at, struct json *json, int depth) {
    const char *end = json->kind == JSON_OBJECT ? "}" : "]";
    const struct json **next = &json->first;
    ++*at;
    skip_blanks(at);
    if (skip(at, end)) return true;
    do {
        const char *name = NULL;
        skip_blanks(at);
        if (json->kind == JSON_OBJECT) {
            if ((name = read_text(at)) == NULL) return false;
            skip_blanks(at);
            if (!skip(at, ":")) return false;
            skip_blanks(at);
        }
        struct json *value = read_value(at, depth + 1);
        if (value == NULL) return false;
        value->name = name;
        *next = value;
        next = &value->next;
        skip_blanks(at);
    } while (skip(at, ","));
    return skip(at, end);
}

static struct json *read_value(const char **at, int depth) {
    struct json *json = picored_allocate(1, sizeof *json);
    json->source = *at;
    bool is_valid = true;
    if (**at == '{' || **at == '[') {
        json->kind = **at == '{' ? JSON_OBJECT : JSON_ARRAY;
        is_valid = depth < MAX_DEPTH && read_values(at, json, depth);
    } else if (**at == '"') {
        json->kind = JSON_TEXT;
        is_valid = (json->text = read_text(at)) != NULL;
    } else if (skip(at, "true") || skip(at, "false")) {
        json->kind = JSON_BOOL;
        json->truth = *json->source == 't';
    } else if (!skip(at, "null")) {
        json->kind = JSON_NUMBER;
        is_valid = read_number(at, &json->number);
    }
    json->length = (size_t)(*at - json->source);
    return is_valid ? json : NULL;
}

const struct json *json_read(const char *text, size_t *sense) {
    const char *at = text;
    skip_blanks(&at);
    const struct json *json = read_value(&at, 0);
    if (json != NULL) skip_blanks(&at);
    *sense = (size_t)(at - text);
    return *at == 0 ? json : NULL;
}

const struct json *json_get(const struct json *object, const char *name) {
    if (object->kind != JSON_OBJECT) return NULL;
    const struct json *value = object->first;
    while (value != NULL && strcmp(value->name, name) != 0) value = value->next;
    return value;
}

size_t json_count(const struct json *values) {
    size_t count = 0;
    for (const struct json *value = values->first; value != NULL; value = value->next) count++;
    return count;
}

const char *json_quoted(const char *text) {
    struct picored_buffer quoted = {0};
    picored_append(&quoted, "\"");
    while (*text != 0) {
        size_t plain = strcspn(text, "\"\\\x01\x02\x03\x04\x05\x06\x07\b\t\n\v\f\r\x0e\x0f"
                                     "\x10\x11\x12\x13\x14\x15\x16\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\x1f");
        picored_append(&quoted, "%.*s", (int)plain, text);
        text += plain;
        if (*text != 0) picored_append(&quoted, "\\u%04x", (unsigned)*text++);
    }
    picored_append(&quoted, "\"");
    return quoted.text;
}
