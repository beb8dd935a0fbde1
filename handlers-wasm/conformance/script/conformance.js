// The handler that ../README.md specifies.

import * as picored from "picored";
import { cluster, config, required, storage } from "picored";
import local from "picored:handler/local";
import values from "picored:handler/values";

/** @type {import("picored").Description} */
export const description = {
  name: "conformance",
  version: "1.2.3",
  summary: "Calls every function ✓",
  wants: [
    { kind: "http", value: "POST {url}", reason: "Sends the probes" },
    { kind: "action", value: "*", reason: "Runs the probes" },
    { kind: "output", value: "*", reason: "Reads their output" },
  ],
  attributes: { "usual:ttl": "1-60" },
};

/** @type {import("picored").Pairs} */
const reports = [];

/** @type {(key: string, ...words: unknown[]) => void} */
const report = (key, ...words) => void reports.push([key, words.map((word) => word ?? "-").join(" ")]);

/** @type {(pairs: [string, unknown][]) => string} */
const pairs = (pairs) => pairs.map((pair) => pair.join("=")).join();

/**
 * Sends one request and reports it. Returns the response's body.
 * @param {number} index
 * @param {string | Uint8Array} body
 * @param {AbortSignal} [signal]
 */
async function probe(index, body, signal) {
  try {
    const headers = { [required("header")]: "probe" };
    const url = `${config.url}/${index}`;
    const response = await fetch(url, { method: "POST", headers, body, redirect: "manual", signal });
    const bytes = await response.bytes();
    report("http", index, response.status, bytes.length, response.headers.get("x-reply"));
    return bytes;
  } catch (/** @type {any} */ error) {
    if (!signal?.aborted) report("http", index, error.payload.kind, error.payload.reason);
    return body;
  }
}

/** @type {(key: string, name: string, call: () => unknown) => void} */
function reportLocal(key, name, call) {
  try {
    report(key, name, call() ?? "ok");
  } catch (/** @type {any} */ failure) {
    report(key, name, failure.kind, failure.val);
  }
}

const count = () => picored.number("count", 1, 1, 100);

/** @type {Record<string, (text: string, event: import("picored").Event) => unknown>} */
const PROBES = {
  event(_, { id, kind, app, member, time, attempt, payload, attributes }) {
    report("event", id, kind, app, member, time, attempt, payload.length, pairs(attributes));
  },

  cluster() {
    for (const { name, status, addresses, attributes } of [cluster.node(), ...cluster.members()]) {
      report("member", name, status, addresses, pairs(attributes));
    }
    report("revision", cluster.revision());
    for (const app of cluster.apps()) {
      try {
        const { revision, endpoints, attributes } = cluster.endpoints(app);
        report("app", app, revision, pairs(attributes));
        for (const it of endpoints) report("endpoint", it.member, it.address, it.port, pairs(it.attributes));
      } catch (/** @type {any} */ error) {
        report("app", app, error.payload);
      }
    }
  },

  instances() {
    for (const { member, health, published, since, reason, tags, attributes } of picored.instances()) {
      report("instance", member, health, published, since.toISOString(), reason, tags.weight, pairs(attributes));
    }
  },

  async fetch(text) {
    /** @type {string | Uint8Array} */
    let body = text;
    for (let index = 0; index < count(); index++) body = await probe(index, body);
  },

  parallel: (text) => Promise.all(Array.from({ length: count() }, (_, index) => probe(index, text))),

  async cancel(text) {
    const signal = AbortSignal.timeout(100);
    await Promise.all(Array.from({ length: count() }, (_, index) => probe(index, text, signal)));
    await probe(count(), text);
  },

  send: () => picored.send("POST", required("url")),

  local(text) {
    for (const name of local.files()) reportLocal("file", name, () => picored.put(name, text));
    for (const name of local.actions()) reportLocal("action", name, () => picored.run(name, ["first", text]));
  },

  output(text) {
    for (const name of local.actions()) reportLocal("output", name, () => `ok ${picored.output(name, ["first", text])}`);
  },

  dns(text) {
    const record = picored.dnsRecord("www.example.org.", ["198.51.100.9"], { ttl: 60, lag: 30, missing: ["192.0.2.2"] });
    for (const [key, value] of [...record, ...picored.dnsWarning(text)]) report(key, value);
  },

  values() {
    for (const key of values.keys()) {
      const value = picored.value(key);
      report("value", key, value && `${value.text} ${value.revision}`);
    }
  },

  config() {
    report("all", pairs(Object.entries(config).sort()));
    for (const key of ["ascii:zone", "missing"]) report("get", picored.optional(key));
  },

  keyvalue(text) {
    for (const key of ["old", "missing"]) report("get", storage.get(key));
    storage.set("new", text);
    storage.delete("old");
    for (const key of ["new", "old"]) report("exists", storage.has(key));
    report("keys", storage.keys());
  },

  system(text) {
    for (const log of [console.debug, console.info, console.warn, console.error]) log(text);
    report("wall", new Date().getUTCFullYear() > 2020);
    report("monotonic", performance.now() <= performance.now());
    const [first, second] = [0, 1].map(() => crypto.getRandomValues(new Uint8Array(16)));
    report("random", first.length, first.join() !== second.join());
  },

  retry: (text) => Promise.reject(picored.retry(text)),
  "retry-after": (text) => Promise.reject(picored.retryAfter(90_000, text)),
  permanent: (text) => Promise.reject(picored.permanent(text)),
};

/** @param {import("picored").Event} event */
export default async function (event) {
  const text = required("text");
  await PROBES[required("probe")](text, event);
  return picored.outcome(config.probe === "local" || config.probe === "output", text, reports);
}
