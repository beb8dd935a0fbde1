// Keeps the A and AAAA records of some names pointed at the healthy servers.
// Adapt the description and the four functions to your provider's API. picored adds the token to each request.

import { dns, retry } from "picored";

export const description = {
  name: "notify",
  version: "1.0.0",
  summary: "Keeps the address records of some names",
  wants: [
    { kind: "http", value: "GET {api}/zones/{zone}/records", reason: "Lists the records" },
    { kind: "http", value: "POST {api}/zones/{zone}/records", reason: "Adds an address" },
    { kind: "http", value: "PATCH {api}/zones/{zone}/records", reason: "Changes an address" },
    { kind: "http", value: "DELETE {api}/zones/{zone}/records", reason: "Removes an address" },
    { kind: "secret", value: "bearer", reason: "The API's token" },
    { kind: "config", value: "api", reason: "The API's URL" },
    { kind: "config", value: "zone", reason: "The zone, such as example.org" },
    { kind: "config", value: "record", reason: "The names in the zone, such as www or @" },
    { kind: "config", value: "ttl", reason: "Optional: the TTL of new records, 60 by default" },
    { kind: "config", value: "app", reason: "Optional: the application, if the handler sees several" },
  ],
  attributes: { writes: "dns", "default-timeout": "30s" },
};

// The SDK decides what to change, and calls these functions. Each must throw if the API refuses, even with status 200.
// `dns.api` sends and returns JSON, and throws for an error status.
export default dns.handler({
  // The lowest TTL that the provider accepts.
  minTtl: 1,
  // The seconds that the provider may need until all its name servers serve a change.
  lag: 60,

  // Returns all A and AAAA records of a name, each with the name that the API gives it. If the API has pages, read them all.
  // `name` is a name in the zone, such as www or @. If the API has full names, use `dns.fullName(name)`.
  async listRecords(name) {
    /** @type {any[]} */
    const records = (await dns.api("GET", `/zones/${dns.zone()}/records`)).records;
    return records
      .filter((it) => it.name === name && ["A", "AAAA"].includes(it.type))
      .map((it) => ({ id: it.id, name: it.name, address: it.content, ttl: it.ttl }));
  },

  // Adds a record of the type A or AAAA, and keeps the name's other records.
  async addRecord(name, type, address, ttl) {
    await dns.api("POST", `/zones/${dns.zone()}/records`, { name, type, content: address, ttl });
  },

  // Removes a record from the latest `listRecords`. Nothing was written since.
  async removeRecord(record) {
    await dns.api("DELETE", `/zones/${dns.zone()}/records/${record.id}`);
  },

  // Changes the address of a listed record. Delete this function if the API cannot do that, or if its ids are not stable.
  async editRecord(record, address) {
    const answer = await dns.api("PATCH", `/zones/${dns.zone()}/records/${record.id}`, { content: address });
    if (answer && !answer.id) throw retry(`the answer is not a record: ${JSON.stringify(answer)}`);
  },
});
