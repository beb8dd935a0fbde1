// `console`, which writes to the daemon's log.

import { log } from "wasi:logging/logging";
import { inspect } from "./inspect.js";

/** @import { Level } from "wasi:logging/logging" */

/** The host shows 1 KiB of a line, but counts all of it against the run's budget. */
const MAX_LINE = 1100;

/** @type {(value: unknown) => string} */
const plain = (value) => (typeof value === "string" ? value : inspect(value));

/** @type {Record<string, (value: any) => string>} */
const CONVERSIONS = {
  s: plain,
  d: (value) => inspect(typeof value === "bigint" ? value : Number(value)),
  i: (value) => inspect(typeof value === "bigint" ? value : parseInt(value, 10)),
  f: (value) => inspect(parseFloat(value)),
  j: (value) => JSON.stringify(value),
  o: (value) => inspect(value),
  O: (value) => inspect(value),
  c: () => "",
};

/** @param {unknown[]} values */
function format(values) {
  const [first, ...rest] = values;
  if (typeof first !== "string" || rest.length === 0) return values.map(plain).join(" ");
  const text = first.replace(/%([sdifjoOc%])/g, (match, letter) =>
    letter === "%" ? "%" : rest.length > 0 ? CONVERSIONS[letter](rest.shift()) : match,
  );
  return [text, ...rest.map(plain)].join(" ");
}

/** @type {(level: Level) => (...values: unknown[]) => void} */
const writer =
  (level) =>
  (...values) =>
    log(level, "", format(values).slice(0, MAX_LINE));

const info = writer("info");
/** @type {Map<string, number>} */
const counts = new Map();
/** @type {Map<string, number>} */
const starts = new Map();

export const console = {
  trace: writer("trace"),
  debug: writer("debug"),
  log: info,
  info,
  warn: writer("warn"),
  error: writer("error"),
  dir: (/** @type {unknown} */ value) => info(inspect(value)),
  table: (/** @type {unknown} */ value) => info(value),
  group: info,
  groupEnd() {},

  /** @type {(condition?: unknown, ...values: unknown[]) => void} */
  assert(condition, ...values) {
    if (!condition) console.error(values.length > 0 ? `Assertion failed: ${format(values)}` : "Assertion failed");
  },

  count(label = "default") {
    counts.set(label, (counts.get(label) ?? 0) + 1);
    info(`${label}: ${counts.get(label)}`);
  },

  time(label = "default") {
    starts.set(label, performance.now());
  },

  timeEnd(label = "default") {
    const start = starts.get(label);
    if (start !== undefined) info(`${label}: ${(performance.now() - start).toFixed(3)}ms`);
    starts.delete(label);
  },
};
