// The handler that ../README.md specifies. The script uses the SDK; this one calls the contract, to check its types.

import { dnsRecord, dnsWarning, optional, outcome, permanent, required, retry, retryAfter, send } from "picored";
import type { Description, Event, Handler, Pairs } from "picored";
import * as cluster from "picored:handler/cluster";
import * as http from "picored:handler/http@0.1.4";
import * as local from "picored:handler/local";
import * as values from "picored:handler/values";
import * as monotonicClock from "wasi:clocks/monotonic-clock";
import * as wallClock from "wasi:clocks/wall-clock";
import { getAll } from "wasi:config/store@0.2.0-rc.1";
import { open } from "wasi:keyvalue/store";
import { log } from "wasi:logging/logging";
import { getRandomBytes } from "wasi:random/random";

export const description: Description = {
  name: "conformance",
  version: "1.2.3",
  summary: "Calls every function ✓",
  wants: [
    { kind: "http", value: "POST {url}", reason: "Sends the probes" },
    { kind: "action", value: "*", reason: "Runs the probes" },
    { kind: "output", value: "*", reason: "Reads their output" },
  ],
  attributes: [["usual:ttl", "1-60"]],
};

const START_OF_2021 = 1_609_459_200n;

const reports: Pairs = [];
const report = (key: string, ...words: unknown[]) => reports.push([key, words.map((word) => word ?? "-").join(" ")]);
const pairs = (list: Pairs) => list.map((pair) => pair.join("=")).join();
const encode = (text: string) => new TextEncoder().encode(text);
const count = () => Number(required("count"));

/** Calls the host, and returns its error instead of throwing it. */
function attempt<T, E>(call: () => T): { tag: "ok"; val: T } | { tag: "err"; val: E } {
  try {
    return { tag: "ok", val: call() };
  } catch (error) {
    return { tag: "err", val: (error as { payload: E }).payload };
  }
}

function request(index: number, body: Uint8Array): http.Request {
  return { method: "POST", url: `${required("url")}/${index}`, headers: [[required("header"), "probe"]], body };
}

function reportHttp({ id, outcome: { tag, val } }: http.Completion) {
  if (tag === "err") report("http", id, val.kind, val.reason);
  else report("http", id, val.status, val.body.length, val.headers.find(([name]) => name === "x-reply")?.[1]);
}

function reportLocal(key: string, name: string, call: () => boolean | string | void) {
  const { tag, val } = attempt<boolean | string | void, local.HostError>(call);
  report(key, name, tag === "ok" ? (val ?? "ok") : `${val.kind} ${val.reason}`);
}

const PROBES: Record<string, (text: string, event: Event) => unknown> = {
  event(_, { id, kind, app, member, time, attempt, payload, attributes }) {
    report("event", id, kind, app, member, time, attempt, payload.length, pairs(attributes));
  },

  cluster() {
    for (const { name, status, addresses, attributes } of [cluster.node(), ...cluster.members()]) {
      report("member", name, status, addresses, pairs(attributes));
    }
    report("revision", cluster.revision());
    for (const app of cluster.apps()) {
      const { tag, val } = attempt<cluster.EndpointSet, string>(() => cluster.endpoints(app));
      report("app", app, tag === "ok" ? `${val.revision} ${pairs(val.attributes)}` : val);
      for (const it of tag === "ok" ? val.endpoints : []) {
        report("endpoint", it.member, it.address, it.port, pairs(it.attributes));
      }
    }
  },

  instances() {
    const { tag, val } = attempt<cluster.Instance[], string>(() => cluster.instances(required("app")));
    if (tag === "err") throw retry(val);
    for (const it of val) {
      const { since, reason, "tag:weight": weight } = Object.fromEntries(it.attributes);
      report("instance", it.member, it.health, it.published, since, reason, weight, pairs(it.attributes));
    }
  },

  fetch(text) {
    let body: Uint8Array = encode(text);
    for (let id = 0; id < count(); id++) {
      const outcome = attempt<http.Response, http.HostError>(() => http.fetch(request(id, body)));
      reportHttp({ id, outcome });
      if (outcome.tag === "ok") body = outcome.val.body;
    }
  },

  parallel(text) {
    for (let index = 0; index < count(); index++) http.start(request(index, encode(text)));
    for (let index = 0; index < count(); index++) reportHttp(http.wait(60_000)!);
  },

  cancel(text) {
    const ids = Array.from({ length: count() }, (_, index) => http.start(request(index, encode(text))));
    for (const id of ids) http.cancel(id);
    http.start(request(count(), encode(text)));
    reportHttp(http.wait(60_000)!);
  },

  send: () => send("POST", required("url")),

  local(text) {
    for (const name of local.files()) reportLocal("file", name, () => local.put(name, text));
    for (const name of local.actions()) reportLocal("action", name, () => local.run(name, ["first", text]));
  },

  output(text) {
    for (const name of local.actions()) reportLocal("output", name, () => `ok ${local.output(name, ["first", text])}`);
  },

  dns(text) {
    const record = dnsRecord("www.example.org.", ["198.51.100.9"], { ttl: 60, lag: 30, missing: ["192.0.2.2"] });
    for (const [key, value] of [...record, ...dnsWarning(text)]) report(key, value);
  },

  values() {
    for (const key of values.keys()) {
      const value = values.get(key);
      report("value", key, value && `${value.text} ${value.revision}`);
    }
  },

  config() {
    report("all", pairs(getAll().sort()));
    for (const key of ["ascii:zone", "missing"]) report("get", optional(key));
  },

  keyvalue(text) {
    const bucket = open("default");
    for (const value of ["old", "missing"].map((key) => bucket.get(key))) {
      report("get", value && new TextDecoder().decode(value));
    }
    bucket.set("new", encode(text));
    bucket.delete("old");
    for (const key of ["new", "old"]) report("exists", bucket.exists(key));
    report("keys", bucket.listKeys(null).keys);
  },

  system(text) {
    for (const level of ["debug", "info", "warn", "error"] as const) log(level, "", text);
    report("wall", wallClock.now().seconds >= START_OF_2021);
    report("monotonic", monotonicClock.now() <= monotonicClock.now());
    const [first, second] = [getRandomBytes(16n), getRandomBytes(16n)];
    report("random", first.length, first.join() !== second.join());
  },

  retry: (text) => Promise.reject(retry(text)),
  "retry-after": (text) => Promise.reject(retryAfter(90_000, text)),
  permanent: (text) => Promise.reject(permanent(text)),
};

export const handle: Handler = async (event) => {
  const [probe, text] = [required("probe"), required("text")];
  await PROBES[probe](text, event);
  return outcome(probe === "local" || probe === "output", text, reports);
};
