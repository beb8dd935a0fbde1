// JSON as a handler needs it: an answer becomes values, and a text is put in quotes for a request. Copy it with json.c.
//
// Values live as long as the run, and nothing changes them.
#pragma once

#include <stdbool.h>
#include <stddef.h>

/** A value, and where it stands. */
struct json {
    enum { JSON_NULL, JSON_BOOL, JSON_NUMBER, JSON_TEXT, JSON_ARRAY, JSON_OBJECT } kind;
    bool truth;
    double number;
    /** Of a text: what it says. U+0000, which no text here can hold, is U+FFFD in it. */
    const char *text;
    /** The first of what an array or an object holds, and the one behind this one there. */
    const struct json *first, *next;
    /** Its name, if it stands in an object. */
    const char *name;
    /** How it is written. */
    const char *source;
    size_t length;
};

/** The value that a text is. If it is none, NULL, and how many bytes made sense. */
const struct json *json_read(const char *text, size_t *sense);
/** The value of that name in an object, the first if there are more; NULL if there is none, or `object` is no object. */
const struct json *json_get(const struct json *object, const char *name);
/** How many values an array or an object holds. */
size_t json_count(const struct json *values);
/** A text in quotes. */
const char *json_quoted(const char *text);
