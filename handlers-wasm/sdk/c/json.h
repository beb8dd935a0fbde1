// Minimal JSON for handlers: parses a response, and quotes a string for a request. It needs json.c.
//
// Values are immutable and live until the run ends.
#pragma once

#include <stdbool.h>
#include <stddef.h>

/** A value and its position in the document. */
struct json {
    enum { JSON_NULL, JSON_BOOL, JSON_NUMBER, JSON_TEXT, JSON_ARRAY, JSON_OBJECT } kind;
    bool truth;
    double number;
    /** The content of a string. U+0000 is replaced by U+FFFD. */
    const char *text;
    /** The first child of an array or object, and this value's next sibling. */
    const struct json *first, *next;
    /** The value's key, if its parent is an object. */
    const char *name;
    /** The value's source text. */
    const char *source;
    size_t length;
};

/** Parses a document. On a syntax error it returns NULL, and `sense` is the offset of the error. */
const struct json *json_read(const char *text, size_t *sense);
/** The first value with that key. NULL if there is none, or if `object` is not an object. */
const struct json *json_get(const struct json *object, const char *name);
/** The number of values in an array or object. */
size_t json_count(const struct json *values);
/** Quotes and escapes a string. */
const char *json_quoted(const char *text);
