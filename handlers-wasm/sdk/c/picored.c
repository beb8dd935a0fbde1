// The SDK: see picored.h. This file defines the component's exports, which call the handler.
//
// It never retries, because the host does, and it never follows redirects.

#include "picored.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MAX_QUOTE = 200 }; // the maximum number of characters that a failure quotes from untrusted text

#define NO_REASON "the handler failed without giving a reason"

/** Why the run fails. */
static exports_picored_handler_guest_failure_t failure = {.tag = EXPORTS_PICORED_HANDLER_GUEST_FAILURE_RETRY};
/** The kind of the host's error, if that was the cause. */
static const char *failure_kind = "";
/** The attributes of the outcome or of the description. */
static contract_list_tuple2_string_string_t attributes;

void *picored_allocate(size_t count, size_t size) {
    void *memory = calloc(count > 0 ? count : 1, size);
    if (memory == NULL) abort();
    return memory;
}

/** Reserves `more` bytes and a NUL. */
static char *room_for(struct picored_buffer *buffer, size_t more) {
    if (buffer->room - buffer->length <= more) {
        buffer->room = 2 * buffer->room + more + 1;
        buffer->text = realloc(buffer->text, buffer->room);
        if (buffer->text == NULL) abort();
    }
    return buffer->text + buffer->length;
}

static void append_bytes(struct picored_buffer *buffer, const void *bytes, size_t length) {
    char *end = room_for(buffer, length);
    memcpy(end, bytes, length);
    end[length] = 0;
    buffer->length += length;
}

static void append_all(struct picored_buffer *buffer, const char *format, va_list arguments) {
    va_list again;
    va_copy(again, arguments);
    int length = vsnprintf(NULL, 0, format, again);
    va_end(again);
    if (length < 0) abort();
    vsnprintf(room_for(buffer, (size_t)length), (size_t)length + 1, format, arguments);
    buffer->length += (size_t)length;
}

/** Declares the buffer `name`, and fills it from the format and arguments of the enclosing function. */
#define FORMATTED(name, format)                                                                                        \
    struct picored_buffer name = {0};                                                                                  \
    va_list arguments;                                                                                                 \
    va_start(arguments, format);                                                                                       \
    append_all(&name, format, arguments);                                                                              \
    va_end(arguments)

void picored_append(struct picored_buffer *buffer, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    append_all(buffer, format, arguments);
    va_end(arguments);
}

const char *picored_format(const char *format, ...) {
    FORMATTED(buffer, format);
    return buffer.text;
}

/** Copies a C string for the host. The generated code frees the copy if it is part of a result. */
static contract_string_t string(const char *text) {
    contract_string_t string;
    contract_string_dup(&string, text);
    return string;
}

static void *failed(uint8_t tag, const char *reason) {
    failure.tag = tag;
    failure.val.retry = string(reason); // `permanent` shares this place in the union
    failure_kind = "";
    return NULL;
}

void *picored_retry(const char *format, ...) {
    FORMATTED(reason, format);
    return failed(EXPORTS_PICORED_HANDLER_GUEST_FAILURE_RETRY, reason.text);
}

void *picored_permanent(const char *format, ...) {
    FORMATTED(reason, format);
    return failed(EXPORTS_PICORED_HANDLER_GUEST_FAILURE_PERMANENT, reason.text);
}

void *picored_retry_after(uint32_t milliseconds, const char *format, ...) {
    FORMATTED(reason, format);
    failed(EXPORTS_PICORED_HANDLER_GUEST_FAILURE_RETRY_AFTER, "");
    failure.val.retry_after = (exports_picored_handler_guest_delay_t){milliseconds, string(reason.text)};
    return NULL;
}

void *picored_invalid(const char *key, const char *format, ...) {
    FORMATTED(problem, format);
    return picored_permanent("config key `%s`: %s", key, problem.text);
}

void picored_warn(const char *format, ...) {
    FORMATTED(line, format);
    contract_string_t context = string(""), message = string(line.text);
    wasi_logging_logging_log(WASI_LOGGING_LOGGING_LEVEL_WARN, &context, &message);
}

void picored_attribute(const char *key, const char *value) {
    attributes.ptr = realloc(attributes.ptr, (attributes.len + 1) * sizeof *attributes.ptr);
    if (attributes.ptr == NULL) abort();
    attributes.ptr[attributes.len++] = (contract_tuple2_string_string_t){string(key), string(value)};
}

void picored_dns_record(const char *name) {
    int length = (int)strlen(name);
    while (length > 0 && name[length - 1] == '.') length--;
    picored_attribute("dns-record", picored_format("%.*s", length, name));
}

void picored_dns_foreign(const char *address) { picored_attribute("dns-foreign", address); }

void picored_dns_ttl(uint32_t ttl, uint32_t lag) {
    picored_attribute("dns-ttl", picored_format("%llu", (unsigned long long)ttl + lag));
}

void picored_dns_missing(const char *address) { picored_attribute("dns-missing", address); }

void picored_dns_warning(const char *text) {
    enum { MAX_BYTES = 200 };
    const char *line = picored_one_line(text, strlen(text));
    if (strlen(line) > MAX_BYTES) {
        int end = MAX_BYTES - (int)strlen("…");
        while ((line[end] & 0xc0) == 0x80) end--;
        line = picored_format("%.*s…", end, line);
    }
    picored_attribute("dns-warning", line);
}

void exports_picored_handler_guest_describe(exports_picored_handler_guest_description_t *answer) {
    const struct picored_description *own = &picored_description;
    *answer =
        (exports_picored_handler_guest_description_t){string(own->name), string(own->version), string(own->summary)};
    size_t count = 0;
    while (own->wants != NULL && own->wants[count].kind != NULL) count++;
    answer->wants.ptr = picored_allocate(count, sizeof *answer->wants.ptr);
    answer->wants.len = count;
    for (size_t i = 0; i < count; i++) {
        const struct picored_want *want = &own->wants[i];
        answer->wants.ptr[i] =
            (exports_picored_handler_guest_want_t){string(want->kind), string(want->value), string(want->reason)};
    }
    for (size_t i = 0; own->attributes != NULL && own->attributes[i][0] != NULL; i++)
        picored_attribute(own->attributes[i][0], own->attributes[i][1]);
    answer->attributes = attributes;
}

bool exports_picored_handler_guest_handle(exports_picored_handler_guest_event_t *given,
                                          exports_picored_handler_guest_outcome_t *answer,
                                          exports_picored_handler_guest_failure_t *error) {
    failed(EXPORTS_PICORED_HANDLER_GUEST_FAILURE_RETRY, NO_REASON);
    struct picored_event event = {
        .id = picored_text(given->id),
        .kind = picored_text(given->kind),
        .app = given->app.is_some ? picored_text(given->app.val) : NULL,
        .member = given->member.is_some ? picored_text(given->member.val) : NULL,
        .time = picored_text(given->time),
        .attempt = given->attempt,
        .payload = given->payload.ptr,
        .payload_length = given->payload.len,
        .attributes = given->attributes,
    };
    struct picored_outcome outcome = {0};
    if (!picored_handle(&event, &outcome)) {
        *error = failure;
        return false;
    }
    const char *text = outcome.text == NULL ? "" : outcome.text;
    *answer = (exports_picored_handler_guest_outcome_t){outcome.changed, string(text), attributes};
    return true;
}

bool picored_optional(const char *key, const char *otherwise, const char **value) {
    contract_string_t name = string(key);
    contract_option_string_t found;
    wasi_config_store_error_t error;
    if (!wasi_config_store_get(&name, &found, &error))
        return picored_retry("config key `%s` could not be read: %s", key, picored_text(error.val.upstream));
    *value = found.is_some && found.val.len > 0 ? picored_text(found.val) : otherwise;
    return true;
}

const char *picored_required(const char *key) {
    const char *value;
    if (!picored_optional(key, NULL, &value)) return NULL;
    return value != NULL ? value : picored_permanent("config key `%s` is missing: set it in the handler's config", key);
}

/** Parses a number, ignoring whitespace around it. Saturates at UINT32_MAX, and returns -1 for other text. */
static int64_t number(const char *text) {
    int64_t value = -1;
    text += strspn(text, " \t\r\n");
    for (; *text >= '0' && *text <= '9'; text++) {
        value = (value < 0 ? 0 : value) * 10 + (*text - '0');
        if (value > UINT32_MAX) value = UINT32_MAX;
    }
    return text[strspn(text, " \t\r\n")] == 0 ? value : -1;
}

bool picored_number(const char *key, uint32_t otherwise, uint32_t least, uint32_t most, uint32_t *value) {
    const char *text;
    if (!picored_optional(key, NULL, &text)) return false;
    int64_t found = text == NULL ? otherwise : number(text);
    if (text != NULL && (found < least || found > most))
        return picored_invalid(key, "`%s` is not a number from %u to %u", text, (unsigned)least, (unsigned)most);
    *value = (uint32_t)found;
    return true;
}

const char *picored_app(const char *key) {
    const char *wanted;
    if (!picored_optional(key, NULL, &wanted)) return NULL;
    contract_list_string_t seen;
    picored_handler_cluster_apps(&seen);
    struct picored_buffer names = {0};
    for (size_t i = 0; i < seen.len; i++) {
        const char *name = picored_text(seen.ptr[i]);
        if (wanted != NULL && strcmp(name, wanted) == 0) return name;
        picored_append(&names, "%s`%s`", i == 0 ? "" : ", ", name);
    }
    const char *list = seen.len == 0 ? "none" : names.text;
    if (wanted != NULL)
        return picored_invalid(key, "this handler does not see application `%s`; it sees %s", wanted, list);
    if (seen.len == 0) return picored_permanent("this handler sees no application: grant it one");
    if (seen.len > 1) return picored_invalid(key, "is needed, since this handler sees %s", list);
    return picored_text(seen.ptr[0]);
}

bool picored_endpoints(const char *app, picored_handler_cluster_endpoint_set_t *set) {
    contract_string_t name = string(app), reason;
    if (!picored_handler_cluster_endpoints(&name, set, &reason))
        return picored_retry("application `%s`: %s", app, picored_text(reason));
    return set->endpoints.len > 0 || picored_retry("there is no endpoint to publish: the record stays as it is");
}

bool picored_instances(const char *app, picored_handler_cluster_list_instance_t *instances) {
    contract_string_t name = string(app), reason;
    if (picored_handler_cluster_instances(&name, instances, &reason)) return true;
    return picored_retry("application `%s`: %s", app, picored_text(reason));
}

const char *picored_lookup(contract_list_tuple2_string_string_t pairs, const char *key) {
    for (size_t i = 0; i < pairs.len; i++)
        if (strcmp(picored_text(pairs.ptr[i].f0), key) == 0) return picored_text(pairs.ptr[i].f1);
    return NULL;
}

const char *picored_tag(contract_list_tuple2_string_string_t pairs, const char *key) {
    return picored_lookup(pairs, picored_format("tag:%s", key));
}

const char *picored_socket(const picored_handler_cluster_endpoint_t *endpoint) {
    const char *address = picored_text(endpoint->address);
    return picored_format(strchr(address, ':') != NULL ? "[%s]:%u" : "%s:%u", address, (unsigned)endpoint->port);
}

const char *picored_value(const char *key, const char **revision) {
    contract_string_t name = string(key);
    picored_handler_values_value_t value;
    if (!picored_handler_values_get(&name, &value)) return NULL;
    if (revision != NULL) *revision = picored_text(value.revision);
    return picored_text(value.text);
}

/** `list` is the key of the handler's section that has the names which `read` returns. */
static const char *chosen(const char *list, const char *key, void (*read)(contract_list_string_t *)) {
    const char *wanted;
    if (!picored_optional(key, NULL, &wanted)) return NULL;
    contract_list_string_t granted;
    read(&granted);
    for (size_t i = 0; wanted != NULL && i < granted.len; i++)
        if (strcmp(picored_text(granted.ptr[i]), wanted) == 0) return wanted;
    if (wanted != NULL) return picored_invalid(key, "`%s` is not in this handler's `%s`", wanted, list);
    if (granted.len == 0)
        return picored_permanent("this handler has no %s: add %s = [\"NAME\"] to its section", list, list);
    if (granted.len > 1) return picored_invalid(key, "is needed, since this handler has several %s", list);
    return picored_text(granted.ptr[0]);
}

const char *picored_file(const char *key) { return chosen("files", key, picored_handler_local_files); }

const char *picored_action(const char *key) { return chosen("actions", key, picored_handler_local_actions); }

static bool failed_locally(const char *what, const char *name, picored_handler_local_error_t error) {
    const char *kind = picored_text(error.kind);
    bool would_recur = strcmp(kind, "denied") == 0 || strcmp(kind, "shape") == 0;
    (would_recur ? picored_permanent : picored_retry)("%s `%s`: %s: %s", what, name, kind, picored_text(error.reason));
    failure_kind = kind;
    return false;
}

bool picored_put(const char *file, const char *text, bool *changed) {
    contract_string_t name = string(file), content = string(text);
    picored_handler_local_error_t error;
    bool ignored;
    if (picored_handler_local_put(&name, &content, changed != NULL ? changed : &ignored, &error)) return true;
    return failed_locally("file", file, error);
}

static contract_list_string_t argument_list(const char *const *arguments) {
    contract_list_string_t list = {0};
    while (arguments != NULL && arguments[list.len] != NULL) list.len++;
    list.ptr = picored_allocate(list.len, sizeof *list.ptr);
    for (size_t i = 0; i < list.len; i++) list.ptr[i] = string(arguments[i]);
    return list;
}

bool picored_run(const char *action, const char *const *arguments) {
    contract_list_string_t list = argument_list(arguments);
    contract_string_t name = string(action);
    picored_handler_local_error_t error;
    return picored_handler_local_run(&name, &list, &error) || failed_locally("action", action, error);
}

const char *picored_output(const char *action, const char *const *arguments) {
    contract_list_string_t list = argument_list(arguments);
    contract_string_t name = string(action);
    contract_string_t output;
    picored_handler_local_error_t error;
    if (picored_handler_local_output(&name, &list, &output, &error)) return picored_text(output);
    failed_locally("action", action, error);
    return NULL;
}

static picored_handler_http_request_t lowered(struct picored_request request) {
    size_t count = 0, most = 3;
    while (request.headers != NULL && request.headers[most - 3][0] != NULL) most++;
    contract_tuple2_string_string_t *headers = picored_allocate(most, sizeof *headers);
    headers[count++] = (contract_tuple2_string_string_t){string("user-agent"), string("picored-handler/0.1.0")};
    headers[count++] = (contract_tuple2_string_string_t){string("accept"), string("application/json")};
    if (request.body != NULL) {
        const char *type = request.type == NULL ? "application/json" : request.type;
        headers[count++] = (contract_tuple2_string_string_t){string("content-type"), string(type)};
    }
    for (size_t i = 0; i < most - 3; i++)
        headers[count++] =
            (contract_tuple2_string_string_t){string(request.headers[i][0]), string(request.headers[i][1])};

    const char *body = request.body == NULL ? "" : request.body;
    return (picored_handler_http_request_t){
        .method = string(request.method),
        .url = string(request.url),
        .headers = {headers, count},
        .body = {(uint8_t *)body, strlen(body)},
    };
}

/** Names a request in a failure. The query is omitted, because it is long and may be confidential. */
static const char *subject_of(struct picored_request request) {
    const char *subject = picored_format("%s %.*s", request.method, (int)strcspn(request.url, "?#"), request.url);
    return picored_one_line(subject, strlen(subject));
}

/** The text of a 2xx response. Anything else records the matching failure. */
static const char *checked(const char *subject, const picored_handler_http_result_response_error_t *outcome) {
    if (outcome->is_err) {
        picored_handler_http_error_t error = outcome->val.err;
        const char *kind = picored_text(error.kind), *reason = picored_text(error.reason);
        if (strcmp(kind, "denied") == 0 || strcmp(kind, "invalid") == 0)
            picored_permanent("%s: %s: %s", subject, kind, reason);
        else
            picored_retry("%s: %s: %s", subject, kind, reason);
        failure_kind = kind;
        return NULL;
    }

    picored_handler_http_response_t response = outcome->val.ok;
    unsigned status = response.status;
    if (status >= 200 && status < 300) return picored_text((contract_string_t){response.body.ptr, response.body.len});
    const char *message = picored_one_line(response.body.ptr, response.body.len);
    const char *target = picored_lookup(response.headers, "location");
    const char *seconds = picored_lookup(response.headers, "retry-after");
    const char *reason = picored_format("%s: status %u%s%s", subject, status, *message == 0 ? "" : ": ", message);
    if (status >= 300 && status < 400 && target != NULL) {
        target = picored_one_line(target, strlen(target));
        reason =
            picored_format("%s: status %u: redirects are not followed, and it points to %s", subject, status, target);
    }
    if ((status == 429 || status == 503) && seconds != NULL && number(seconds) >= 0) {
        uint64_t milliseconds = 1000 * (uint64_t)number(seconds);
        return picored_retry_after(milliseconds > UINT32_MAX ? UINT32_MAX : (uint32_t)milliseconds, "%s", reason);
    }
    bool is_transient = status == 408 || status == 429 || (status >= 500 && status < 600);
    return is_transient ? picored_retry("%s", reason) : picored_permanent("%s", reason);
}

const char *picored_send(struct picored_request request) {
    picored_handler_http_request_t sent = lowered(request);
    picored_handler_http_result_response_error_t outcome;
    outcome.is_err = !picored_handler_http_fetch(&sent, &outcome.val.ok, &outcome.val.err);
    return checked(subject_of(request), &outcome);
}

/** The requests that picored_start has begun, newest first. */
static struct started {
    uint32_t id;
    const char *subject;
    bool has_ended;
    picored_handler_http_result_response_error_t outcome;
    struct started *next;
} *started;

/** Aborts the run if picored_start did not return `id`, or if it is cancelled. */
static struct started *find_started(uint32_t id) {
    for (struct started *it = started; it != NULL; it = it->next)
        if (it->id == id) return it;
    abort();
}

uint32_t picored_start(struct picored_request request) {
    picored_handler_http_request_t sent = lowered(request);
    struct started *it = picored_allocate(1, sizeof *it);
    *it = (struct started){.id = picored_handler_http_start(&sent), .subject = subject_of(request), .next = started};
    started = it;
    return it->id;
}

bool picored_wait(uint32_t milliseconds, uint32_t *id) {
    picored_handler_http_completion_t completion;
    if (!picored_handler_http_wait(milliseconds, &completion)) return false;
    struct started *it = find_started(completion.id);
    it->has_ended = true;
    it->outcome = completion.outcome;
    *id = it->id;
    return true;
}

void picored_cancel(uint32_t id) {
    picored_handler_http_cancel(id);
    struct started **link = &started;
    while (*link != NULL && (*link)->id != id) link = &(*link)->next;
    if (*link != NULL) *link = (*link)->next;
}

const picored_handler_http_result_response_error_t *picored_response(uint32_t id) {
    const struct started *it = find_started(id);
    for (uint32_t other; !it->has_ended;) picored_wait(UINT32_MAX, &other);
    return &it->outcome;
}

const char *picored_finish(uint32_t id) { return checked(find_started(id)->subject, picored_response(id)); }

bool picored_failed_by(const char *kind) { return strcmp(failure_kind, kind) == 0; }

const char *picored_encoded(const char *text) {
    struct picored_buffer encoded = {0};
    for (append_bytes(&encoded, "", 0); *text != 0; text++) {
        bool is_plain = strchr("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~", *text) != NULL;
        picored_append(&encoded, is_plain ? "%c" : "%%%02X", (unsigned char)*text);
    }
    return encoded.text;
}

enum { MALFORMED = 0xfffd };

/** Decodes the next character. Invalid UTF-8 yields MALFORMED. */
static uint32_t next(const uint8_t **at, const uint8_t *end) {
    static const uint32_t LEAST[] = {0, 0x80, 0x800, 0x10000};
    uint8_t first = *(*at)++;
    if (first < 0x80) return first;
    if (first < 0xc2 || first > 0xf4) return MALFORMED;
    int more = first >= 0xf0 ? 3 : first >= 0xe0 ? 2 : 1;
    uint32_t character = first & (0x3f >> more);
    for (int i = 0; i < more; i++) {
        if (*at == end || (**at & 0xc0) != 0x80) return MALFORMED;
        character = character << 6 | (*(*at)++ & 0x3f);
    }
    bool is_surrogate = character >= 0xd800 && character <= 0xdfff;
    return character < LEAST[more] || character > 0x10ffff || is_surrogate ? MALFORMED : character;
}

const char *picored_text(contract_string_t string) {
    struct picored_buffer text = {0};
    room_for(&text, string.len)[0] = 0;
    for (const uint8_t *at = string.ptr, *end = at + string.len, *from; from = at, at < end;) {
        uint32_t character = next(&at, end);
        bool is_valid = character != MALFORMED && character != 0;
        append_bytes(&text, is_valid ? (const void *)from : "\ufffd", is_valid ? (size_t)(at - from) : 3);
    }
    return text.text;
}

const char *picored_one_line(const void *bytes, size_t length) {
    struct picored_buffer line = {0};
    room_for(&line, 0)[0] = 0;
    size_t characters = 0;
    bool needs_space = false;
    for (const uint8_t *at = bytes, *end = at + length, *from; from = at, at < end;) {
        uint32_t character = next(&at, end);
        if (character <= ' ' || (character >= 0x7f && character <= 0xa0)) {
            needs_space = line.length > 0;
            continue;
        }
        if (needs_space && characters++ < MAX_QUOTE) append_bytes(&line, " ", 1);
        needs_space = false;
        if (characters++ >= MAX_QUOTE) {
            append_bytes(&line, "…", strlen("…"));
            break;
        }
        append_bytes(&line, character == MALFORMED ? (const void *)"\ufffd" : from,
                     character == MALFORMED ? 3 : (size_t)(at - from));
    }
    return line.text;
}

#ifdef __wasm_exception_handling__
/** `longjmp` throws an exception with this tag, which Zig's C library does not define. */
__asm__(".tagtype __c_longjmp i32\n.weak __c_longjmp\n__c_longjmp:");
#endif

/**
 * The generated code expects this symbol from an object file with the contract. `wasm-tools component embed` adds the
 * contract instead.
 */
void __component_type_object_force_link_contract(void) {}
