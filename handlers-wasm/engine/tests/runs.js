// The script that runs.toml tests: outcomes, errors, fetch and the event loop. The config key `probe` picks a function.
//
// The cases name lines of this file.

import { addresses, attributes, config, ensureOk, permanent, required, retryAfter, run, sleep, storage } from "picored";
import http from "picored:handler/http";
import { log } from "wasi:logging/logging";

const URL = "https://example.org/a";

export const description = { wants: ["GET", "POST"].map((method) => ({ kind: "http", value: `${method} ${URL}` })) };

/** @type {(value: unknown) => any} */
const untyped = (value) => value;
/** @type {(depth: number) => number} */
const recurse = (depth) => (depth > 0 ? recurse(depth - 1) + 1 : 0);

/** @type {Record<string, (event: import("picored").Event) => unknown>} */
const PROBES = {
  returns: () => JSON.parse(required("value")),
  nothing() {},
  message: (event) => `${event.message}|${attributes(event).cause}|${addresses()}`,
  action: () => run("deploy"),
  surrogate: () => "a\ud800",

  typeError: async () => (await sleep(1), untyped(undefined).field),
  unhandled: () => void Promise.reject(new Error("lost")),
  inTimer: () => (setTimeout(() => JSON.parse("{")), sleep(5)),
  cause: () => Promise.reject(new Error("outer", { cause: new RangeError("inner") })),
  thrown: () => Promise.reject({ code: 7, list: [1n, "it's", new Map([[null, undefined]])] }),
  node: () => eval("process.env"),
  argument: () => log(untyped("loud"), "", ""),
  storage: () => storage.set("a", untyped(1)),
  never: () => new Promise(() => {}),
  handledLater: () => ((rejected) => Promise.resolve().then(() => rejected.catch(() => "caught")))(Promise.reject(1)),
  returnsFailure: () => permanent("no"),
  badReason: () => Promise.reject({ tag: "permanent", val: 1 }),
  longDelay: () => Promise.reject(retryAfter(Infinity, "later")),

  get: () => fetch(`${URL}?token=1#fragment`),
  post: () => fetch(URL, { method: "post", body: "ä", headers: { "Content-Length": "9", host: "example.org" } }),
  forgotten: () => void fetch(URL, { method: "POST" }).then(ensureOk),
  invalid: () => fetch(URL, { headers: { host: "a" } }),
  wrapped: () => fetch(URL, { headers: { host: "a" } }).catch((cause) => Promise.reject(new Error("a", { cause }))),
  noUrl: () => fetch(untyped(config.url)),
  objectBody: () => fetch(URL, { method: "POST", body: untyped({}) }),
  json: async () => (await fetch(URL)).json(),
  timeout: () => fetch(URL, { signal: AbortSignal.timeout(500) }),

  async order() {
    /** @type {string[]} */
    const order = [];
    const requests = ["slow", "fast"].map((name) => fetch(`${URL}/${name}`).then(() => order.push(name)));
    await Promise.all([...requests, sleep(5000).then(() => order.push("timer"))]);
    setTimeout(() => order.push("never"), 60_000);
    return order.join();
  },

  async mixed() {
    /** @param {string} path */
    const start = (path) => http.start({ method: "GET", url: `${URL}/${path}`, headers: [], body: new Uint8Array() });
    const first = start("first");
    await fetch(`${URL}/second`);
    const [third, fourth] = [fetch(`${URL}/third`), start("fourth")];
    return `${http.wait(0)?.id === first} ${http.wait(5000)?.id === fourth} ${(await third).status}`;
  },

  async cancelsEnded() {
    const id = http.start({ method: "GET", url: `${URL}/first`, headers: [], body: new Uint8Array() });
    await fetch(`${URL}/second`);
    http.cancel(id);
    return `${http.wait(0)}`;
  },

  async failover() {
    const probe = () => fetch(URL, { signal: AbortSignal.timeout(500) }).catch(() => {});
    await Promise.all([probe(), probe(), probe(), probe()]);
    return fetch(URL, { method: "POST" });
  },

  all: () => Promise.all([fetch(`${URL}/1`), sleep(1), "text", fetch(`${URL}/2`)]),
  statusText: async () => `${(await fetch(URL)).clone().statusText}|${new Response().statusText}`,
  caught: () => fetch(URL).then(ensureOk).catch((error) => retryAfter(1000, error)),
  noReason: () => permanent(undefined),
  noImport: () => eval("endpoints()"),

  deep: () => `${recurse(Number(config.depth))}`,
  nativeRecursion: () => JSON.parse("[".repeat(1e6)),
  spin() {
    for (;;) continue;
  },
  microtasks: () => new Promise(function again() { queueMicrotask(again); }),
  interval: () => new Promise(() => setInterval(() => {}, 100)),
  bomb() {
    for (const kept = []; ; ) {
      try {
        kept.push(new Uint8Array(1 << 20));
      } catch {
        continue;
      }
    }
  },
  logFlood() {
    for (;;) console.log("flood");
  },
  storageFlood() {
    for (let key = 0; ; key++) storage.set(`${key}`, "flood");
  },
  garbage() {
    for (let round = 0; round < 300; round++) {
      const cycle = { self: {}, bytes: new Uint8Array(1 << 20) };
      cycle.self = cycle;
    }
  },
};

/** @param {import("picored").Event} event */
export default (event) => PROBES[required("probe")](event);
