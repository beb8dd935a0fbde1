// Keeps the A and AAAA records of one name pointed at the healthy servers.
// Adapt the description and the three functions to your provider's API. picored adds the token to each request.

import { addresses, app, cluster, dnsRecord, ensureOk, number, optional, outcome, required } from "picored";

export const description = {
  name: "notify",
  version: "1.0.0",
  summary: "Keeps the address records of one name",
  wants: [
    { kind: "http", value: "GET {api}/zones/{zone}/records", reason: "Lists the records" },
    { kind: "http", value: "POST {api}/zones/{zone}/records", reason: "Adds an address" },
    { kind: "http", value: "DELETE {api}/zones/{zone}/records", reason: "Removes an address" },
    { kind: "secret", value: "bearer", reason: "The API's token" },
    { kind: "config", value: "api", reason: "The API's URL" },
    { kind: "config", value: "zone", reason: "The zone, such as example.org" },
    { kind: "config", value: "record", reason: "The name in the zone, such as www or @" },
    { kind: "config", value: "ttl", reason: "Optional: the TTL of new records, 60 by default" },
    { kind: "config", value: "app", reason: "Optional: the application, if the handler sees several" },
  ],
  attributes: { writes: "dns", "default-timeout": "30s" },
};

/** The seconds that the provider may need until all its name servers serve a change. */
const LAG = 60;

/** @typedef {{ id: string, name: string, address: string, ttl?: number }} Entry */

/**
 * All A and AAAA records of `name`, each with the name that the API gives it. If the API has pages, read them all.
 * @param {string} name the name in the zone, such as `www` or `@`
 * @returns {Promise<Entry[]>}
 */
async function listRecords(name) {
  /** @type {any[]} */
  const records = (await api("GET", `/zones/${zone()}/records`)).records;
  return records
    .filter((it) => it.name === name && ["A", "AAAA"].includes(it.type))
    .map((it) => ({ id: it.id, name: it.name, address: it.content, ttl: it.ttl }));
}

/** @type {(name: string, type: "A" | "AAAA", address: string, ttl: number) => Promise<void>} */
async function addRecord(name, type, address, ttl) {
  await api("POST", `/zones/${zone()}/records`, { name, type, content: address, ttl });
}

/** @param {Entry} record one of those that `listRecords` has returned */
async function removeRecord(record) {
  await api("DELETE", `/zones/${zone()}/records/${record.id}`);
}

// The rest is the same for every provider.

/**
 * Sends `body` as JSON, and returns the answer's JSON, if it has any. An error status fails the run.
 * @type {(method: string, path: string, body?: unknown) => Promise<any>}
 */
async function api(method, path, body) {
  const url = required("api").replace(/\/+$/, "") + path;
  const headers = new Headers({ accept: "application/json" });
  if (body !== undefined) headers.set("content-type", "application/json");

  const text = await ensureOk(await fetch(url, { method, headers, body: JSON.stringify(body) })).text();
  return text.trim() ? JSON.parse(text) : undefined;
}

function zone() {
  return optional("ascii:zone") ?? required("zone");
}

/** The record's name in the zone, and its full name. The setting can be either. */
function recordNames() {
  const record = required("record") === "@" ? zone() : (optional("ascii:record") ?? required("record"));
  const [name, apex] = [record, zone()].map((text) => text.toLowerCase().replace(/\.$/, ""));
  if (name === apex) return ["@", apex];
  return name.endsWith(`.${apex}`) ? [name.slice(0, -apex.length - 1), name] : [name, `${name}.${apex}`];
}

/** @param {Entry} record */
function nameOf({ name }) {
  if (typeof name !== "string") throw new TypeError("listRecords has returned a record without a name");
  return name.toLowerCase().replace(/\.$/, "") || "@";
}

/**
 * The address of a record as picored spells it.
 * @param {Entry} record
 */
function addressOf({ address }) {
  if (/^\d+(\.\d+){3}$/.test(address)) return address;
  if (URL.canParse(`http://[${address}]`)) return new URL(`http://[${address}]`).hostname.slice(1, -1);
  throw new TypeError(`listRecords has returned a record whose address is ${address}`);
}

/** @param {import("picored").Event} event */
export default async function (event) {
  // A run for another application could overlap with one for ours, and undo its change.
  if ((event.app ?? app()) !== app()) return outcome(false, `only ${app()} is published here`, dnsRecord(""));

  const [name, fullName] = recordNames();
  const ttl = number("ttl", 60, 1, 86400);
  const wanted = addresses();
  const claimed = cluster.endpoints(app()).attributes.flatMap(([key, value]) => (key === "claimed" ? [value] : []));

  // Another name, such as that of a mail server, may have the same address.
  const records = (await listRecords(name)).filter((record) => [name, fullName].includes(nameOf(record)));
  const missing = wanted.filter((address) => !records.some((record) => addressOf(record) === address));
  const unwanted = records.filter((record) => !wanted.includes(addressOf(record)));
  const stale = unwanted.filter((record) => claimed.includes(addressOf(record)));
  const foreign = unwanted.map(addressOf).filter((address) => !claimed.includes(address));

  // Adding comes first, so that the name is never empty.
  for (const address of missing) await addRecord(name, address.includes(":") ? "AAAA" : "A", address, ttl);
  for (const record of stale) await removeRecord(record);

  const changes = [...missing.map((it) => `added ${it}`), ...stale.map((it) => `removed ${addressOf(it)}`)];
  const longestTtl = Math.max(ttl, ...records.map((record) => record.ttl ?? ttl));
  const report = dnsRecord(fullName, foreign, { ttl: longestTtl, lag: LAG });
  return outcome(changes.length > 0, `${fullName}: ${changes.join(", ") || "up to date"}`, report);
}
