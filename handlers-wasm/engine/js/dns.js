// The SDK's `dns`: reads the settings of a DNS script, and updates its names one after the other.
//
// The script supplies only its provider's requests, so a fix here reaches every script with an upgrade of picored.
// starters/python-script/dns/picored_dns.py has the same logic, and both must pass tests/fixtures/dns_template.toml.

import { app, dnsRecord, ensureOk, invalid, number, optional, outcome, permanent, required, retry, retryAfter } from "picored";
import { require } from "picored:engine/native";
import { Update } from "./dns-update.js";

/** @import { DnsEntry, DnsProvider, Event } from "picored" */

const DEFAULT_TTL = 60;
const MAX_TTL = 86400;
const DEFAULT_LAG = 60;

const REQUIRED_FUNCTIONS = ["listRecords", "addRecord", "removeRecord"];
const NUMBERS = ["minTtl", "lag"];
const FIELDS = [...REQUIRED_FUNCTIONS, "editRecord", ...NUMBERS];

/** @param {DnsProvider<DnsEntry>} provider */
export function handler(provider) {
  const problem = problemOf(provider ?? {});
  if (problem) throw require("picored:engine/errors.js").misuse(`dns.handler ${problem}`);
  return (/** @type {Event} */ event) => publish(provider, event);
}

/**
 * Without this check, a misspelt `removeRecord` would show only in a failover, and a misspelt `editRecord` in a split.
 * @param {Record<string, any>} provider
 */
function problemOf(provider) {
  const unknown = Object.keys(provider).find((key) => !FIELDS.includes(key));
  if (unknown) return `has the unknown field \`${unknown}\`; it can have ${FIELDS.join(", ")}`;

  const functions = provider.editRecord === undefined ? REQUIRED_FUNCTIONS : [...REQUIRED_FUNCTIONS, "editRecord"];
  const missing = functions.find((key) => typeof provider[key] !== "function");
  if (missing) return `needs a function as \`${missing}\``;

  const wrong = NUMBERS.find((key) => !Number.isInteger(provider[key] ?? 0) || provider[key] < 0);
  if (wrong) return `needs a whole number of seconds as \`${wrong}\``;
  return undefined;
}

/** @type {(method: string, path: string, body?: unknown) => Promise<any>} */
export async function api(method, path, body) {
  const url = required("api").replace(/\/+$/, "") + path;
  const headers = new Headers({ accept: "application/json" });
  if (body !== undefined) headers.set("content-type", "application/json");

  const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
  const text = await ensureOk(response).text();
  return text.trim() ? JSON.parse(text) : undefined;
}

export function zone() {
  return optional("ascii:zone") ?? required("zone");
}

/** @param {string} name */
export function fullName(name) {
  const apex = zone().toLowerCase().replace(/\.$/, "");
  return name === "@" ? apex : `${name}.${apex}`;
}

/** The configured names in the zone. The setting can also have full names, and a list arrives with spaces. */
function recordNames() {
  const setting = optional("ascii:record") ?? required("record");
  if (/[,;]/.test(setting) || !setting.trim()) throw invalid("record", 'write a name, or a list such as ["@", "www"]');

  const apex = fullName("@");
  /** @type {Set<string>} */
  const names = new Set();
  for (const word of setting.trim().split(/\s+/)) {
    const name = word.toLowerCase().replace(/\.$/, "");
    if (name === apex) names.add("@");
    else if (name.endsWith(`.${apex}`)) names.add(name.slice(0, -apex.length - 1));
    else names.add(name);
  }
  return names;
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

  const parts = [...errors].map(([name, error]) => `${name}: ${retry(error).val}`);
  if (correct.length > 0) parts.push(`up to date: ${correct.join(", ")}`);
  const reason = parts.join("; ");

  const delay = thrown.find((it) => it?.tag === "retry-after");
  if (delay) return retryAfter(delay.val.milliseconds, reason);
  return thrown.every((it) => it?.tag === "permanent") ? permanent(reason) : retry(reason);
}

/**
 * @param {DnsProvider<DnsEntry>} provider
 * @param {Event} event
 */
async function publish(provider, event) {
  // A run for another application could overlap with one for ours, and undo its change.
  if ((event.app ?? app()) !== app()) return outcome(false, `only ${app()} is published here`, dnsRecord(""));

  const names = recordNames();
  const minTtl = provider.minTtl ?? 1;
  const ttl = number("ttl", Math.max(DEFAULT_TTL, minTtl), minTtl, MAX_TTL);
  const settings = { zone: zone(), ttl, lag: provider.lag ?? DEFAULT_LAG, attempt: event.attempt };

  const outcomes = [];
  const correct = [];
  const errors = new Map();
  for (const name of names) {
    try {
      outcomes.push(await new Update(provider, name, fullName(name), settings).apply());
      correct.push(fullName(name));
    } catch (error) {
      if (names.size === 1) throw error;
      errors.set(fullName(name), error);
      // The provider has asked for a pause.
      if (error?.tag === "retry-after") break;
    }
  }
  if (errors.size > 0) throw mergeErrors(errors, correct);

  const text = outcomes.map((it) => it.text).join("; ");
  return outcome(outcomes.some((it) => it.changed), text, outcomes.flatMap((it) => it.attributes));
}
