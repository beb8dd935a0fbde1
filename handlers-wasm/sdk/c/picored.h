// The C SDK for picored handlers: outcomes, failures, config, files and actions, tags and values, strings and HTTP. It
// needs picored.c, and contract.h and contract.c, which are generated from the contract.
//
// Each run has its own instance, so memory need not be freed. Strings are NUL-terminated UTF-8. A function that fails
// records the reason and returns NULL or false; its caller should return the same.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "contract.h"

#define PICORED_FORMAT(place) __attribute__((format(printf, place, place + 1)))

/** A permission that a handler requests. A list ends with an empty entry. */
struct picored_want {
    const char *kind, *value, *reason;
};

/** An event. `app` and `member` are NULL if it does not concern one. */
struct picored_event {
    const char *id, *kind, *app, *member, *time;
    uint32_t attempt;
    const uint8_t *payload;
    size_t payload_length;
    contract_list_tuple2_string_string_t attributes;
};

/** The result of a successful run: whether it changed anything, and a line for the event log. */
struct picored_outcome {
    bool changed;
    const char *text;
};

/** A handler defines these two symbols: its description, and the function that handles an event. */
extern const struct picored_description {
    const char *name, *version, *summary;
    const struct picored_want *wants;
    /** Optional keys and values, such as `usual:ttl`. The list ends with an empty pair. */
    const char *(*attributes)[2];
} picored_description;
bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome);

/** Adds an attribute to the outcome of this run. */
void picored_attribute(const char *key, const char *value);
/** Adds the attribute for a DNS record that this run wrote or read. */
void picored_dns_record(const char *name);
/** Adds the attribute for a foreign address that this run left in that record. */
void picored_dns_foreign(const char *address);
/**
 * Reports how long resolvers may hold that record. Pass the larger of the TTL that was read and the one written, and
 * the seconds that the provider may need to serve a change.
 */
void picored_dns_ttl(uint32_t ttl, uint32_t lag);
/** Reports a published address that the record lacks because the zone's operator has disabled it. */
void picored_dns_missing(const char *address);
/** Reports a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes. */
void picored_dns_warning(const char *text);

/**
 * These record why the run fails. The host retries after its backoff, after at least `milliseconds`, or never. They
 * return NULL, so that `return picored_retry("...")` works in functions that return a pointer or a bool.
 */
void *picored_retry(const char *format, ...) PICORED_FORMAT(1);
void *picored_retry_after(uint32_t milliseconds, const char *format, ...) PICORED_FORMAT(2);
void *picored_permanent(const char *format, ...) PICORED_FORMAT(1);
void *picored_invalid(const char *key, const char *format, ...) PICORED_FORMAT(2);

void picored_warn(const char *format, ...) PICORED_FORMAT(1);

/** Config values. An optional value that is missing or empty defaults to `otherwise`. */
const char *picored_required(const char *key);
bool picored_optional(const char *key, const char *otherwise, const char **value);
bool picored_number(const char *key, uint32_t otherwise, uint32_t least, uint32_t most, uint32_t *value);

/** The application to publish: the value of the config key, or else the only application that this handler sees. */
const char *picored_app(const char *key);
/** The endpoints to publish. Fails if there are none. */
bool picored_endpoints(const char *app, picored_handler_cluster_endpoint_set_t *set);
/** The health of an application on each member that has it, sorted by member. Fails if no member has it. */
bool picored_instances(const char *app, picored_handler_cluster_list_instance_t *instances);

/** The first value of `key` in the attributes of an event, a member, an endpoint or an instance, or NULL. */
const char *picored_lookup(contract_list_tuple2_string_string_t pairs, const char *key);
/** The text of a granted tag in the attributes of a member, an endpoint or an instance, or NULL. */
const char *picored_tag(contract_list_tuple2_string_string_t pairs, const char *key);
/** An endpoint as `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches. */
const char *picored_socket(const picored_handler_cluster_endpoint_t *endpoint);
/** The text of a cluster-wide value, or NULL if it is not set or not granted. That is no failure. `revision` may be
 * NULL. */
const char *picored_value(const char *key, const char **revision);

/** The file to write, or the action to run: the value of the config key, or else the only one that is granted. */
const char *picored_file(const char *key);
const char *picored_action(const char *key);
/** Replaces the text of a file, then runs its check and reload commands. `changed` may be NULL. */
bool picored_put(const char *file, const char *text, bool *changed);
/** Runs an action and waits until it ends. The list of `arguments` ends with NULL, or is NULL. */
bool picored_run(const char *action, const char *const *arguments);
/** Like `picored_run`, but returns the action's standard output, without the white space at its end.
 * The action's section must have `share_output = true`. */
const char *picored_output(const char *action, const char *const *arguments);

/** A request. Only `method` and `url` are required. */
struct picored_request {
    const char *method, *url, *body;
    /** The content type of the body. The default is application/json. */
    const char *type;
    /** Names and values. The list ends with an empty pair. */
    const char *(*headers)[2];
};

/** Sends a request, and returns the text of a 2xx response. Anything else records the matching failure. */
const char *picored_send(struct picored_request request);
/** Begins a request without waiting, and returns its number. Four are in flight at a time, until the run ends. */
uint32_t picored_start(struct picored_request request);
/** Waits for a started request, and returns what picored_send would. */
const char *picored_finish(uint32_t id);
/** Waits for a started request, and returns its response with any status, or the host's error. Records no failure. */
const picored_handler_http_result_response_error_t *picored_response(uint32_t id);
/** Waits until one more started request has ended. Returns false after `milliseconds`, which is no failure. */
bool picored_wait(uint32_t milliseconds, uint32_t *id);
/** Frees a started request's place. It is not sent if it still waits for one. Waiting for it then aborts the run. */
void picored_cancel(uint32_t id);
/** Whether the last failure was the host's error of that kind, such as `too-large` or `check`. */
bool picored_failed_by(const char *kind);

/** Percent-encodes a path segment or a query value. */
const char *picored_encoded(const char *text);
/** Untrusted text as one line, truncated for the log. */
const char *picored_one_line(const void *bytes, size_t length);
/** Converts a string of the contract to a C string. */
const char *picored_text(contract_string_t string);

/** A growable string. `{0}` is empty. */
struct picored_buffer {
    char *text;
    size_t length, room;
};
void picored_append(struct picored_buffer *buffer, const char *format, ...) PICORED_FORMAT(2);
const char *picored_format(const char *format, ...) PICORED_FORMAT(1);
/** Allocates zeroed memory. Aborts the run if there is none left. */
void *picored_allocate(size_t count, size_t size);
