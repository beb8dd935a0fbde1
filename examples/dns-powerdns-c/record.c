// Addresses, sets of addresses, and the plan for a record: see record.h.

#include "record.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

bool address_read(const char *text, struct address *address) {
    bool is_v6 = strchr(text, ':') != NULL;
    *address = (struct address){.length = is_v6 ? 16 : 4};
    return inet_pton(is_v6 ? AF_INET6 : AF_INET, text, address->bytes) == 1;
}

/** Uses the canonical form of RFC 5952. */
const char *address_text(struct address address) {
    const uint8_t *bytes = address.bytes;
    if (address.length == 4) return picored_format("%d.%d.%d.%d", bytes[0], bytes[1], bytes[2], bytes[3]);
    static const uint8_t MAPPED[12] = {[10] = 0xff, [11] = 0xff};
    if (memcmp(bytes, MAPPED, sizeof MAPPED) == 0)
        return picored_format("::ffff:%d.%d.%d.%d", bytes[12], bytes[13], bytes[14], bytes[15]);
    // Find the first longest run of at least two zero groups.
    int start = 8, length = 1;
    for (int from = 0, group = 0; group < 8; group++) {
        if (bytes[2 * group] != 0 || bytes[2 * group + 1] != 0)
            from = group + 1;
        else if (group + 1 - from > length)
            start = from, length = group + 1 - from;
    }
    struct picored_buffer text = {0};
    for (int group = 0; group < 8; group++) {
        if (group == start) {
            picored_append(&text, "::");
            group += length - 1;
        } else {
            const char *colon = group == 0 || group == start + length ? "" : ":";
            picored_append(&text, "%s%x", colon, (unsigned)(bytes[2 * group] << 8 | bytes[2 * group + 1]));
        }
    }
    return text.text;
}

const char *addresses_text(struct addresses addresses) {
    struct picored_buffer text = {0};
    for (size_t i = 0; i < addresses.count; i++)
        picored_append(&text, "%s%s", i == 0 ? "" : " ", address_text(addresses.at[i]));
    return addresses.count == 0 ? "" : text.text;
}

static int compared(const void *one, const void *other) { return memcmp(one, other, sizeof(struct address)); }

static bool has(struct addresses addresses, const struct address *address) {
    return addresses.count > 0 && bsearch(address, addresses.at, addresses.count, sizeof *address, compared) != NULL;
}

struct addresses addresses_sorted(struct address *at, size_t count) {
    struct addresses sorted = {at, 0};
    if (count > 0) qsort(at, count, sizeof *at, compared);
    for (size_t i = 0; i < count; i++)
        if (i == 0 || compared(&at[i], &at[i - 1]) != 0) at[sorted.count++] = at[i];
    return sorted;
}

/** The addresses that are not in `others`, limited to `family` unless that is NULL. */
static struct addresses filtered(struct addresses addresses, struct addresses others, const struct family *family) {
    struct addresses kept = {picored_allocate(addresses.count, sizeof(struct address)), 0};
    for (size_t i = 0; i < addresses.count; i++) {
        const struct address *address = &addresses.at[i];
        if (!has(others, address) && (family == NULL || address->length == family->length))
            kept.at[kept.count++] = *address;
    }
    return kept;
}

struct addresses addresses_without(struct addresses addresses, struct addresses others) {
    return filtered(addresses, others, NULL);
}

struct addresses addresses_among(struct addresses addresses, const struct family *family) {
    return filtered(addresses, (struct addresses){0}, family);
}

static struct addresses joined(struct addresses one, struct addresses other) {
    struct address *both = picored_allocate(one.count + other.count, sizeof *both);
    for (size_t i = 0; i < one.count; i++) both[i] = one.at[i];
    for (size_t i = 0; i < other.count; i++) both[one.count + i] = other.at[i];
    return addresses_sorted(both, one.count + other.count);
}

bool wanted_read(const char *app, struct wanted *wanted) {
    picored_handler_cluster_endpoint_set_t set;
    if (!picored_endpoints(app, &set)) return false;
    struct address *published = picored_allocate(set.endpoints.len, sizeof *published);
    for (size_t i = 0; i < set.endpoints.len; i++) {
        const char *text = picored_text(set.endpoints.ptr[i].address);
        if (!address_read(text, &published[i]))
            return picored_permanent("the endpoint `%s` is not an IP address", text);
    }
    struct address *claimed = picored_allocate(set.attributes.len, sizeof *claimed);
    size_t claims = 0;
    for (size_t i = 0; i < set.attributes.len; i++) {
        if (strcmp(picored_text(set.attributes.ptr[i].f0), "claimed") != 0) continue;
        const char *text = picored_text(set.attributes.ptr[i].f1);
        if (!address_read(text, &claimed[claims++]))
            return picored_permanent("the endpoint `%s` is not an IP address", text);
    }
    wanted->published = addresses_sorted(published, set.endpoints.len);
    wanted->claimed = addresses_sorted(claimed, claims);
    return true;
}

struct addresses addresses_foreign(const struct wanted *wanted, const struct family *family, struct addresses values) {
    struct addresses ours = addresses_among(joined(wanted->published, wanted->claimed), family);
    return ours.count == 0 ? ours : addresses_without(values, ours);
}

bool plan_make(const struct wanted *wanted, const struct family *family, struct record current, uint32_t ttl,
               struct addresses withheld, struct plan *plan) {
    struct addresses published = filtered(wanted->published, withheld, family);
    struct addresses ours = joined(published, filtered(wanted->claimed, withheld, family));
    if (ours.count == 0) return false;
    struct addresses foreign = addresses_without(current.values, ours), values = joined(published, foreign);
    struct addresses added = addresses_without(values, current.values);
    struct addresses removed = addresses_without(current.values, values);
    // A record with only foreign addresses keeps its TTL.
    if (published.count == 0) ttl = current.ttl;
    bool is_same = added.count == 0 && removed.count == 0 && (ttl == current.ttl || values.count == 0);
    plan->change = is_same ? NOTHING : values.count == 0 ? DELETE : REPLACE;
    plan->record = (struct record){values, ttl};

    struct picored_buffer notes = {0};
    if (is_same) picored_append(&notes, "; unchanged");
    if (added.count > 0) picored_append(&notes, "; added %s", addresses_text(added));
    if (removed.count > 0) picored_append(&notes, "; removed %s", addresses_text(removed));
    if (foreign.count > 0) picored_append(&notes, "; kept foreign %s", addresses_text(foreign));
    if (plan->change == REPLACE && current.values.count > 0 && ttl != current.ttl)
        picored_append(&notes, "; ttl %u to %u", (unsigned)current.ttl, (unsigned)ttl);
    const char *now = published.count == 0 ? "none" : addresses_text(published);
    // There is always at least one note. Skip the separator before it.
    plan->text = picored_format("%s: %s (%s)", family->type, now, notes.text + 2);
    return true;
}
