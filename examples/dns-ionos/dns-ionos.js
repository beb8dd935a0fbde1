// Keeps the A and AAAA records of some names at IONOS pointed at the healthy servers.
// It has never run against the live service, so try it on a name without visitors first.

import { dns, required } from "picored";

export const description = {
  name: "dns-ionos",
  version: "1.1.0",
  summary: "Keeps address records at IONOS",
  wants: [
    { kind: "http", value: "GET {api}/v1/zones/{zone_id}", reason: "Lists the records" },
    { kind: "http", value: "POST {api}/v1/zones/{zone_id}/records", reason: "Adds an address" },
    { kind: "http", value: "PUT {api}/v1/zones/{zone_id}/records", reason: "Changes an address" },
    { kind: "http", value: "DELETE {api}/v1/zones/{zone_id}/records", reason: "Removes an address" },
    { kind: "secret", value: "header:X-API-Key", reason: "The API key, as PREFIX.SECRET" },
    { kind: "config", value: "api", reason: "The API's URL: https://api.hosting.ionos.com/dns" },
    { kind: "config", value: "zone_id", reason: "The zone's id" },
    { kind: "config", value: "zone", reason: "The zone, such as example.org" },
    { kind: "config", value: "record", reason: "The names in the zone, such as www or @" },
    { kind: "config", value: "ttl", reason: "Optional: the TTL of new records, 60 by default" },
    { kind: "config", value: "app", reason: "Optional: the application, if the handler sees several" },
  ],
  attributes: { writes: "dns", "default-timeout": "60s" },
};

function zonePath() {
  return `/v1/zones/${required("zone_id")}`;
}

export default dns.handler({
  minTtl: 60,
  // An estimate of the seconds until all name servers serve a change.
  lag: 300,

  async listRecords(name) {
    const answer = await dns.api("GET", `${zonePath()}?recordName=${dns.fullName(name)}&recordType=A,AAAA`);
    /** @type {any[]} */
    const records = answer.records ?? [];
    // A disabled record is not served, so it neither counts as published nor needs to be removed.
    return records
      .filter((it) => ["A", "AAAA"].includes(it.type) && !it.disabled)
      .map((it) => ({ id: it.id, name: it.name, address: it.content, ttl: it.ttl }));
  },

  async addRecord(name, type, address, ttl) {
    await dns.api("POST", `${zonePath()}/records`, [{ name: dns.fullName(name), type, content: address, ttl }]);
  },

  async removeRecord(record) {
    await dns.api("DELETE", `${zonePath()}/records/${record.id}`);
  },

  async editRecord(record, address) {
    await dns.api("PUT", `${zonePath()}/records/${record.id}`, { content: address, ttl: record.ttl, disabled: false });
  },
});
