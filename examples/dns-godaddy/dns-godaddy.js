// Keeps the A and AAAA records of some names at GoDaddy pointed at the healthy servers.
// It has never run against the live service, so try it on a name without visitors first.

import { addresses, app, cluster, dnsRecord, ensureOk, number, optional, outcome, required } from "picored";
import { invalid, permanent, retry, retryAfter } from "picored";

export const description = {
  name: "dns-godaddy",
  version: "1.0.0",
  summary: "Keeps address records at GoDaddy",
  wants: [
    { kind: "http", value: "GET {api}/v1/domains/{zone}/records", reason: "Lists the records" },
    { kind: "http", value: "PATCH {api}/v1/domains/{zone}/records", reason: "Adds an address" },
    { kind: "http", value: "PUT {api}/v1/domains/{zone}/records/A", reason: "Removes an IPv4 address" },
    { kind: "http", value: "DELETE {api}/v1/domains/{zone}/records/A", reason: "Removes the last IPv4 address" },
    { kind: "http", value: "PUT {api}/v1/domains/{zone}/records/AAAA", reason: "Removes an IPv6 address" },
    { kind: "http", value: "DELETE {api}/v1/domains/{zone}/records/AAAA", reason: "Removes the last IPv6 address" },
    { kind: "secret", value: "header:Authorization", reason: "The API key, as sso-key KEY:SECRET" },
    { kind: "config", value: "api", reason: "The API's URL: https://api.godaddy.com" },
    { kind: "config", value: "zone", reason: "The zone, such as example.org" },
    { kind: "config", value: "record", reason: "The names in the zone, such as www or @" },
    { kind: "config", value: "ttl", reason: "Optional: the TTL of new records, 600 by default" },
    { kind: "config", value: "app", reason: "Optional: the application, if the handler sees several" },
  ],
  attributes: { writes: "dns", "default-timeout": "60s" },
};

/** The lowest TTL that the provider accepts. */
const MIN_TTL = 600;
/** The seconds that the provider may need until all its name servers serve a change. This is an estimate. */
const LAG = 300;

/**
 * A record has no id. `others` has the rest of its set, which is all records of one name and type.
 * @typedef {{ name: string, type: string, address: string, ttl?: number, others: object[] }} Entry
 */

/** @type {(type: string, name: string) => string} */
function setPath(type, name) {
  // Without a name, a PUT would replace the records of all names.
  return `/v1/domains/${zone()}/records/${type}/${name || "@"}`;
}

/** @type {(name: string) => Promise<Entry[]>} */
async function listRecords(name) {
  const records = [];
  for (const type of ["A", "AAAA"]) {
    /** @type {any[]} */
    const set = await api("GET", setPath(type, name));
    for (const record of set) {
      const others = set.filter((it) => it !== record).map(({ data, ttl }) => ({ data, ttl }));
      records.push({ name: record.name, type, address: record.data, ttl: record.ttl, others });
    }
  }
  return records;
}

/** @type {(name: string, type: "A" | "AAAA", address: string, ttl: number) => Promise<void>} */
async function addRecord(name, type, address, ttl) {
  await api("PATCH", `/v1/domains/${zone()}/records`, [{ name, type, data: address, ttl }]);
}

/** @param {Entry} record */
async function removeRecord({ name, type, others }) {
  if (others.length > 0) await api("PUT", setPath(type, name), others);
  else await api("DELETE", setPath(type, name));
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

/** Maps each name in the zone to its full name. The setting can have either, and a list arrives with spaces. */
function recordNames() {
  const setting = optional("ascii:record") ?? required("record");
  if (/[,;]/.test(setting) || !setting.trim()) throw invalid("record", 'write a name, or a list such as ["@", "www"]');

  const apex = zone().toLowerCase().replace(/\.$/, "");
  /** @type {Map<string, string>} */
  const names = new Map();
  for (const word of setting.trim().split(/\s+/)) {
    const name = word.toLowerCase().replace(/\.$/, "");
    if (name === "@" || name === apex) names.set("@", apex);
    else if (name.endsWith(`.${apex}`)) names.set(name.slice(0, -apex.length - 1), name);
    else names.set(name, `${name}.${apex}`);
  }
  return names;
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

/**
 * Lists one name. Another name, such as that of a mail server, may have the same addresses.
 * @type {(name: string, fullName: string) => Promise<Entry[]>}
 */
async function ownRecords(name, fullName) {
  return (await listRecords(name)).filter((record) => [name, fullName].includes(nameOf(record)));
}

/**
 * Updates one name. It is listed again between two writes, because a write can change the other records' ids or sets.
 * @type {(name: string, fullName: string, ttl: number) => Promise<import("picored").Outcome>}
 */
async function updateName(name, fullName, ttl) {
  const wanted = addresses();
  const claimed = cluster.endpoints(app()).attributes.flatMap(([key, value]) => (key === "claimed" ? [value] : []));

  const before = await ownRecords(name, fullName);
  const missing = wanted.filter((address) => !before.map(addressOf).includes(address));
  const stale = before.map(addressOf).filter((address) => claimed.includes(address) && !wanted.includes(address));

  let records = before;
  const changes = [];
  for (const address of missing) {
    if (changes.length > 0) records = await ownRecords(name, fullName);
    if (records.map(addressOf).includes(address)) continue;

    await addRecord(name, address.includes(":") ? "AAAA" : "A", address, ttl);
    changes.push(`added ${address}`);
  }

  for (const address of stale) {
    if (changes.length > 0) records = await ownRecords(name, fullName);
    const record = records.find((it) => addressOf(it) === address);
    if (!record) continue;

    // If the API has dropped or delayed an addition, the removal could leave the name empty.
    const unlisted = wanted.find((it) => !records.map(addressOf).includes(it));
    if (unlisted) throw retry(`${address} stays until the API lists ${unlisted}`);

    await removeRecord(record);
    changes.push(`removed ${address}`);
  }

  const foreign = records.map(addressOf).filter((address) => !wanted.includes(address) && !claimed.includes(address));
  // Resolvers may still have a removed record.
  const longestTtl = Math.max(ttl, ...[...before, ...records].map((record) => record.ttl ?? ttl));
  const report = dnsRecord(fullName, foreign, { ttl: longestTtl, lag: LAG });
  return outcome(changes.length > 0, `${fullName}: ${changes.join(", ") || "up to date"}`, report);
}

/**
 * One failure for the errors of several names. picored reads from its end which names are correct.
 * @type {(errors: Map<string, any>, correct: string[]) => unknown}
 */
function mergeErrors(errors, correct) {
  const thrown = [...errors.values()];
  // picored recognizes a crash or a denied request only by the original error.
  const crash = thrown.find((it) => it instanceof ReferenceError || it instanceof TypeError || it instanceof RangeError);
  if (crash) return crash;

  const parts = [...errors].map(([fullName, error]) => `${fullName}: ${retry(error).val}`);
  if (correct.length > 0) parts.push(`up to date: ${correct.join(", ")}`);
  const reason = parts.join("; ");

  const delay = thrown.find((it) => it?.tag === "retry-after");
  if (delay) return retryAfter(delay.val.milliseconds, reason);
  return thrown.every((it) => it?.tag === "permanent") ? permanent(reason) : retry(reason);
}

/** @param {import("picored").Event} event */
export default async function (event) {
  // A run for another application could overlap with one for ours, and undo its change.
  if ((event.app ?? app()) !== app()) return outcome(false, `only ${app()} is published here`, dnsRecord(""));

  const names = recordNames();
  const ttl = number("ttl", Math.max(60, MIN_TTL), MIN_TTL, 86400);

  const outcomes = [];
  const correct = [];
  const errors = new Map();
  for (const [name, fullName] of names) {
    try {
      outcomes.push(await updateName(name, fullName, ttl));
      correct.push(fullName);
    } catch (error) {
      if (names.size === 1) throw error;
      errors.set(fullName, error);
      // The provider has asked for a pause.
      if (error?.tag === "retry-after") break;
    }
  }
  if (errors.size > 0) throw mergeErrors(errors, correct);

  const text = outcomes.map((it) => it.text).join("; ");
  return outcome(outcomes.some((it) => it.changed), text, outcomes.flatMap((it) => it.attributes));
}
