// What a handler needs beside its own logic: failures, config, text, and HTTP. Copy it with picored.c and the generated
// contract.h and contract.c, in which the whole contract stands.
//
// A run has an instance of its own, which is gone when it ends: nothing has to be freed. Every text is UTF-8 with a NUL
// behind it. What can fail returns NULL or false once it has said why, and its caller returns the same.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "contract.h"

#define PICORED_FORMAT(place) __attribute__((format(printf, place, place + 1)))

/** Something that a handler asks to be granted; the last of a list is empty. */
struct picored_want {
    const char *kind, *value, *reason;
};

/** What happened. `app` and `member` are NULL if it is about none. */
struct picored_event {
    const char *id, *kind, *app, *member, *time;
    uint32_t attempt;
    const uint8_t *payload;
    size_t payload_length;
};

/** How a run ends that worked: whether it changed the world outside, and a line for the event log. */
struct picored_outcome {
    bool changed;
    const char *text;
};

/** A handler defines these two: what it is and asks for, and what it does with an event. */
extern const struct picored_description {
    const char *name, *version, *summary;
    const struct picored_want *wants;
} picored_description;
bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome);

/**
 * Say why the run fails: tried again after the host's backoff, no sooner than after so many milliseconds, or not again.
 * They return NULL, so that `return picored_retry("...")` fits wherever a pointer or a truth is returned.
 */
void *picored_retry(const char *format, ...) PICORED_FORMAT(1);
void *picored_retry_after(uint32_t milliseconds, const char *format, ...) PICORED_FORMAT(2);
void *picored_permanent(const char *format, ...) PICORED_FORMAT(1);
void *picored_invalid(const char *key, const char *format, ...) PICORED_FORMAT(2);

void picored_warn(const char *format, ...) PICORED_FORMAT(1);

/** A value of the config. An optional one that is not there, or empty, is `otherwise`. */
const char *picored_required(const char *key);
bool picored_optional(const char *key, const char *otherwise, const char **value);
bool picored_number(const char *key, uint32_t otherwise, uint32_t least, uint32_t most, uint32_t *value);

/** The application to publish: the one that the config names, else the only one that this handler sees. */
const char *picored_app(const char *key);
/** What is to be published of it: never nothing. */
bool picored_endpoints(const char *app, picored_handler_cluster_endpoint_set_t *set);

/** A request. Without a body it needs no more than `method` and `url`. */
struct picored_request {
    const char *method, *url, *body;
    /** Of the body; if there is none, application/json. */
    const char *type;
    /** Pairs of name and value; the last is empty. */
    const char *(*headers)[2];
};

/** Sends it. The answer's text, if its status is 2xx; anything else is the failure that fits. */
const char *picored_send(struct picored_request request);
/** Whether that failure is an error of the host of that kind, such as `too-large`. */
bool picored_failed_by(const char *kind);

/** Fit for one segment of a path, and for a value in a query. */
const char *picored_encoded(const char *text);
/** Foreign text as one line, cut to a length fit for a log. */
const char *picored_one_line(const void *bytes, size_t length);
/** What the host gives, as text. */
const char *picored_text(contract_string_t string);

/** A text that grows; `{0}` is an empty one. */
struct picored_buffer {
    char *text;
    size_t length, room;
};
void picored_append(struct picored_buffer *buffer, const char *format, ...) PICORED_FORMAT(2);
const char *picored_format(const char *format, ...) PICORED_FORMAT(1);
/** Memory, all zero. If there is none left the run ends. */
void *picored_allocate(size_t count, size_t size);
