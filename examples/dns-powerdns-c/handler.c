// The handler `dns-powerdns` in C: keeps the A and AAAA records of one name in PowerDNS equal to the healthy addresses.
// It has the same config, requests and messages as `builtin:dns-powerdns`.
//
// Every run reads the records and writes all differences in one request, whatever the event was. Disabled records are
// written back unchanged, because PowerDNS replaces all records of a type at once. The host adds the API key.

#include <string.h>

#include "json.h"
#include "record.h"

#define ZONE_URL "{api}/api/v1/servers/{server}/zones/{zone}"
#define UNEXPECTED "the answer is not a PowerDNS zone: "

const struct picored_description picored_description = {
    .name = "dns-powerdns-c",
    .version = "0.1.0",
    .summary = "Keeps a name's A and AAAA records in PowerDNS equal to the addresses that are up",
    .wants =
        (const struct picored_want[]){
            {"event", "member-*", "Updates the record when a server joins, fails or leaves"},
            {"event", "app-*", "Updates the record when an application goes up or down"},
            {"event", "reconcile", "Repairs a record that somebody else changed"},
            {"cluster", "endpoints", "The addresses to publish"},
            {"http", "GET " ZONE_URL, "Reads the records"},
            {"http", "PATCH " ZONE_URL, "Replaces those that differ"},
            {"secret", "header", "PowerDNS's API key, as X-API-Key"},
            {"config", "api", "PowerDNS's address, such as http://127.0.0.1:8081"},
            {"config", "zone", "The zone, such as example.org."},
            {"config", "record", "The full name in it, such as www.example.org."},
            {"config", "ttl", "Optional: seconds that resolvers may keep the record, 1 to 86400; default 60"},
            {"config", "server", "Optional: PowerDNS's name for its server; default localhost"},
            {"config", "app", "Needed if the handler sees several applications: the one to publish"},
            {0},
        },
};

/** The zone and the name of the records, in canonical form. */
struct target {
    const char *zone, *record;
};

/** The current records of one type. `disabled` has the contents of the disabled ones. */
struct found {
    struct record live;
    const char **disabled;
    size_t disabled_count;
};

/** The body of the PATCH (NULL if nothing changes), and a line for the event log. */
struct update {
    const char *patch, *text;
    /** Why a dead address has to stay, or NULL. */
    const char *problem;
};

/** A domain name in lower case and with the final dot. */
static const char *canonical(const char *name) {
    static const char BLANKS[] = " \t\r\n";
    name += strspn(name, BLANKS);
    size_t length = strlen(name);
    while (length > 0 && strchr(BLANKS, name[length - 1]) != NULL) length--;
    while (length > 0 && name[length - 1] == '.') length--;
    char *found = picored_allocate(length + 2, 1);
    for (size_t i = 0; i < length; i++) found[i] = name[i] >= 'A' && name[i] <= 'Z' ? name[i] + ('a' - 'A') : name[i];
    found[length] = '.';
    return found;
}

static bool target_read(struct target *target) {
    const char *zone = picored_required("zone"), *record = zone == NULL ? NULL : picored_required("record");
    if (record == NULL) return false;
    zone = canonical(zone), record = canonical(record);
    for (const char *at = record; *at != 0; at++)
        if ((unsigned char)*at >= 0x80)
            return picored_invalid("record", "`%s` is not ASCII: write it in Punycode (xn--...)", record);
    size_t length = strlen(record), end = strlen(zone);
    bool ends_so = length >= end && strcmp(record + length - end, zone) == 0;
    if (strcmp(zone, ".") == 0 || !ends_so || (length > end && record[length - end - 1] != '.'))
        return picored_invalid("record", "`%s` does not lie in zone `%s`: write the full name", record, zone);
    *target = (struct target){zone, record};
    return true;
}

/** The zone's URL in the API. */
static const char *zone_url(const char *zone) {
    const char *api = picored_required("api"), *server;
    if (api == NULL || !picored_optional("server", "localhost", &server)) return NULL;
    if (strncmp(api, "http://", 7) != 0 && strncmp(api, "https://", 8) != 0)
        return picored_invalid("api", "`%s` does not begin with http:// or https://", api);
    int length = (int)strlen(api);
    while (length > 0 && api[length - 1] == '/') length--;
    const char *name = picored_encoded(server);
    return picored_format("%.*s/api/v1/servers/%s/zones/%s", length, api, name, picored_encoded(zone));
}

/** A required field of an object, which must satisfy `fits`. */
static const struct json *field(const struct json *object, const char *name, bool (*fits)(const struct json *)) {
    const struct json *found = json_get(object, name);
    if (found == NULL) return picored_permanent(UNEXPECTED "missing field `%s`", name);
    if (fits(found)) return found;
    return picored_permanent(UNEXPECTED "field `%s` is %s", name, picored_one_line(found->source, found->length));
}

static bool is_text(const struct json *value) { return value->kind == JSON_TEXT; }

static bool is_array(const struct json *value) { return value->kind == JSON_ARRAY; }

static bool is_bool(const struct json *value) { return value->kind == JSON_BOOL; }

static bool is_time(const struct json *value) {
    return value->kind == JSON_NUMBER && value->number >= 0 && value->number <= UINT32_MAX &&
           value->number == (uint32_t)value->number;
}

/** Reads the records of one name and type. If `family` is NULL, it only validates their shape. */
static bool read_records(const struct json *records, const struct family *family, struct found *found) {
    size_t count = json_count(records), live = 0, disabled = 0;
    struct address *values = picored_allocate(count, sizeof *values);
    const char **contents = picored_allocate(count, sizeof *contents);
    for (const struct json *entry = records->first; entry != NULL; entry = entry->next) {
        const struct json *content = field(entry, "content", is_text), *is_disabled = json_get(entry, "disabled");
        if (content == NULL || (is_disabled != NULL && field(entry, "disabled", is_bool) == NULL)) return false;
        if (family == NULL) continue;
        if (is_disabled != NULL && is_disabled->truth) {
            contents[disabled++] = content->text;
        } else if (!address_read(content->text, &values[live]) || values[live++].length != family->length) {
            return picored_permanent("`%s` is not a valid address for type %s: fix the record first", content->text,
                                     family->type);
        }
    }
    if (family == NULL) return true;
    *found = (struct found){{addresses_sorted(values, live), found->live.ttl}, contents, disabled};
    return true;
}

/** Parses the API's answer. Other names and types are ignored. */
static bool zone_read(const struct target *target, const char *answer, struct found found[2]) {
    size_t sense;
    const struct json *zone = json_read(answer, &sense);
    // Invalid JSON may come from a proxy while the server starts. JSON of the wrong shape fails permanently.
    if (zone == NULL) return picored_retry(UNEXPECTED "invalid JSON at byte %zu", sense);
    const struct json *name = field(zone, "name", is_text),
                      *rrsets = name == NULL ? NULL : field(zone, "rrsets", is_array);
    if (rrsets == NULL) return false;
    memset(found, 0, 2 * sizeof *found);
    for (const struct json *rrset = rrsets->first; rrset != NULL; rrset = rrset->next) {
        const struct json *owner, *type, *ttl, *records;
        if ((owner = field(rrset, "name", is_text)) == NULL || (type = field(rrset, "type", is_text)) == NULL ||
            (ttl = field(rrset, "ttl", is_time)) == NULL || (records = field(rrset, "records", is_array)) == NULL)
            return false;
        int family = strcmp(type->text, "A") == 0 ? 0 : strcmp(type->text, "AAAA") == 0 ? 1 : -1;
        if (family >= 0 && strcmp(canonical(owner->text), target->record) != 0) family = -1;
        if (family >= 0) found[family].live.ttl = (uint32_t)ttl->number;
        if (!read_records(records, family < 0 ? NULL : &FAMILIES[family], family < 0 ? NULL : &found[family]))
            return false;
    }
    if (strcmp(canonical(name->text), target->zone) == 0) return true;
    return picored_permanent("asked for zone `%s`, the answer is about `%s`", target->zone, name->text);
}

/** The separator to write before the next item of `list`. */
static const char *comma(const struct picored_buffer *list) { return list->length == 0 ? "" : ","; }

static void add_record(struct picored_buffer *records, const char *content, bool disabled) {
    picored_append(records, "%s{\"content\":%s,\"disabled\":%s}", comma(records), json_quoted(content),
                   disabled ? "true" : "false");
}

/** Appends the change of one record type. */
static void add_change(struct picored_buffer *rrsets, const char *name, const char *type, const struct plan *plan,
                       const struct found *found) {
    const struct addresses *live = &plan->record.values;
    struct picored_buffer records = {0};
    for (size_t i = 0; i < live->count; i++) add_record(&records, address_text(live->at[i]), false);
    for (size_t i = 0; i < found->disabled_count; i++) add_record(&records, found->disabled[i], true);
    picored_append(rrsets, "%s{\"name\":%s,\"type\":\"%s\",", comma(rrsets), json_quoted(name), type);
    if (records.length == 0)
        picored_append(rrsets, "\"changetype\":\"DELETE\",\"records\":[]}");
    else
        picored_append(rrsets, "\"changetype\":\"REPLACE\",\"ttl\":%u,\"records\":[%s]}", (unsigned)plan->record.ttl,
                       records.text);
}

/** Compares the current records with the wanted addresses. */
static void compare(const struct target *target, const struct found found[2], const struct wanted *wanted, uint32_t ttl,
                    struct update *update) {
    struct picored_buffer text = {0}, rrsets = {0};
    picored_append(&text, "%s", target->record);
    const char *separator = " ", *problem = NULL;
    for (int i = 0; i < 2; i++) {
        const struct family *family = &FAMILIES[i];
        struct address *off = picored_allocate(found[i].disabled_count, sizeof *off);
        size_t count = 0;
        for (size_t j = 0; j < found[i].disabled_count; j++) count += address_read(found[i].disabled[j], &off[count]);
        struct addresses published = addresses_among(wanted->published, family);
        struct addresses left = addresses_without(published, addresses_sorted(off, count));
        struct addresses withheld = addresses_without(published, left);
        struct plan plan;
        if (withheld.count > 0 && left.count == 0) {
            // Writing the remaining addresses would empty the record.
            picored_append(&text, "%s%s: left unchanged, because all healthy addresses are disabled", separator,
                           family->type);
            struct addresses live = found[i].live.values;
            struct addresses dead = addresses_without(live, addresses_foreign(wanted, family, live));
            if (dead.count > 0 && problem == NULL)
                problem = picored_format(
                    "the %s record keeps %s, because all healthy addresses are disabled: enable %s in PowerDNS",
                    family->type, addresses_text(dead), addresses_text(withheld));
        } else if (plan_make(wanted, family, found[i].live, ttl, withheld, &plan)) {
            picored_append(&text, "%s%s", separator, plan.text);
            if (withheld.count > 0) picored_append(&text, ", left disabled %s", addresses_text(withheld));
            if (plan.change != NOTHING) add_change(&rrsets, target->record, family->type, &plan, &found[i]);
        } else {
            continue;
        }
        separator = ", ";
    }
    const char *patch = rrsets.length == 0 ? NULL : picored_format("{\"rrsets\":[%s]}", rrsets.text);
    *update = (struct update){patch, text.text, problem};
}

bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome) {
    const char *app = picored_app("app");
    if (app == NULL) return false;
    if (event->app != NULL && strcmp(event->app, app) != 0) {
        // Only runs for the same application are serialised, so this run could undo a newer write.
        picored_dns_record("");
        *outcome = (struct picored_outcome){.text = picored_format("this handler only publishes `%s`", app)};
        return true;
    }

    struct target target;
    struct wanted wanted;
    struct found found[2];
    struct update update;
    uint32_t ttl;
    const char *url, *answer;
    if (!target_read(&target) || !picored_number("ttl", 60, 1, 86400, &ttl) || (url = zone_url(target.zone)) == NULL ||
        !wanted_read(app, &wanted))
        return false;

    const char *query = picored_format("%s?rrset_name=%s", url, picored_encoded(target.record));
    if ((answer = picored_send((struct picored_request){"GET", query})) == NULL) return false;
    if (!zone_read(&target, answer, found)) return false;
    compare(&target, found, &wanted, ttl, &update);
    if (update.patch != NULL) {
        // Read the zone without a filter. PowerDNS before 5.0 omits disabled records from a filtered answer, and a
        // write without them would delete them. If the zone is too large, a dead address is still removed.
        if ((answer = picored_send((struct picored_request){"GET", url})) != NULL) {
            if (!zone_read(&target, answer, found)) return false;
            compare(&target, found, &wanted, ttl, &update);
        } else if (picored_failed_by("too-large")) {
            picored_warn(
                "the zone is too large to look for disabled records of this name: any such records will be deleted");
        } else {
            return false;
        }
    }
    if (update.patch != NULL && picored_send((struct picored_request){"PATCH", url, update.patch}) == NULL)
        return false;
    if (update.problem != NULL) return picored_permanent("%s", update.problem);
    picored_dns_record(target.record);
    for (int i = 0; i < 2; i++) {
        struct addresses foreign = addresses_foreign(&wanted, &FAMILIES[i], found[i].live.values);
        for (size_t j = 0; j < foreign.count; j++) picored_dns_foreign(address_text(foreign.at[j]));
    }
    *outcome = (struct picored_outcome){.changed = update.patch != NULL, .text = update.text};
    return true;
}
