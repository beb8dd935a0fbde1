// The handler `dns-powerdns` in JavaScript: keeps the A and AAAA records of one name in PowerDNS equal to the healthy
// addresses. It has the same config, requests and messages as `builtin:dns-powerdns`.
//
// Every run reads the records and writes all differences in one request, whatever the event was. Disabled records are
// written back unchanged, because PowerDNS replaces all records of a type at once. The host adds the API key.

import { app, dnsRecord, encoded, invalid, number, optional } from "picored";
import { outcome, permanent, required, retry, send, warn } from "picored";
import { FAMILIES, foreignIn, list, parse, plan, show, value, wanted } from "./record.js";

/**
 * @import { Description, Event } from "picored"
 * @import { Wanted } from "./record.js"
 * @typedef {{ content: string, disabled: boolean }} Entry
 * @typedef {Record<string, { values: string[], ttl: number, disabled: Entry[] }>} Found
 */

const ZONE_URL = "{api}/api/v1/servers/{server}/zones/{zone}";
const WANTS = [
  ["event", "member-*", "Updates the record when a server joins, fails or leaves"],
  ["event", "app-*", "Updates the record when an application goes up or down"],
  ["event", "reconcile", "Repairs a record that somebody else changed"],
  ["cluster", "endpoints", "The addresses to publish"],
  ["http", `GET ${ZONE_URL}`, "Reads the records"],
  ["http", `PATCH ${ZONE_URL}`, "Replaces those that differ"],
  ["secret", "header", "PowerDNS's API key, as X-API-Key"],
  ["config", "api", "PowerDNS's address, such as http://127.0.0.1:8081"],
  ["config", "zone", "The zone, such as example.org."],
  ["config", "record", "The full name in it, such as www.example.org."],
  ["config", "ttl", "Optional: seconds that resolvers may keep the record, 1 to 86400; default 60"],
  ["config", "server", "Optional: PowerDNS's name for its server; default localhost"],
  ["config", "app", "Needed if the handler sees several applications: the one to publish"],
];

/** @returns {Description} */
export function describe() {
  return {
    name: "dns-powerdns-js",
    version: "0.1.0",
    summary: "Keeps a name's A and AAAA records in PowerDNS equal to the addresses that are up",
    wants: WANTS.map(([kind, value, reason]) => ({ kind, value, reason })),
  };
}

/** @param {Event} event */
export function handle(event) {
  const published = app("app");
  // Only runs for the same application are serialised, so this run could undo a newer write.
  if ((event.app ?? published) !== published) {
    return outcome(false, `this handler only publishes \`${published}\``, dnsRecord("", []));
  }

  const [zone, record] = [canonical(required("zone")), canonical(required("record"))];
  if (/[\x80-\uffff]/.test(record)) throw invalid("record", `\`${record}\` is not ASCII: write it in Punycode (xn--...)`);
  if (zone === "." || !`.${record}`.endsWith(`.${zone}`)) {
    throw invalid("record", `\`${record}\` does not lie in zone \`${zone}\`: write the full name`);
  }
  const ttl = number("ttl", 60, 1, 86400);
  const url = zoneUrl(zone);
  const target = wanted(published);

  let found = read(zone, record, send("GET", `${url}?rrset_name=${encoded(record)}`));
  let update = compare(record, found, target, ttl);
  if (update.rrsets.length > 0) {
    found = whole(zone, record, url) ?? found;
    update = compare(record, found, target, ttl);
  }
  const changed = update.rrsets.length > 0;
  if (changed) send("PATCH", url, { json: { rrsets: update.rrsets } });
  checkDisabled(found, target);
  const foreign = FAMILIES.flatMap((family) => foreignIn(target, family, found[family.type].values));
  return outcome(changed, update.text, dnsRecord(record, foreign.map(show)));
}

/**
 * A domain name in lower case, with the final dot.
 * @type {(name: string) => string}
 */
const canonical = (name) => `${name.trim().replace(/\.+$/, "").replace(/[A-Z]/g, (letter) => letter.toLowerCase())}.`;

/** @param {string} zone */
function zoneUrl(zone) {
  const api = required("api");
  if (!/^https?:\/\//.test(api)) throw invalid("api", `\`${api}\` does not begin with http:// or https://`);
  const server = optional("server") ?? "localhost";
  return `${api.replace(/\/+$/, "")}/api/v1/servers/${encoded(server)}/zones/${encoded(zone)}`;
}

/**
 * Reads the zone without a filter. PowerDNS before 5.0 omits disabled records from a filtered answer, and a write
 * without them would delete them. Returns undefined if the zone is too large, so that a dead address is still removed.
 * @param {string} zone
 * @param {string} record
 * @param {string} url
 */
function whole(zone, record, url) {
  let answer;
  try {
    answer = send("GET", url);
  } catch (failure) {
    if (failure.kind !== "too-large") throw failure;
    warn("the zone is too large to look for disabled records of this name: any such records will be deleted");
    return undefined;
  }
  return read(zone, record, answer);
}

/**
 * The current records of the name, by type. Other names and types are ignored.
 * @param {string} zone
 * @param {string} record
 * @param {string} answer
 */
function read(zone, record, answer) {
  /** @param {string} problem */
  const unexpected = (problem) => `the answer is not a PowerDNS zone: ${problem}`;
  let parsed;
  try {
    parsed = JSON.parse(answer);
  } catch (error) {
    // Invalid JSON may come from a proxy while the server starts. JSON of the wrong shape fails permanently.
    throw retry(unexpected(error.message));
  }
  /** @type {<T>(object: any, name: string, fits: (value: any) => value is T) => T} */
  const field = (object, name, fits) => {
    const found = object?.[name];
    if (found === undefined) throw permanent(unexpected(`missing field \`${name}\``));
    if (!fits(found)) throw permanent(unexpected(`field \`${name}\` is ${JSON.stringify(found).slice(0, 80)}`));
    return found;
  };
  /** @param {unknown} value */
  const isText = (value) => typeof value === "string";
  /** @type {(value: any) => value is number} */
  const isTime = (value) => Number.isInteger(value) && value >= 0 && value <= 0xffffffff;
  /** @param {unknown} value */
  const isFlag = (value) => typeof value === "boolean";

  const name = field(parsed, "name", isText);
  const rrsets = field(parsed, "rrsets", Array.isArray).map((rrset) => ({
    name: field(rrset, "name", isText),
    type: field(rrset, "type", isText),
    ttl: field(rrset, "ttl", isTime),
    records: field(rrset, "records", Array.isArray).map((entry) => ({
      content: field(entry, "content", isText),
      disabled: field({ disabled: false, ...entry }, "disabled", isFlag),
    })),
  }));
  if (canonical(name) !== zone) throw permanent(`asked for zone \`${zone}\`, the answer is about \`${name}\``);
  /** @type {Found} */
  const found = {};
  for (const family of FAMILIES) {
    const rrset = rrsets.find((rrset) => rrset.type === family.type && canonical(rrset.name) === record);
    const entries = rrset?.records ?? [];
    const values = entries.filter((entry) => !entry.disabled).map((entry) => value(family, entry.content));
    found[family.type] = { values, ttl: rrset?.ttl ?? 0, disabled: entries.filter((entry) => entry.disabled) };
  }
  return found;
}

/**
 * The record sets to send to PowerDNS, and a line for the event log.
 * @param {string} record
 * @param {Found} found
 * @param {Wanted} wanted
 * @param {number} ttl
 */
function compare(record, found, wanted, ttl) {
  const rrsets = [];
  const words = [];
  for (const family of FAMILIES) {
    const current = found[family.type];
    const off = current.disabled.map((entry) => parse(entry.content));
    const published = wanted.published.filter((address) => address.length === family.digits);
    const withheld = published.filter((address) => off.includes(address));
    if (withheld.length > 0 && withheld.length === published.length) {
      // Writing the remaining addresses would empty the record.
      words.push(`${family.type}: left unchanged, because all healthy addresses are disabled`);
      continue;
    }
    const planned = plan(wanted, family, current, ttl, withheld);
    if (!planned) continue;
    words.push(planned.text);
    if (withheld.length > 0) words.push(`left disabled ${list(withheld)}`);
    if (planned.change === "none") continue;
    const live = planned.values.map((address) => ({ content: show(address), disabled: false }));
    const records = [...live, ...current.disabled];
    const change = records.length === 0 ? { changetype: "DELETE" } : { changetype: "REPLACE", ttl: planned.ttl };
    rrsets.push({ name: record, type: family.type, ...change, records });
  }
  return { rrsets, text: `${record} ${words.join(", ")}` };
}

/**
 * Fails if a dead address had to stay, because all healthy ones are disabled.
 * @param {Found} found
 * @param {Wanted} wanted
 */
function checkDisabled(found, wanted) {
  for (const family of FAMILIES) {
    const { values, disabled } = found[family.type];
    const off = disabled.map((entry) => parse(entry.content));
    const published = wanted.published.filter((address) => address.length === family.digits);
    const dead = values.filter((address) => wanted.claimed.includes(address));
    if (published.length > 0 && dead.length > 0 && published.every((address) => off.includes(address))) {
      const problem = `the ${family.type} record keeps ${list(dead)}, because all healthy addresses are disabled`;
      throw permanent(`${problem}: enable ${list(published)} in PowerDNS`);
    }
  }
}
