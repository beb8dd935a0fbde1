// Keeps the A and AAAA records of some names pointed at the healthy servers.
// Adapt the description and the four functions to your provider's API. picored adds the token to each request.

import { addresses, app, cluster, dnsRecord, ensureOk, number, optional, outcome, required } from "picored";
import { invalid, permanent, retry, retryAfter } from "picored";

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

/** The lowest TTL that the provider accepts. */
const MIN_TTL = 1;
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

/** @param {Entry} record from the latest `listRecords`; nothing was written since */
async function removeRecord(record) {
  await api("DELETE", `/zones/${zone()}/records/${record.id}`);
}

/**
 * Changes the address of a listed record. Delete this function if the API cannot do that, or if its ids are not stable.
 * @type {(record: Entry, address: string) => Promise<void>}
 */
async function editRecord(record, address) {
  const answer = await api("PATCH", `/zones/${zone()}/records/${record.id}`, { content: address });
  if (answer && !answer.id) throw retry(`the answer is not a record: ${JSON.stringify(answer)}`);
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
