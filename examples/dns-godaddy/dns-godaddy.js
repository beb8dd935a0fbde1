// Keeps the A and AAAA records of some names at GoDaddy pointed at the healthy servers.
// It has never run against the live service, so try it on a name without visitors first.

import { dns } from "picored";

export const description = {
  name: "dns-godaddy",
  version: "1.1.0",
  summary: "Keeps address records at GoDaddy",
  wants: [
    { kind: "http", value: "GET {api}/v1/domains/{zone}/records", reason: "Lists the records" },
    { kind: "http", value: "PATCH {api}/v1/domains/{zone}/records", reason: "Adds an address" },
    { kind: "http", value: "PUT {api}/v1/domains/{zone}/records/A", reason: "Removes an IPv4 address" },
    { kind: "http", value: "DELETE {api}/v1/domains/{zone}/records/A", reason: "Removes the last IPv4 address" },
    { kind: "http", value: "PUT {api}/v1/domains/{zone}/records/AAAA", reason: "Removes an IPv6 address" },
    { kind: "http", value: "DELETE {api}/v1/domains/{zone}/records/AAAA", reason: "Removes the last IPv6 address" },
    { kind: "secret", value: "header:Authorization", reason: "A personal access token, as Bearer TOKEN" },
    { kind: "config", value: "api", reason: "The API's URL: https://api.godaddy.com" },
    { kind: "config", value: "zone", reason: "The zone, such as example.org" },
    { kind: "config", value: "record", reason: "The names in the zone, such as www or @" },
    { kind: "config", value: "ttl", reason: "Optional: the TTL of new records, 600 by default" },
    { kind: "config", value: "app", reason: "Optional: the application, if the handler sees several" },
  ],
  attributes: { writes: "dns", "default-timeout": "60s" },
};

/** @type {(type: string, name: string) => string} */
function setPath(type, name) {
  // Without a name, a PUT would replace the records of all names.
  return `/v1/domains/${dns.zone()}/records/${type}/${name || "@"}`;
}

// No edit is needed. A removal writes the whole set with the healthy addresses in it, so two servers cannot empty it.
export default dns.handler({
  minTtl: 600,
  // An estimate of the seconds until all name servers serve a change.
  lag: 300,

  // A record has no id. `others` has the rest of its set, which is all records of one name and type.
  async listRecords(name) {
    const records = [];
    for (const type of ["A", "AAAA"]) {
      /** @type {any[]} */
      const set = await dns.api("GET", setPath(type, name));
      // Two servers may have added the same address. The next write then leaves the duplicate out.
      const distinct = [...new Map(set.map((it) => [it.data, it])).values()];
      for (const record of distinct) {
        const others = distinct.filter((it) => it !== record).map(({ data, ttl }) => ({ data, ttl }));
        records.push({ name: record.name, type, address: record.data, ttl: record.ttl, others });
      }
    }
    return records;
  },

  async addRecord(name, type, address, ttl) {
    await dns.api("PATCH", `/v1/domains/${dns.zone()}/records`, [{ name, type, data: address, ttl }]);
  },

  async removeRecord({ name, type, others }) {
    if (others.length > 0) await dns.api("PUT", setPath(type, name), others);
    else await dns.api("DELETE", setPath(type, name));
  },
});
