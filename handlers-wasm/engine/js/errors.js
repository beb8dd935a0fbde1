// Turns whatever a script throws into one of the contract's failures, in one line that names the place.

import * as sdk from "picored";
import { ensureOk, permanent, retry } from "picored";
import { require, scriptName, scriptSource } from "picored:engine/native";
import { log } from "wasi:logging/logging";
import { frames, origin, position } from "./positions.js";

/** @import { Failure } from "picored:handler/guest" */

/** The host's errors that would be the same in the next try. */
const PERMANENT_KINDS = ["denied", "invalid", "shape"];
const NODE_GLOBALS = ["require", "module", "exports", "process", "Buffer", "__dirname", "global", "setImmediate"];
const NO_BROWSER = "a handler does not run in a browser; use the library's build for workers or edge runtimes";
const ONLY_FETCH = "a handler reaches the network only with fetch";
/**
 * Advice about the web's globals that the engine lacks. They stay undefined, so that libraries can test for them.
 * @type {Record<string, string>}
 */
const MISSING_GLOBALS = {
  Intl: "the engine has no locales or time zones; use toISOString or toFixed, or bundle a polyfill",
  WebAssembly: "the engine cannot run it; use a library in plain JavaScript, or write the handler in that language",
  WebSocket: ONLY_FETCH,
  EventSource: ONLY_FETCH,
  XMLHttpRequest: ONLY_FETCH,
  DOMParser: "the engine has no DOM; bundle a parser for XML or HTML",
  document: NO_BROWSER,
  window: NO_BROWSER,
  localStorage: 'use `storage` from "picored"',
};
const NO_CONFIG = "; code outside of the handler also runs without any config, so read the config inside it";
const NO_LIBRARIES =
  'a script can import only "picored" and the contract\'s interfaces. For libraries and more files, make a project ' +
  "with `picored handler new --lang js`. Node's own modules are not available";
/** The cases of `error-kind` in wit/engine.wit. */
const ERROR_KINDS = { none: 0, input: 1, code: 2 };
/** QuickJS's TypeErrors for a misspelt method, and for an assignment to a constant. */
const WRONG_CODE = /(not a function|not a constructor|is read-only)$/;
const MAX_CAUSES = 5;
/** In a bundle, each frame costs a search of the source map. */
const MAX_FRAMES = 16;
/** The host shows this many bytes of a reason, and stops a run whose reason is far longer. */
const MAX_REASON = 1024;
/** The contract's limit for the attribute `warning`. */
const MAX_WARNING_BYTES = 200;
const MAX_U32 = 0xffffffff;

/** The failures that `misuse` has made. */
const misuses = new WeakSet();

/**
 * The failure of a script that does not fit the engine's conventions.
 * @param {string} problem
 */
export function misuse(problem) {
  const failure = permanent(`${scriptName}: ${problem}`);
  misuses.add(failure);
  return failure;
}

/**
 * The type of a value, for a message.
 * @param {unknown} value
 */
export function kindOf(value) {
  if (value === null || value === undefined) return String(value);
  const name = typeof value === "object" ? Object.prototype.toString.call(value).slice(8, -1) : typeof value;
  return `${/^[aeio]/i.test(name) ? "an" : "a"} ${["Array", "Object"].includes(name) ? name.toLowerCase() : name}`;
}

/** @type {(value: any) => boolean} */
export const isFailure = (value) => ["retry", "retry-after", "permanent"].includes(value?.tag);

/**
 * The text of the outcome for the handler's results, if they have any. The first response that is not 2xx throws a failure.
 * @param {(Response | string | null | undefined)[]} results
 */
export function describeResults(results) {
  const texts = results.map((result) => (result && typeof result === "object" ? describeResponse(result) : result));
  return texts.filter(Boolean).join("; ").slice(0, MAX_REASON) || undefined;
}

/** @param {Response} response */
function describeResponse(response) {
  const { subject, status } = require("picored:engine/fetch.js").exchangeOf(ensureOk(response));
  return `${subject}: status ${status}`;
}

/**
 * The warning for writing requests that failed unnoticed. It names the first one.
 * @param {{ origin: Error, subject: string, status: number }[]} failures
 */
export function uncheckedWarning([{ origin, subject, status }, ...others]) {
  const more = others.length > 0 ? ` (and ${others.length} more)` : "";
  const end = `: status ${status} was not checked${more}; return the response, or pass it to ensureOk`;
  const start = `${place([origin])}: ${subject}`;
  const { read } = new TextEncoder().encodeInto(start, new Uint8Array(MAX_WARNING_BYTES - end.length));
  return start.slice(0, read) + end;
}

/**
 * @param {any} thrown
 * @returns {Failure}
 */
export function toFailure(thrown) {
  if (isFailure(thrown)) return validated(thrown);
  const chain = causes(thrown);
  // Libraries wrap errors. The host's reason for a refusal is what the operator needs.
  const refusal = chain.find((error) => PERMANENT_KINDS.includes(error?.payload?.kind));
  const texts = refusal ? [explain(refusal)] : chain.map(explain);
  const reason = `${place(chain)}: ${texts.join("; caused by ")}`.replace(/\s+/g, " ").slice(0, MAX_REASON);
  return refusal ? permanent(reason) : retry(reason);
}

/**
 * Whether the handler has thrown because of a programming error.
 * @param {any} thrown
 */
export function errorKind(thrown) {
  if (misuses.has(thrown) || thrown instanceof ReferenceError) return ERROR_KINDS.code;
  // A failed fetch is a TypeError too.
  if (isFromHost(thrown)) return ERROR_KINDS.none;
  if (thrown instanceof TypeError && WRONG_CODE.test(thrown.message)) return ERROR_KINDS.code;
  return thrown instanceof TypeError || thrown instanceof RangeError ? ERROR_KINDS.input : ERROR_KINDS.none;
}

/**
 * Logs the stack of an uncaught error, unless it only reports a failed call to the host.
 * @param {unknown} thrown
 */
export function logStack(thrown) {
  if (!(thrown instanceof Error) || isFromHost(thrown)) return;
  for (const { name, place } of frames(thrown).take(MAX_FRAMES)) log("debug", "stack", `at ${name} (${place})`);
}

/** @type {(thrown: unknown) => boolean} */
const isFromHost = (thrown) => causes(thrown).some((error) => typeof error?.payload?.kind === "string");

/**
 * The reason of a failure, for a script that has passed something other than a string: usually what it has caught.
 * @param {unknown} value
 */
export function toReason(value) {
  if (value instanceof Error || isFailure(value)) return reasonOf(toFailure(value));
  const text = value === undefined ? "no reason was given" : require("picored:engine/inspect.js").inspect(value);
  return `${place([new Error()])}: ${text}`.slice(0, MAX_REASON);
}

/** @type {(failure: Failure) => string} */
const reasonOf = ({ val }) => (typeof val === "string" ? val : val.reason);

/**
 * Why a script cannot be loaded.
 * @param {any} thrown
 */
export function loadMessage(thrown) {
  const reason = reasonOf(toFailure(thrown));
  if (misuses.has(thrown) || thrown instanceof SyntaxError || thrown instanceof ReferenceError) return reason;
  const message = isFailure(thrown) ? `${scriptName}: ${reason}` : reason;
  const mayNeedConfig = isFailure(thrown) || /\bconfig\b.*["']picored["']/.test(scriptSource());
  return mayNeedConfig ? `${message.slice(0, MAX_REASON - NO_CONFIG.length)}${NO_CONFIG}` : message;
}

/**
 * @param {{ tag: Failure["tag"], val: any }} failure
 * @returns {Failure}
 */
function validated({ tag, val }) {
  const reason = tag === "retry-after" ? val?.reason : val;
  if (typeof reason !== "string") return misuse(`the reason of a failure must be a string, not ${kindOf(reason)}`);
  if (tag !== "retry-after") return { tag, val: reason };
  if (typeof val.milliseconds !== "number" || Number.isNaN(val.milliseconds)) {
    return misuse("the delay of retryAfter must be a number of milliseconds");
  }
  return { tag, val: { reason, milliseconds: Math.min(Math.max(Math.ceil(val.milliseconds), 0), MAX_U32) } };
}

/**
 * An error and what has caused it. Of the errors of `Promise.any`, the first one counts.
 * @param {any} error
 */
function causes(error) {
  const chain = [error];
  while (chain.length < MAX_CAUSES && error instanceof Error) {
    error = error.cause ?? (error instanceof AggregateError ? error.errors[0] : undefined);
    if (error !== undefined) chain.push(error);
  }
  return chain;
}

/** @param {any[]} chain */
function place(chain) {
  const found = chain.map(origin).filter((text) => text !== undefined);
  return found.find((text) => !text.includes("node_modules/")) ?? found[0] ?? importPosition(chain[0]) ?? scriptName;
}

/** @type {(error: any) => string | undefined} */
const failedImport = (error) => /^(?:cannot import|Could not find export) '([^']*)'/.exec(error?.message)?.[1];

/**
 * Linking has no stack trace, so this searches the imports for the name that is missing.
 * @param {unknown} error
 */
function importPosition(error) {
  const name = failedImport(error);
  if (name === undefined) return undefined;
  const lines = scriptSource().split("\n");
  const index = lines.findIndex(
    (line) => /^\s*(import\b|export\b.*\bfrom\b|\} from\b)/.test(line) && line.includes(name),
  );
  return index < 0 ? undefined : position(index + 1, 1);
}

/** @param {any} error */
function explain(error) {
  if (isFailure(error)) return String(error.val?.reason ?? error.val);
  if (!(error instanceof Error)) return `uncaught ${require("picored:engine/inspect.js").inspect(error)}`;
  const { name, message, payload, request } = /** @type {any} */ (error);
  if (typeof payload?.kind === "string") return `${request ? `${request}: ` : ""}${payload.kind}: ${payload.reason}`;
  if (/^cannot import '/.test(message)) return `${message}: ${NO_LIBRARIES}`;
  const missing = name === "ReferenceError" ? /^(\w+) is not defined$/.exec(message)?.[1] : undefined;
  return `${name}: ${message}${missing ? hintFor(missing) : ""}`;
}

/** @param {string} name a variable that is not defined */
function hintFor(name) {
  if (NODE_GLOBALS.includes(name)) return "; a handler is an ES module with the web's APIs, and has none of Node's";
  if (Object.hasOwn(MISSING_GLOBALS, name)) return `; ${MISSING_GLOBALS[name]}`;
  if (name === "picored") return '; add `import * as picored from "picored"`';
  return name in sdk ? `; for the SDK's, add \`import { ${name} } from "picored"\`` : "";
}
