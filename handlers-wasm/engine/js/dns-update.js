// Decides which records of one name a DNS script adds, edits and removes, and in which order. dns.js calls it.
//
// It sends no request itself, and never touches an address that the cluster has not claimed.

import { addresses, app, cluster, dnsRecord, outcome, retry } from "picored";

/** @import { DnsEntry as Entry, DnsProvider } from "picored" */

const MAX_EDIT_ATTEMPTS = 3;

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
  const left = String(a.id);
  const right = String(b.id);
  if (left === right) return 0;
  return left.length - right.length || (left < right ? -1 : 1);
}

/**
 * The provider's words in an error: the body of its answer, or else the text that the script has thrown.
 * @param {any} error
 */
function providerText(error) {
  // The host's own errors mean that the provider has not answered.
  if (error?.kind || error?.payload?.kind) return "";
  return String(error?.quote ?? error?.val?.reason ?? error?.val ?? error?.message ?? error);
}

/**
 * The update of one name.
 *
 * Two servers that have lost touch would each remove the other's address, and leave the name empty. So the anchor, which
 * is our record with the smallest id of its type, is never removed. If its address is dead, it gets a healthy one.
 */
export class Update {
  wanted = addresses();
  claimed = cluster.endpoints(app()).attributes.flatMap(([key, value]) => (key === "claimed" ? [value] : []));
  /** @type {Entry[]} the latest listing without foreign records, sorted by id */
  records = [];
  /** @type {string[]} */
  foreign = [];
  /** @type {string[]} */
  changes = [];

  /**
   * @param {DnsProvider<Entry>} provider
   * @param {string} name
   * @param {string} fullName
   * @param {{ zone: string, ttl: number, lag: number, attempt: number }} settings
   */
  constructor(provider, name, fullName, settings) {
    this.provider = provider;
    this.name = name;
    this.fullName = fullName;
    this.settings = settings;
    this.longestTtl = settings.ttl;
    /** The types that have an anchor. The others are only added and removed. */
    this.anchoredTypes = new Set(provider.editRecord ? this.wanted.map(typeOf) : []);
  }

  async apply() {
    await this.read();
    if (this.records.some((it) => it.id === undefined)) this.anchoredTypes.clear();

    const edited = [await this.repairAnchor("A"), await this.repairAnchor("AAAA")];
    await this.addMissing(this.wanted.filter((address) => !edited.includes(address)));
    for (const address of this.surplus().map(addressOf)) await this.remove(address);

    const report = dnsRecord(this.fullName, this.foreign, { ttl: this.longestTtl, lag: this.settings.lag });
    return outcome(this.changes.length > 0, `${this.fullName}: ${this.changes.join(", ") || "up to date"}`, report);
  }

  /** Follows each change, because a write can alter the other records' ids or sets. */
  async read() {
    const all = await this.provider.listRecords(this.name);
    if (!Array.isArray(all)) throw new TypeError("listRecords must return an array of records");

    // Another name, such as that of a mail server, may have the same addresses.
    const listed = all.filter((it) => [this.name, this.fullName].includes(nameOf(it)));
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
    let error = await this.tryEdit(anchor, address);
    if (error && this.isDuplicateError(error)) {
      const staying = this.find(address);
      if (!staying) throw retry(error);

      await this.removeRecord(staying);
      error = await this.tryEdit(anchor, address);
      if (error) await this.add(address);
    }
    if (error?.tag === "retry-after") throw error;

    await this.read();
    if (!error) {
      this.changes.push(`replaced ${addressOf(anchor)} with ${address}`);
      return address;
    }

    // If another server's write has made the edit fail, that server may remove all records but the anchor.
    if (this.isDuplicateError(error) || !this.find(addressOf(anchor))) throw retry(error);
    // One 503 during a split must not cost the anchor, but an edit that never works must not block the failover.
    if (error.tag !== "permanent" && this.settings.attempt < MAX_EDIT_ATTEMPTS) throw retry(error);

    console.warn(`cannot edit ${this.fullName}, so its addresses are added and removed: ${retry(error).val}`);
    this.anchoredTypes.delete(type);
    return undefined;
  }

  /**
   * Returns the error of a failed edit, because a failover must also work with a token that may not edit.
   * @type {(record: Entry, address: string) => Promise<any>}
   */
  async tryEdit(record, address) {
    try {
      await this.provider.editRecord?.(record, address);
      return undefined;
    } catch (error) {
      return error;
    }
  }

  /**
   * Whether the API has refused a second record with the same address.
   * @param {unknown} error
   */
  isDuplicateError(error) {
    // The provider can quote the name, which may contain any word.
    const text = providerText(error).replaceAll(this.fullName, "").replaceAll(this.settings.zone, "");
    return /duplicate|identical|already exists/i.test(text);
  }

  /** @param {Entry} record */
  async removeRecord(record) {
    try {
      await this.provider.removeRecord(record);
    } catch (error) {
      // Another server may have removed the record since our listing.
      throw error?.status === 404 ? retry(error) : error;
    }
  }

  /** @param {string} address */
  async add(address) {
    try {
      await this.provider.addRecord(this.name, typeOf(address), address, this.settings.ttl);
    } catch (error) {
      // Another server may have added the address since our listing.
      throw this.isDuplicateError(error) ? retry(error) : error;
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

    await this.removeRecord(record);
    this.changes.push(this.wanted.includes(address) ? `removed a duplicate of ${address}` : `removed ${address}`);

    // Another server may have removed our addresses at the same moment.
    await this.read();
    await this.addMissing(this.wanted);
  }
}
