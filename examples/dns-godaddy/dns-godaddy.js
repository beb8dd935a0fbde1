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
    { kind: "secret", value: "header:Authorization", reason: "A personal access token, as Bearer TOKEN" },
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
 * @typedef {{ id?: undefined, name: string, type: string, address: string, ttl?: number, others: object[] }} Entry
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

/**
 * No edit is needed. A removal writes the whole set with the healthy addresses in it, so two servers cannot empty it.
 * @type {any}
 */
const editRecord = undefined;

// The rest is the same for every provider.

/**
 * Sends `body` as JSON, and returns the answer's JSON, if it has any. An error status fails the run.
 * @type {(method: string, path: string, body?: unknown) => Promise<any>}
 */
async function api(method, path, body) {
  const url = required("api").replace(/\/+$/, "") + path;
  const headers = new Headers({ accept: "application/json" });
  if (body !== undefined) headers.set("content-type", "application/json");

  const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
  // Another server may have removed the record since our listing.
  if (method === "DELETE" && response.status === 404) throw retry(`DELETE ${path.split("?")[0]}: status 404`);

  const text = await ensureOk(response).text();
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

/** @param {string} address */
function typeOf(address) {
  return address.includes(":") ? "AAAA" : "A";
}

/**
 * The shorter id comes first, and then the text decides.
 * @type {(a: Entry, b: Entry) => number}
 */
function compareIds(a, b) {
  const [left, right] = [String(a.id), String(b.id)];
  if (left === right) return 0;
  return left.length - right.length || (left < right ? -1 : 1);
}

/**
 * Whether the API has refused a second record with the same address.
 * @param {unknown} error
 */
function isDuplicateError(error) {
  // The error can quote the URL, and a zone's name may contain any word.
  return /duplicate|identical|already exists/i.test(String(retry(error).val).replaceAll(zone(), ""));
}

const MAX_EDIT_ATTEMPTS = 3;

/**
 * The update of one name.
 *
 * Two servers that have lost touch would each remove the other's address, and leave the name empty. So the anchor, which
 * is our record with the smallest id of its type, is never removed. If its address is dead, it gets a healthy one.
 */
class Update {
  wanted = addresses();
  claimed = cluster.endpoints(app()).attributes.flatMap(([key, value]) => (key === "claimed" ? [value] : []));
  /** @type {Entry[]} the latest listing without foreign records, sorted by id */
  records = [];
  /** @type {string[]} */
  foreign = [];
  /** @type {string[]} */
  changes = [];
  /** The types that have an anchor. The others are only added and removed. */
  anchoredTypes = new Set(typeof editRecord === "function" ? this.wanted.map(typeOf) : []);

  /**
   * @param {string} name
   * @param {string} fullName
   * @param {number} ttl
   * @param {number} attempt
   */
  constructor(name, fullName, ttl, attempt) {
    this.name = name;
    this.fullName = fullName;
    this.ttl = ttl;
    this.longestTtl = ttl;
    this.attempt = attempt;
  }

  async apply() {
    await this.read();
    if (this.records.some((it) => it.id === undefined)) this.anchoredTypes.clear();

    const edited = [await this.repairAnchor("A"), await this.repairAnchor("AAAA")];
    await this.addMissing(this.wanted.filter((address) => !edited.includes(address)));
    for (const address of this.surplus().map(addressOf)) await this.remove(address);

    const report = dnsRecord(this.fullName, this.foreign, { ttl: this.longestTtl, lag: LAG });
    return outcome(this.changes.length > 0, `${this.fullName}: ${this.changes.join(", ") || "up to date"}`, report);
  }

  /** Follows each change, because a write can alter the other records' ids or sets. */
  async read() {
    // Another name, such as that of a mail server, may have the same addresses.
    const listed = (await listRecords(this.name)).filter((it) => [this.name, this.fullName].includes(nameOf(it)));
    const own = [...this.wanted, ...this.claimed];
    this.records = listed.filter((it) => own.includes(addressOf(it))).sort(compareIds);
    this.foreign = listed.map(addressOf).filter((address) => !own.includes(address));
    // Resolvers may still have a removed record.
    this.longestTtl = Math.max(this.longestTtl, ...listed.map((it) => it.ttl ?? 0));
  }

  /** @param {string} address */
  find(address) {
    return this.records.find((it) => addressOf(it) === address);
  }

  /** @param {"A" | "AAAA"} type */
  anchor(type) {
    if (!this.anchoredTypes.has(type)) return undefined;
    return this.records.find((it) => typeOf(it.address) === type);
  }

  /** The records with dead addresses, and the duplicates that an edit leaves behind. */
  surplus() {
    return this.records.filter((it) => {
      if (!this.wanted.includes(addressOf(it))) return true;
      return this.anchoredTypes.has(typeOf(it.address)) && it.id !== this.find(addressOf(it))?.id;
    });
  }

  /**
   * Gives a dead anchor a healthy address, and returns that address.
   * @param {"A" | "AAAA"} type
   */
  async repairAnchor(type) {
    const anchor = this.anchor(type);
    if (!anchor || this.wanted.includes(addressOf(anchor))) return undefined;

    const healthy = this.wanted.filter((it) => typeOf(it) === type);
    const address = healthy.find((it) => !this.find(it)) ?? healthy[0];
    let error = await tryEdit(anchor, address);
    if (error && isDuplicateError(error)) {
      const staying = this.find(address);
      if (!staying) throw retry(error);

      await removeRecord(staying);
      error = await tryEdit(anchor, address);
      if (error) await this.add(address);
    }
    if (error?.tag === "retry-after") throw error;

    await this.read();
    if (!error) {
      this.changes.push(`replaced ${addressOf(anchor)} with ${address}`);
      return address;
    }

    // If another server's write has made the edit fail, that server may remove all records but the anchor.
    if (isDuplicateError(error) || !this.find(addressOf(anchor))) throw retry(error);
    // One 503 during a split must not cost the anchor, but an edit that never works must not block the failover.
    if (error.tag !== "permanent" && this.attempt < MAX_EDIT_ATTEMPTS) throw retry(error);

    console.warn(`cannot edit ${this.fullName}, so its addresses are added and removed: ${retry(error).val}`);
    this.anchoredTypes.delete(type);
    return undefined;
  }

  /** @param {string} address */
  async add(address) {
    try {
      await addRecord(this.name, typeOf(address), address, this.ttl);
    } catch (error) {
      // Another server may have added the address since our listing.
      throw isDuplicateError(error) ? retry(error) : error;
    }
    this.changes.push(`added ${address}`);
  }

  /** @param {string[]} candidates */
  async addMissing(candidates) {
    for (const address of candidates) {
      if (this.find(address)) continue;
      await this.add(address);
      await this.read();
    }
  }

  /** @param {string} address */
  async remove(address) {
    const record = this.surplus().find((it) => addressOf(it) === address);
    if (!record) return;

    // If the API has dropped or delayed a write, the removal could leave the name empty.
    const unlisted = this.wanted.find((it) => !this.find(it));
    if (unlisted) throw retry(`${address} stays until the API lists ${unlisted}`);
    if (record === this.anchor(typeOf(address))) return;

    await removeRecord(record);
    this.changes.push(this.wanted.includes(address) ? `removed a duplicate of ${address}` : `removed ${address}`);

    // Another server may have removed our addresses at the same moment.
    await this.read();
    await this.addMissing(this.wanted);
  }
}

/**
 * Returns the error of a failed edit, because a failover must also work with a token that may not edit.
 * @type {(record: Entry, address: string) => Promise<any>}
 */
async function tryEdit(record, address) {
  try {
    await editRecord(record, address);
    return undefined;
  } catch (error) {
    return error;
  }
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
      outcomes.push(await new Update(name, fullName, ttl, event.attempt).apply());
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
