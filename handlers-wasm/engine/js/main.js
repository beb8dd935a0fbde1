// The handler's two functions. They run the script, and translate what it returns or throws for the host.

import { evaluateScript, require, scriptExports, scriptName, setErrorKind } from "picored:engine/native";
import { hasChanged, isResultOfPut, uncheckedFailures } from "./effects.js";
import "./globals.js";
import { runUntil } from "./loop.js";

/**
 * @import { Description, Event, Failure, Outcome } from "picored:handler/guest"
 * @typedef {{ tag: "ok", val: Outcome } | { tag: "err", val: Failure }} Result
 */

// Libraries put many frames between an error and the author's code.
Object.assign(Error, { stackTraceLimit: 50 });

/** Most runs succeed, so this module is loaded when it is needed. */
const errors = () => /** @type {typeof import("./errors.js")} */ (require("picored:engine/errors.js"));

/** @param {string} problem */
const misuse = (problem) => errors().misuse(problem);

/** Runs the script's top-level code, and finds its handler and its description. */
function load() {
  runUntil(evaluateScript());
  const exports = scriptExports();
  // The SDK's `guest`, or an object like it as the default export.
  const holder = exports.guest ?? (typeof exports.default === "object" ? exports.default : null) ?? exports;
  const handler = holder.handle ?? holder.default;
  if (typeof handler !== "function") throw misuse(`it exports no handler: ${exportAdvice(holder)}`);
  return { holder, handler, description: holder.description ?? holder.describe ?? exports.description ?? {} };
}

/** @param {{ fetch?: unknown }} holder the exports of a script that has no handler */
function exportAdvice(holder) {
  const adapter = "needs the adapter in `picored help javascript.scripts-for-other-hosts`";
  if (typeof holder.fetch === "function") return `a \`fetch\` method, as for Cloudflare Workers or Hono, ${adapter}`;
  return `write \`export default async function (event) { ... }\`; a script for another host ${adapter}`;
}

/**
 * Describes the script. If that fails, it throws the message for the operator.
 * @returns {Description}
 */
export function describe() {
  try {
    const { holder, description } = load();
    return toDescription(typeof description === "function" ? runUntil(description.call(holder)) : description);
  } catch (thrown) {
    throw errors().loadMessage(thrown);
  }
}

/**
 * Runs the script for an event.
 * @param {Event} event
 * @returns {Result}
 */
export function handle(event) {
  try {
    const { holder, handler } = load();
    const outcome = toOutcome(runUntil(handler.call(holder, { ...event, message: messageOf(event) })));
    if (uncheckedFailures.size > 0 && !outcome.attributes.some(([key]) => key === "warning")) {
      outcome.attributes.unshift(["warning", errors().uncheckedWarning([...uncheckedFailures.values()])]);
    }
    return { tag: "ok", val: outcome };
  } catch (thrown) {
    setErrorKind(errors().errorKind(thrown));
    errors().logStack(thrown);
    return { tag: "err", val: errors().toFailure(thrown) };
  }
}

/** @param {Event} event */
function messageOf({ kind, app, member, attributes }) {
  const message = attributes.find(([key]) => key === "message")?.[1];
  return message ?? [kind, app && `of ${app}`, member && `on ${member}`].filter(Boolean).join(" ");
}

/** @type {(value: any) => boolean} */
const isSimpleResult = (value) =>
  value === undefined || value === null || typeof value === "string" || value[Symbol.toStringTag] === "Response";

/**
 * @param {any} value what the handler returned
 * @returns {Outcome}
 */
function toOutcome(value) {
  if (value === undefined || value === null || isResultOfPut(value)) return toOutcome({});
  if (typeof value === "string") return toOutcome({ text: value });
  const results = Array.isArray(value) ? value : [value];
  if (results.every(isSimpleResult)) return toOutcome(errors().describeResults(results));
  if (!isRecord(value)) {
    const kind = errors().kindOf(results.find((result) => !isSimpleResult(result)));
    const found = Array.isArray(value) ? `an array with ${kind}` : kind;
    throw misuse(`the handler returned ${found}: return nothing, a string, a Response, an array of these, or outcome(...)`);
  }
  if ("tag" in value && errors().isFailure(value)) throw value;
  const { changed = hasChanged(), text = "done", attributes } = fields(value, "the outcome", OUTCOME);
  return { changed, text, attributes: toPairs(attributes, "the outcome") };
}

/**
 * @param {unknown} value
 * @returns {Description}
 */
function toDescription(value) {
  const fileName = scriptName.slice(scriptName.lastIndexOf("/") + 1);
  const given = fields(value, "the description", DESCRIPTION);
  const { name = fileName.replace(/(?<=.)\.[^.]*$/, ""), version = "0.0.0", summary = "", wants = [] } = given;
  return {
    name,
    version,
    summary,
    wants: wants.map(toWant),
    attributes: toPairs(given.attributes, "the description"),
  };
}

/**
 * @param {unknown} want
 * @param {number} index
 */
function toWant(want, index) {
  const subject = `wants[${index}] of the description`;
  const { kind, value, reason = "" } = fields(want, subject, WANT);
  if (kind === undefined || value === undefined) throw misuse(`${subject} needs a \`kind\` and a \`value\``);
  return { kind, value, reason };
}

/** @type {(value: unknown) => value is Record<string, any>} */
const isRecord = (value) => Object.prototype.toString.call(value) === "[object Object]";

/** @typedef {[expected: string, fits: (value: unknown) => boolean]} Check */
/** @type {Check} */
const STRING = ["a string", (value) => typeof value === "string"];
/** @type {Check} */
const PAIRS = ["an object or an array of pairs", (value) => isRecord(value) || Array.isArray(value)];
/** @type {Record<string, Check>} */
const OUTCOME = { changed: ["true or false", (value) => typeof value === "boolean"], text: STRING, attributes: PAIRS };
/** @type {Record<string, Check>} */
const DESCRIPTION = {
  name: STRING,
  version: STRING,
  summary: STRING,
  wants: ["an array", Array.isArray],
  attributes: PAIRS,
};
const WANT = { kind: STRING, value: STRING, reason: STRING };

/**
 * Checks an object whose fields are all optional.
 * @param {unknown} value
 * @param {string} subject
 * @param {Record<string, Check>} checks
 */
function fields(value, subject, checks) {
  const names = () => Object.keys(checks).join(", ");
  if (!isRecord(value)) throw misuse(`${subject} must be an object with ${names()}, not ${errors().kindOf(value)}`);
  for (const [name, field] of Object.entries(value)) {
    if (!Object.hasOwn(checks, name))
      throw misuse(`${subject} has the unknown field \`${name}\`; it can have ${names()}`);
    const [expected, fits] = checks[name];
    if (field !== undefined && !fits(field)) {
      throw misuse(`\`${name}\` of ${subject} must be ${expected}, not ${errors().kindOf(field)}`);
    }
  }
  return value;
}

/**
 * @param {object | undefined} attributes
 * @param {string} subject
 * @returns {[string, string][]}
 */
function toPairs(attributes = [], subject) {
  return Array.from(Array.isArray(attributes) ? attributes : Object.entries(attributes), (pair) => {
    if (Array.isArray(pair) && typeof pair[0] === "string" && typeof pair[1] === "string") return [pair[0], pair[1]];
    throw misuse(`each of the \`attributes\` of ${subject} must have a key and a value that are strings`);
  });
}
