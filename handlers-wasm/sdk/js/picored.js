// The module `picored`: outcomes, failures, config, the cluster, storage, files and actions, DNS, and JSON over HTTP.
//
// It is part of the script engine; types/picored.d.ts is generated from it. It never retries, because the host does.

import { decodeUtf8, encodeUtf8, require } from "picored:engine/native";
import clusterInterface from "picored:handler/cluster";
import http from "picored:handler/http";
import local from "picored:handler/local";
import values from "picored:handler/values";
import store from "wasi:config/store";
import keyvalue from "wasi:keyvalue/store";
import logging from "wasi:logging/logging";

/** @typedef {[string, string][]} Pairs */
/**
 * What a handler is called with. `message` describes the event for people; escape it, because it quotes other systems.
 * @typedef {import("picored:handler/guest").Event & { message: string }} Event
 */
/** @typedef {import("picored:handler/guest").Outcome} Outcome */
/** @typedef {import("picored:handler/guest").Failure} Failure */
/** @typedef {import("picored:handler/cluster").Member} Member */
/** @typedef {import("picored:handler/cluster").Endpoint} Endpoint */
/**
 * An application on one member. `health` is `healthy`, `failing`, `unreachable`, `maintenance`, `stopped` or `unknown`;
 * expect other values too. `since` is when this node first saw that health. `reason` is the error of the failed check,
 * if this node knows it; escape it, because it quotes the application.
 * @typedef {import("picored:handler/cluster").Instance & { since: Date, reason: string | undefined,
 *   tags: Record<string, string | undefined> }} Instance
 */
/**
 * A permission that a handler requests. wit/handler.wit has the formats of `value`.
 * @typedef {{ kind: string, value: string, reason?: string }} Want
 */
/**
 * What a handler exports as `description`.
 * @typedef {{ name?: string, version?: string, summary?: string, wants?: Want[],
 *   attributes?: Pairs | Record<string, string> }} Description
 */
/**
 * A `Response`. If a library brings Node's types, `fetch` returns theirs, which differs from the engine's in details.
 * @typedef {Pick<Response, "ok" | "status" | "redirected" | "bodyUsed" | "text">} AnyResponse
 */
/**
 * What a handler can return: nothing, the outcome's text, a response whose status decides, an array of these, or an
 * outcome.
 * @typedef {void | string | AnyResponse | (void | string | AnyResponse)[] | { changed?: boolean, text?: string,
 *   attributes?: Pairs | Record<string, string> }} Result
 */
/**
 * A handler's default export.
 * @typedef {(event: Event) => Result | Promise<Result>} Handler
 */
/**
 * An A or AAAA record. `name` is the API's name for it, either in the zone or in full. It may have more fields.
 * @typedef {{ id?: string | number, name: string, address: string, ttl?: number }} DnsEntry
 */
/**
 * A DNS provider's API. A name is one in the zone, such as `www` or `@`. Each function must throw if the API refuses.
 * @template {DnsEntry} Entry
 * @typedef {object} DnsProvider
 * @property {number} [minTtl] The lowest TTL that the provider accepts, 1 by default.
 * @property {number} [lag] The seconds until all its name servers serve a change, 60 by default.
 * @property {(name: string) => Promise<Entry[]> | Entry[]} listRecords Returns all A and AAAA records of a name.
 * @property {(name: string, type: "A" | "AAAA", address: string, ttl: number) => unknown} addRecord Adds one address.
 * @property {(record: Entry) => unknown} removeRecord Removes a record of the latest listing.
 * @property {(record: Entry, address: string) => unknown} [editRecord] Changes a record's address, and keeps its id.
 */

/** @type {(reason: unknown) => string} */
const toReason = (reason) => (typeof reason === "string" ? reason : require("picored:engine/errors.js").toReason(reason));

/**
 * A failure to throw: the host retries after its backoff. A reason is a string, or an error that was caught.
 * @type {(reason: unknown) => Failure}
 */
export const retry = (reason) => ({ tag: "retry", val: toReason(reason) });

/**
 * A failure to throw: the host retries no sooner than after this delay.
 * @type {(milliseconds: number, reason: unknown) => Failure}
 */
export const retryAfter = (milliseconds, reason) => ({
  tag: "retry-after",
  val: { milliseconds, reason: toReason(reason) },
});

/**
 * A failure to throw: the host does not retry.
 * @type {(reason: unknown) => Failure}
 */
export const permanent = (reason) => ({ tag: "permanent", val: toReason(reason) });

/**
 * A failure with more fields, for a script that catches it. Like an error, it has a `message`, and reads as that in a text.
 * @param {Failure} failure
 * @param {object} details
 * @returns {Failure}
 */
function catchable(failure, details) {
  const message = typeof failure.val === "string" ? failure.val : failure.val.reason;
  const prototype = { message, toString: () => message };
  return Object.assign(Object.create(prototype), failure, details);
}

/**
 * A permanent failure about the value of a config key.
 * @type {(key: string, problem: string) => Failure}
 */
export const invalid = (key, problem) => permanent(`config key \`${key}\`: ${problem}`);

/**
 * The result of a successful run: whether it changed anything, and a line for the event log.
 * @type {(changed: boolean, text: string, attributes?: Pairs) => Outcome}
 */
export const outcome = (changed, text, attributes = []) => ({ changed, text, attributes });

/**
 * The attributes of an outcome whose run wrote or read the DNS record `name`, and left the addresses `foreign` in it.
 * @param {string} name
 * @param {string[]} foreign
 * @param {{ ttl?: number, lag?: number, missing?: string[] }} details `ttl` is the larger of the TTL that was read and the
 *   one written. `lag` is added to it: the seconds that the provider may need to serve a change. `missing` has the published
 *   addresses that the zone's operator has disabled.
 * @returns {Pairs}
 */
export function dnsRecord(name, foreign = [], { ttl, lag = 0, missing = [] } = {}) {
  /** @type {Pairs} */
  const pairs = [["dns-record", name.replace(/\.+$/, "")]];
  // Config values and many APIs have numbers as strings.
  if (ttl !== undefined) pairs.push(["dns-ttl", String(Math.ceil(Number(ttl) + Number(lag)))]);
  for (const address of foreign) pairs.push(["dns-foreign", address]);
  for (const address of missing) pairs.push(["dns-missing", address]);
  return pairs;
}

/**
 * The attribute for a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes.
 * @param {string} text
 * @returns {Pairs}
 */
export function dnsWarning(text) {
  const line = oneLine(text);
  /** @type {(bytes: number) => string} */
  const start = (bytes) => line.slice(0, new TextEncoder().encodeInto(line, new Uint8Array(bytes)).read);
  return [["dns-warning", start(200) === line ? line : `${start(197)}…`]];
}

/** Most handlers are not for DNS, so this module is loaded when it is needed. */
const dnsModule = () => require("picored:engine/dns.js");

/** The parts of a DNS handler that are the same for every provider: see `picored help write-a-dns-handler`. */
export const dns = {
  /**
   * A handler that keeps the names in the config key `record` pointed at the healthy servers.
   * @template {DnsEntry} Entry
   * @param {DnsProvider<Entry>} provider
   * @returns {(event: Event) => Promise<Outcome>}
   */
  handler: (provider) => dnsModule().handler(provider),
  /**
   * Sends `body` as JSON to a path below the config key `api`, and returns the answer's JSON, if it has any. It fails as
   * `ensureOk` does.
   * @type {(method: string, path: string, body?: unknown) => Promise<any>}
   */
  api: (method, path, body) => dnsModule().api(method, path, body),
  /**
   * The config key `zone`, in Punycode.
   * @type {() => string}
   */
  zone: () => dnsModule().zone(),
  /**
   * The full name, without a final dot, for a name in the zone such as `www` or `@`.
   * @type {(name: string) => string}
   */
  fullName: (name) => dnsModule().fullName(name),
};

/**
 * A description and a handler as one object, which a script can export as `guest`.
 * @param {() => Description} describe
 * @param {Handler} handle
 */
export const guest = (describe, handle) => ({ describe, handle });

/**
 * Resolves after a delay, which counts against the handler's timeout.
 * @type {(milliseconds: number) => Promise<void>}
 */
export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * Logs a warning.
 * @type {(text: string) => void}
 */
export const warn = (text) => logging.log("warn", "", text);

/**
 * The handler's `[handler.config]`. Reading a key that is not set gives undefined; `required` fails instead.
 * @type {Readonly<Record<string, string | undefined>>}
 */
export const config = Object.freeze(Object.fromEntries(store.getAll()));

/**
 * A config value, or undefined if it is missing or empty.
 * @param {string} key
 */
export function optional(key) {
  try {
    return store.get(key) || undefined;
  } catch (error) {
    throw retry(`config key \`${key}\` could not be read: ${error.payload?.val}`);
  }
}

/**
 * A config value that must be set.
 * @param {string} key
 */
export function required(key) {
  const text = optional(key);
  if (text === undefined) throw permanent(`config key \`${key}\` is missing: set it in the handler's config`);
  return text;
}

/**
 * An integer from the config, from `least` to `most`. The default is `otherwise`.
 * @param {string} key
 * @param {number} otherwise
 * @param {number} least
 * @param {number} most
 */
export function number(key, otherwise, least, most) {
  const text = optional(key);
  if (text === undefined) return otherwise;
  const found = /^\d+$/.test(text.trim()) ? Number(text) : NaN;
  if (!(found >= least && found <= most)) throw invalid(key, `\`${text}\` is not a number from ${least} to ${most}`);
  return found;
}

/** This node's view of the cluster: `node()`, `members()`, `apps()`, `endpoints(app)`, `instances(app)` and `revision()`. */
export const cluster = clusterInterface;

/**
 * The application to publish: the value of the config key, or else the only application that this handler sees.
 * @param {string} key
 */
export function app(key = "app") {
  const [wanted, seen] = [optional(key), cluster.apps()];
  const list = seen.map((name) => `\`${name}\``).join(", ") || "none";
  if (wanted !== undefined) {
    if (seen.includes(wanted)) return wanted;
    throw invalid(key, `this handler does not see application \`${wanted}\`; it sees ${list}`);
  }
  if (seen.length === 0) throw permanent("this handler sees no application: grant it one");
  if (seen.length > 1) throw invalid(key, `is needed, since this handler sees ${list}`);
  return seen[0];
}

/**
 * The endpoints to publish for an application, by default for `app()`. If there are none, the run is retried.
 * @param {string} name
 * @returns {Endpoint[]}
 */
export function endpoints(name = app()) {
  try {
    return cluster.endpoints(name).endpoints;
  } catch (error) {
    throw typeof error.payload === "string" ? retry(error.payload) : error;
  }
}

/**
 * The IP addresses of `endpoints(name)`, each once.
 * @type {(name?: string) => string[]}
 */
export const addresses = (name) => [...new Set(endpoints(name).map(({ address }) => address))];

/**
 * The health of an application on each member that has it, sorted by member. If no member has it, the run is retried.
 * The default is `app()`, except that the config may also name an application that has never been healthy.
 * @param {string} name
 * @returns {Instance[]}
 */
export function instances(name = optional("app") ?? app()) {
  try {
    return cluster.instances(name).map(toInstance);
  } catch (error) {
    throw typeof error.payload === "string" ? retry(error.payload) : error;
  }
}

/**
 * @param {import("picored:handler/cluster").Instance} record
 * @returns {Instance}
 */
function toInstance(record) {
  const { since, reason } = Object.fromEntries(record.attributes);
  return { ...record, since: new Date(since), reason, tags: Object.fromEntries(tags(record)) };
}

/**
 * The attributes of an event, a member, an endpoint or an instance as an object. A repeated key has its last value.
 * @type {(holder: { attributes: Pairs }) => Record<string, string | undefined>}
 */
export const attributes = (holder) => Object.fromEntries(holder.attributes);

/**
 * The granted tags of a member, an endpoint or an instance.
 * @type {(holder: { attributes: Pairs }) => Map<string, string>}
 */
export const tags = ({ attributes }) =>
  new Map(attributes.filter(([key]) => key.startsWith("tag:")).map(([key, text]) => [key.slice("tag:".length), text]));

/**
 * An endpoint as `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches.
 * @type {(endpoint: { address: string, port: number }) => string}
 */
export const socket = ({ address, port }) => (address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`);

/**
 * A cluster-wide value, or undefined if it is not set or not granted.
 * @type {(key: string) => { text: string, revision: string } | undefined}
 */
export const value = (key) => values.get(key) ?? undefined;

/** @type {import("wasi:keyvalue/store").Bucket | undefined} */
let openBucket;
const bucket = () => (openBucket ??= keyvalue.open("default"));

/** Strings that this handler keeps between runs on this node. A run's writes are committed only if it succeeds. */
export const storage = {
  /** @type {(key: string) => string | undefined} */
  get(key) {
    const bytes = bucket().get(key);
    return bytes ? decode(bytes) : undefined;
  },
  /** @type {(key: string, text: string) => void} */
  set(key, text) {
    if (typeof text !== "string") throw new TypeError("storage keeps only strings: use String or JSON.stringify");
    bucket().set(key, encode(text));
  },
  /** @type {(key: string) => boolean} */
  has: (key) => bucket().exists(key),
  /** @type {(key: string) => void} */
  delete: (key) => bucket().delete(key),
  /** @type {() => string[]} */
  keys: () => bucket().listKeys(null).keys,
};

/**
 * The file to write: the value of the config key, or else the only file that this handler is granted.
 * @type {(key?: string) => string}
 */
export const file = (key = "file") => chosen("files", key, local.files());

/**
 * The action to run: the value of the config key, or else the only action that this handler is granted.
 * @type {(key?: string) => string}
 */
export const action = (key = "action") => chosen("actions", key, local.actions());

/**
 * @param {string} list the key of the handler's section that has the granted names
 * @param {string} key
 * @param {string[]} granted
 */
function chosen(list, key, granted) {
  const wanted = optional(key);
  if (wanted !== undefined) {
    if (granted.includes(wanted)) return wanted;
    throw invalid(key, `\`${wanted}\` is not in this handler's \`${list}\``);
  }
  if (granted.length === 0) throw permanent(`this handler has no ${list}: add ${list} = ["NAME"] to its section`);
  if (granted.length > 1) throw invalid(key, `is needed, since this handler has several ${list}`);
  return granted[0];
}

/**
 * Replaces the text of a file, then runs its check and reload commands. Returns false if it already had this text. An
 * error throws the matching failure, which has the `kind` of the host's error.
 * @type {(name: string, text: string) => boolean}
 */
export const put = (name, text) => locally(`file \`${name}\``, () => local.put(name, text));

/**
 * Runs an action and waits until it ends. It fails as `put` does.
 * @type {(name: string, args?: string[]) => void}
 */
export const run = (name, args = []) => locally(`action \`${name}\``, () => local.run(name, args));

/**
 * Runs an action as `run` does, and returns its standard output without the white space at its end. The action's section
 * must have `share_output = true`. A description requests it with two wants, of the kinds `action` and `output`.
 * @type {(name: string, args?: string[]) => string}
 */
export const output = (name, args = []) => locally(`action \`${name}\``, () => local.output(name, args));

/**
 * @template T
 * @param {string} subject
 * @param {() => T} call
 */
function locally(subject, call) {
  try {
    return call();
  } catch (error) {
    if (error.payload === undefined) throw error;
    const { kind, reason } = error.payload;
    const failure = ["denied", "shape"].includes(kind) ? permanent : retry;
    throw catchable(failure(`${subject}: ${kind}: ${reason}`), { kind });
  }
}

/**
 * Sends a request with `json` as its body, and returns the text of a 2xx response. Anything else throws the matching
 * failure, which has the `kind` of the host's error if there was no response. It blocks, and does not follow redirects.
 * @param {string} method
 * @param {string} url
 * @param {{ headers?: Pairs, json?: unknown }} options
 */
export function send(method, url, { headers = [], json } = {}) {
  headers = [["user-agent", navigator.userAgent], ["accept", "application/json"], ...headers];
  if (json !== undefined) headers.push(["content-type", "application/json"]);
  const body = json === undefined ? new Uint8Array() : encode(JSON.stringify(json));
  // The query is omitted, because it is long and may be confidential.
  const subject = oneLine(`${method} ${url.replace(/[?#].*/s, "")}`);
  let response;
  try {
    response = http.fetch({ method, url, headers, body });
  } catch (error) {
    if (error.payload === undefined) throw error;
    const { kind, reason } = error.payload;
    const failure = ["denied", "invalid"].includes(kind) ? permanent : retry;
    throw catchable(failure(`${subject}: ${kind}: ${oneLine(reason)}`), { kind });
  }
  if (response.status >= 200 && response.status < 300) return decode(response.body);
  throw statusFailure(subject, response);
}

/**
 * Returns a response of `fetch` if its status is 2xx. Otherwise it throws a failure that quotes the body: `retry` for
 * 408, 429 and 5xx, `retryAfter` if the server says when, and `permanent` for the rest. The failure has the `status`, and
 * the start of the body as `quote`.
 * @template {AnyResponse} T
 * @param {T} response
 * @returns {T}
 */
export function ensureOk(response) {
  if (!(response instanceof Response)) throw new TypeError("ensureOk needs a Response; is an `await` missing?");
  if (response.ok) return response;
  const exchange = require("picored:engine/fetch.js").exchangeOf(response);
  throw statusFailure(oneLine(exchange.subject), exchange);
}

/**
 * @param {string} subject
 * @param {import("picored:handler/http").Response} response
 */
function statusFailure(subject, response) {
  const { status } = response;
  /** @param {string} wanted */
  const header = (wanted) => response.headers.find(([name]) => name === wanted)?.[1];
  const message = oneLine(decode(response.body.slice(0, 8 * MAX_QUOTE)));
  const [target, seconds] = [header("location"), header("retry-after")?.trim() ?? ""];
  let reason = `${subject}: status ${status}`;
  if (status >= 300 && status < 400 && target !== undefined) {
    reason += `: redirects are not followed, and it points to ${oneLine(target)}`;
  } else if (message) {
    reason += `: ${message}`;
  }

  const details = { status, quote: message };
  if ((status === 429 || status === 503) && /^\d+$/.test(seconds)) {
    return catchable(retryAfter(Number(seconds) * 1000, reason), details);
  }
  const failure = [408, 429].includes(status) || (status >= 500 && status < 600) ? retry : permanent;
  return catchable(failure(reason), details);
}

/**
 * Percent-encodes a path segment or a query value.
 * @type {(text: string) => string}
 */
export const encoded = (text) =>
  encodeURIComponent(text).replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`);

/**
 * Encodes text as UTF-8.
 * @type {(text: string) => Uint8Array}
 */
export const encode = (text) => encodeUtf8(text);

/**
 * Decodes UTF-8. Invalid sequences become U+FFFD.
 * @type {(bytes: Uint8Array) => string}
 */
export const decode = (bytes) => decodeUtf8(bytes, false);

/** The maximum number of characters that a failure quotes from untrusted text. */
const MAX_QUOTE = 200;

/**
 * Untrusted text as one line, truncated for the log.
 * @param {string} text
 */
export function oneLine(text) {
  // eslint-disable-next-line no-control-regex -- it removes them
  const words = text.slice(0, 8 * MAX_QUOTE).split(/[\s\x00-\x1f\x7f-\x9f]+/);
  const characters = [...words.filter((word) => word).join(" ")];
  return characters.length > MAX_QUOTE ? `${characters.slice(0, MAX_QUOTE).join("")}…` : characters.join("");
}
