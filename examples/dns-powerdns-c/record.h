// Computes the new A and AAAA records of a name from the current ones. It is pure and independent of the provider.
//
// The published addresses replace every address that a member of the cluster has ever claimed. All other addresses are
// foreign and stay. Addresses are compared by value, and records as sets. A record type in which the application has
// never had an address is not touched.
#pragma once

#include "picored.h"

/** The record types for addresses, and the number of bytes in their addresses. */
static const struct family {
    const char *type;
    uint8_t length;
} FAMILIES[2] = {{"A", 4}, {"AAAA", 16}};

/** An IP address. The bytes after `length` are zero, so that memcmp compares addresses. */
struct address {
    uint8_t length, bytes[16];
};

/** A sorted set. */
struct addresses {
    struct address *at;
    size_t count;
};

/** The addresses of an application to publish, and all that its members ever claimed. */
struct wanted {
    struct addresses published, claimed;
};

/** The values and the TTL of a record. */
struct record {
    struct addresses values;
    uint32_t ttl;
};

/** The planned change of a record. */
struct plan {
    enum { NOTHING, REPLACE, DELETE } change;
    struct record record;
    const char *text;
};

/** Parses an IP address, or returns false. */
bool address_read(const char *text, struct address *address);
const char *address_text(struct address address);
const char *addresses_text(struct addresses addresses);

/** Sorts and deduplicates addresses in place. */
struct addresses addresses_sorted(struct address *at, size_t count);
struct addresses addresses_without(struct addresses addresses, struct addresses others);
struct addresses addresses_among(struct addresses addresses, const struct family *family);

/** Reads the addresses of an application. Fails if there is none to publish. */
bool wanted_read(const char *app, struct wanted *wanted);

/** The foreign addresses among the values of a record. A record type that the application does not use has none. */
struct addresses addresses_foreign(const struct wanted *wanted, const struct family *family, struct addresses values);

/**
 * Plans the record of one type. The `withheld` addresses are neither published nor removed. Returns false, without a
 * failure, if the application has never had an address of that type.
 */
bool plan_make(const struct wanted *wanted, const struct family *family, struct record current, uint32_t ttl,
               struct addresses withheld, struct plan *plan);
