// The JavaScript SDK for picored handlers: outcomes, failures, config, files and actions, tags and values, UTF-8, and JSON
// over HTTP. It has no dependencies.
//
// It never retries, because the host does, and it never follows redirects. QuickJS has no TextEncoder, URL, console or
// timers. Host functions throw an `Error` with the contract's error in `payload`. An `Error` that escapes from the
// component ends the run as a trap.

import cluster from "picored:handler/cluster";
import http from "picored:handler/http";
import local from "picored:handler/local";
import values from "picored:handler/values";
import store from "wasi:config/store@0.2.0-rc.1";
import logging from "wasi:logging/logging@0.1.0-draft";

/**
 * The records of the contract's interface `guest`.
 * @typedef {[string, string][]} Pairs
 * @typedef {{ id: string, kind: string, app: string | null, member: string | null, time: string, attempt: number,
 *   payload: Uint8Array, attributes: Pairs }} Event
 * @typedef {{ changed: boolean, text: string, attributes: Pairs }} Outcome
 * @typedef {{ tag: string, val: string | { milliseconds: number, reason: string } }} Failure
 * @typedef {{ kind: string, value: string, reason: string }} Want
 * @typedef {{ name: string, version: string, summary: string, wants: Want[], attributes: Pairs }} Description
 */

/**
 * A failure to throw: the host retries after its backoff.
 * @type {(reason: string) => Failure}
 */
export const retry = (reason) => ({ tag: "retry", val: reason });

/**
 * A failure to throw: the host retries no sooner than after this delay.
 * @type {(milliseconds: number, reason: string) => Failure}
 */
export const retryAfter = (milliseconds, reason) => ({ tag: "retry-after", val: { milliseconds, reason } });

/**
 * A failure to throw: the host does not retry.
 * @type {(reason: string) => Failure}
 */
export const permanent = (reason) => ({ tag: "permanent", val: reason });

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
 * @returns {Pairs}
 */
export function dnsRecord(name, foreign = []) {
  /** @type {Pairs} */
  const attributes = [["dns-record", name.replace(/\.+$/, "")]];
  for (const address of foreign) attributes.push(["dns-foreign", address]);
  return attributes;
}

/**
 * The component's export. If `handle` throws anything other than a failure, the run is retried.
 * @param {() => Description} describe
 * @param {(event: Event) => Outcome} handle
 */
export function guest(describe, handle) {
  const failures = ["retry", "retry-after", "permanent"];
  return {
    describe,
    /** @param {Event} event */
    handle(event) {
      try {
        return handle(event);
      } catch (thrown) {
        if (failures.includes(thrown?.tag)) throw thrown;
        const what = thrown?.payload === undefined ? thrown : JSON.stringify(thrown.payload);
        throw retry(oneLine(`${what} ${thrown?.stack ?? ""}`));
      }
    },
  };
}

/**
 * Logs a warning.
 * @type {(text: string) => void}
 */
export const warn = (text) => logging.log("warn", "", text);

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

/**
 * The application to publish: the value of the config key, or else the only application that this handler sees.
 * @param {string} key
 */
export function app(key) {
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
 * The granted tags of a member or an endpoint.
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

/**
 * The file to write: the value of the config key, or else the only file that this handler is granted.
 * @type {(key: string) => string}
 */
export const file = (key) => chosen("files", key, local.files());

/**
 * The action to run: the value of the config key, or else the only action that this handler is granted.
 * @type {(key: string) => string}
 */
export const action = (key) => chosen("actions", key, local.actions());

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
    throw { ...failure(`${subject}: ${kind}: ${reason}`), kind };
  }
}

/**
 * Sends a request with `json` as its body, and returns the text of a 2xx response. Anything else throws the matching
 * failure, which has the `kind` of the host's error if there was no response.
 * @param {string} method
 * @param {string} url
 * @param {{ headers?: Pairs, json?: unknown }} options
 */
export function send(method, url, { headers = [], json } = {}) {
  headers = [["user-agent", "picored-handler/0.1.0"], ["accept", "application/json"], ...headers];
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
    throw { ...failure(`${subject}: ${kind}: ${oneLine(reason)}`), kind };
  }
  const { status } = response;
  if (status >= 200 && status < 300) return decode(response.body);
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
  if ((status === 429 || status === 503) && /^\d+$/.test(seconds)) {
    // QuickJS cannot pass a larger number to the host, although the contract has a u32.
    throw retryAfter(Math.min(Number(seconds) * 1000, 0x7fffffff), reason);
  }
  throw [408, 429].includes(status) || (status >= 500 && status < 600) ? retry(reason) : permanent(reason);
}

/**
 * Percent-encodes a path segment or a query value.
 * @type {(text: string) => string}
 */
export const encoded = (text) =>
  encodeURIComponent(text).replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`);

/**
 * Encodes text as UTF-8.
 * @param {string} text
 */
export function encode(text) {
  const escaped = encodeURIComponent(text.toWellFormed());
  const bytes = escaped.replace(/%(..)/g, (_, byte) => String.fromCharCode(parseInt(byte, 16)));
  return Uint8Array.from(bytes, (byte) => byte.charCodeAt(0));
}

/**
 * Decodes UTF-8. Invalid sequences become U+FFFD.
 * @param {Uint8Array} bytes
 */
export function decode(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += 4096) text += String.fromCharCode(...bytes.slice(at, at + 4096));
  return text.replace(/[\xc0-\xff][\x80-\xbf]*|[\x80-\xbf]+/g, (sequence) => {
    try {
      return decodeURIComponent(sequence.replace(/./g, (byte) => `%${byte.charCodeAt(0).toString(16)}`));
    } catch {
      return "\ufffd";
    }
  });
}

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
