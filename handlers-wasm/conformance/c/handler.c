// The conformance handler in C. The README of the conformance cases specifies it.

#include <string.h>

#include "picored.h"

const struct picored_description picored_description = {
    .name = "conformance",
    .version = "1.2.3",
    .summary = "Calls every function ✓",
    .wants = (const struct picored_want[]){{"http", "POST {url}", "Sends the probes"},
                                           {"action", "*", "Runs the probes"},
                                           {"output", "*", "Reads their answers"},
                                           {0}},
    .attributes = (const char *[][2]){{"usual:ttl", "1-60"}, {0}},
};

#define REPORT(key, ...) picored_attribute(key, picored_format(__VA_ARGS__))

/** The config values. */
static const char *text, *url, *header;
static uint32_t count;

static const char *or_dash(const char *value) { return value != NULL ? value : "-"; }

static const char *truth(bool value) { return value ? "true" : "false"; }

static contract_string_t string(const char *value) { return (contract_string_t){(uint8_t *)value, strlen(value)}; }

static const char *joined(contract_list_string_t list) {
    struct picored_buffer all = {0};
    for (size_t i = 0; i < list.len; i++) picored_append(&all, "%s%s", i == 0 ? "" : ",", picored_text(list.ptr[i]));
    return list.len == 0 ? "" : all.text;
}

static const char *pairs(contract_list_tuple2_string_string_t list) {
    struct picored_buffer all = {0};
    for (size_t i = 0; i < list.len; i++)
        picored_append(&all, "%s%s=%s", i == 0 ? "" : ",", picored_text(list.ptr[i].f0), picored_text(list.ptr[i].f1));
    return list.len == 0 ? "" : all.text;
}

static void report_member(picored_handler_cluster_member_t member) {
    REPORT("member", "%s %s %s %s", picored_text(member.name), picored_text(member.status), joined(member.addresses),
           pairs(member.attributes));
}

static bool cluster(void) {
    picored_handler_cluster_member_t node;
    picored_handler_cluster_node(&node);
    report_member(node);
    picored_handler_cluster_list_member_t members;
    picored_handler_cluster_members(&members);
    for (size_t i = 0; i < members.len; i++) report_member(members.ptr[i]);
    contract_string_t revision, reason;
    picored_handler_cluster_revision(&revision);
    picored_attribute("revision", picored_text(revision));
    contract_list_string_t apps;
    picored_handler_cluster_apps(&apps);
    for (size_t i = 0; i < apps.len; i++) {
        picored_handler_cluster_endpoint_set_t set;
        if (!picored_handler_cluster_endpoints(&apps.ptr[i], &set, &reason)) {
            REPORT("app", "%s %s", picored_text(apps.ptr[i]), picored_text(reason));
            continue;
        }
        REPORT("app", "%s %s %s", picored_text(apps.ptr[i]), picored_text(set.revision), pairs(set.attributes));
        for (size_t j = 0; j < set.endpoints.len; j++) {
            picored_handler_cluster_endpoint_t it = set.endpoints.ptr[j];
            REPORT("endpoint", "%s %s %d %s", picored_text(it.member), picored_text(it.address), it.port,
                   pairs(it.attributes));
        }
    }
    return true;
}

static bool instances(void) {
    const char *app = picored_required("app");
    picored_handler_cluster_list_instance_t list;
    if (app == NULL || !picored_instances(app, &list)) return false;
    for (size_t i = 0; i < list.len; i++) {
        picored_handler_cluster_instance_t it = list.ptr[i];
        REPORT("instance", "%s %s %s %s %s %s %s", picored_text(it.member), picored_text(it.health),
               truth(it.published), picored_lookup(it.attributes, "since"),
               or_dash(picored_lookup(it.attributes, "reason")), or_dash(picored_tag(it.attributes, "weight")),
               pairs(it.attributes));
    }
    return true;
}

static void report_http(unsigned index, const picored_handler_http_result_response_error_t *outcome) {
    const picored_handler_http_error_t *error = &outcome->val.err;
    const picored_handler_http_response_t *response = &outcome->val.ok;
    if (outcome->is_err) {
        REPORT("http", "%u %s %s", index, picored_text(error->kind), picored_text(error->reason));
        return;
    }
    const char *reply = picored_lookup(response->headers, "x-reply");
    REPORT("http", "%u %d %zu %s", index, response->status, response->body.len, reply != NULL ? reply : "");
}

static bool fetch(void) {
    contract_list_u8_t body = {(uint8_t *)text, strlen(text)};
    contract_tuple2_string_string_t headers[] = {{string(header), string("probe")}};
    for (unsigned i = 0; i < count; i++) {
        picored_handler_http_request_t request = {
            string("POST"), string(picored_format("%s/%u", url, i)), {headers, 1}, body};
        picored_handler_http_result_response_error_t outcome;
        outcome.is_err = !picored_handler_http_fetch(&request, &outcome.val.ok, &outcome.val.err);
        report_http(i, &outcome);
        if (!outcome.is_err) body = outcome.val.ok.body;
    }
    return true;
}

static uint32_t start(unsigned index) {
    const char *headers[][2] = {{header, "probe"}, {0}};
    const char *target = picored_format("%s/%u", url, index);
    return picored_start((struct picored_request){"POST", target, text, .headers = headers});
}

static bool parallel(void) {
    for (unsigned i = 0; i < count; i++) start(i);
    for (uint32_t ended = 0, id; ended < count; ended++) {
        while (!picored_wait(1000, &id)) {
        }
        report_http(id, picored_response(id));
    }
    return true;
}

static bool cancel(void) {
    for (unsigned i = 0; i < count; i++) start(i);
    for (uint32_t id = 0; id < count; id++) picored_cancel(id);
    report_http(count, picored_response(start(count)));
    return true;
}

static bool send(void) { return picored_send((struct picored_request){"POST", url}) != NULL; }

/** The SDK keeps only the run's failure, so this probe and the next read the errors from the contract. */
static bool local(void) {
    contract_list_string_t names;
    contract_string_t arguments[] = {string("first"), string(text)};
    picored_handler_local_error_t error;
    picored_handler_local_files(&names);
    for (size_t i = 0; i < names.len; i++) {
        bool changed;
        if (picored_handler_local_put(&names.ptr[i], &arguments[1], &changed, &error))
            REPORT("file", "%s %s", picored_text(names.ptr[i]), truth(changed));
        else
            REPORT("file", "%s %s %s", picored_text(names.ptr[i]), picored_text(error.kind),
                   picored_text(error.reason));
    }
    picored_handler_local_actions(&names);
    for (size_t i = 0; i < names.len; i++) {
        if (picored_handler_local_run(&names.ptr[i], &(contract_list_string_t){arguments, 2}, &error))
            REPORT("action", "%s ok", picored_text(names.ptr[i]));
        else
            REPORT("action", "%s %s %s", picored_text(names.ptr[i]), picored_text(error.kind),
                   picored_text(error.reason));
    }
    return true;
}

static bool output(void) {
    contract_list_string_t names;
    contract_string_t arguments[] = {string("first"), string(text)};
    picored_handler_local_actions(&names);
    for (size_t i = 0; i < names.len; i++) {
        const char *name = picored_text(names.ptr[i]);
        contract_string_t answer;
        picored_handler_local_error_t error;
        if (picored_handler_local_output(&names.ptr[i], &(contract_list_string_t){arguments, 2}, &answer, &error))
            REPORT("output", "%s ok %s", name, picored_text(answer));
        else
            REPORT("output", "%s %s %s", name, picored_text(error.kind), picored_text(error.reason));
    }
    return true;
}

static bool dns(void) {
    picored_dns_record("www.example.org.");
    picored_dns_ttl(60, 30);
    picored_dns_foreign("198.51.100.9");
    picored_dns_missing("192.0.2.2");
    picored_dns_warning(text);
    return true;
}

static bool values(void) {
    contract_list_string_t keys;
    picored_handler_values_keys(&keys);
    for (size_t i = 0; i < keys.len; i++) {
        const char *key = picored_text(keys.ptr[i]), *revision, *value = picored_value(key, &revision);
        REPORT("value", "%s %s", key, value != NULL ? picored_format("%s %s", value, revision) : "-");
    }
    return true;
}

static bool config(void) {
    contract_list_tuple2_string_string_t all;
    wasi_config_store_error_t error;
    if (!wasi_config_store_get_all(&all, &error)) return picored_retry("the config could not be read");
    picored_attribute("all", pairs(all));
    const char *keys[] = {"ascii:zone", "missing"}, *value;
    for (size_t i = 0; i < 2; i++) {
        if (!picored_optional(keys[i], "-", &value)) return false;
        picored_attribute("get", value);
    }
    return true;
}

static bool keyvalue(void) {
    contract_string_t name = string("default"), missing = string("missing"), old = string("old"), new = string("new");
    wasi_keyvalue_store_own_bucket_t own;
    wasi_keyvalue_store_error_t error;
    if (!wasi_keyvalue_store_open(&name, &own, &error)) return false;
    wasi_keyvalue_store_borrow_bucket_t bucket = wasi_keyvalue_store_borrow_bucket(own);
    for (size_t i = 0; i < 2; i++) {
        contract_option_list_u8_t value;
        if (!wasi_keyvalue_store_method_bucket_get(bucket, i == 0 ? &old : &missing, &value, &error)) return false;
        picored_attribute("get", value.is_some ? picored_text((contract_string_t){value.val.ptr, value.val.len}) : "-");
    }
    contract_list_u8_t bytes = {(uint8_t *)text, strlen(text)};
    if (!wasi_keyvalue_store_method_bucket_set(bucket, &new, &bytes, &error)) return false;
    if (!wasi_keyvalue_store_method_bucket_delete(bucket, &old, &error)) return false;
    for (size_t i = 0; i < 2; i++) {
        bool exists;
        if (!wasi_keyvalue_store_method_bucket_exists(bucket, i == 0 ? &new : &old, &exists, &error)) return false;
        picored_attribute("exists", truth(exists));
    }
    wasi_keyvalue_store_key_response_t page;
    if (!wasi_keyvalue_store_method_bucket_list_keys(bucket, NULL, &page, &error)) return false;
    picored_attribute("keys", joined(page.keys));
    return true;
}

static bool system_calls(void) {
    uint64_t start = wasi_clocks_monotonic_clock_now();
    contract_string_t context = string(""), message = string(text);
    for (uint8_t level = WASI_LOGGING_LOGGING_LEVEL_DEBUG; level <= WASI_LOGGING_LOGGING_LEVEL_ERROR; level++)
        wasi_logging_logging_log(level, &context, &message);
    wasi_clocks_wall_clock_datetime_t now;
    wasi_clocks_wall_clock_now(&now);
    picored_attribute("wall", truth(now.seconds > 1577836800));
    picored_attribute("monotonic", truth(wasi_clocks_monotonic_clock_now() >= start));
    contract_list_u8_t first, second;
    wasi_random_random_get_random_bytes(16, &first);
    wasi_random_random_get_random_bytes(16, &second);
    REPORT("random", "%zu %s", first.len, truth(memcmp(first.ptr, second.ptr, 16) != 0));
    return true;
}

static bool run(const char *probe, const struct picored_event *event) {
    static const struct {
        const char *name;
        bool (*run)(void);
    } PROBES[] = {
        {"cluster", cluster}, {"instances", instances}, {"fetch", fetch},       {"parallel", parallel},
        {"cancel", cancel},   {"send", send},           {"local", local},       {"output", output},
        {"values", values},   {"config", config},       {"keyvalue", keyvalue}, {"system", system_calls},
        {"dns", dns},
    };
    for (size_t i = 0; i < sizeof PROBES / sizeof *PROBES; i++)
        if (strcmp(probe, PROBES[i].name) == 0) return PROBES[i].run();
    if (strcmp(probe, "retry") == 0) return picored_retry("%s", text);
    if (strcmp(probe, "retry-after") == 0) return picored_retry_after(90000, "%s", text);
    if (strcmp(probe, "permanent") == 0) return picored_permanent("%s", text);
    if (strcmp(probe, "event") != 0) return picored_invalid("probe", "is unknown");
    REPORT("event", "%s %s %s %s %s %u %zu %s", event->id, event->kind, or_dash(event->app), or_dash(event->member),
           event->time, (unsigned)event->attempt, event->payload_length, pairs(event->attributes));
    return true;
}

bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome) {
    const char *probe = picored_required("probe");
    text = picored_required("text");
    url = picored_required("url");
    header = picored_required("header");
    if (!probe || !text || !url || !header || !picored_number("count", 1, 1, 8, &count)) return false;
    *outcome =
        (struct picored_outcome){.changed = strcmp(probe, "local") == 0 || strcmp(probe, "output") == 0, .text = text};
    return run(probe, event);
}
