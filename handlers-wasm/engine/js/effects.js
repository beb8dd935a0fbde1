// Notices whether a run has changed anything outside the handler, for outcomes that do not say so themselves, and
// holds the attempts that failed unnoticed.
//
// It wraps the host's functions before anything imports them, so it sees the SDK, `fetch` and direct calls alike.

import { hostInterface } from "picored:engine/native";

export const SAFE_METHODS = ["GET", "HEAD", "OPTIONS"];

/**
 * The error responses to writing requests that the script has not looked at. `origin` has the stack of the request.
 * @type {Map<object, { origin: Error, subject: string, status: number }>}
 */
export const uncheckedFailures = new Map();

let changed = false;
/** @type {boolean | undefined} */
let lastPut;

/**
 * Whether this is what the last `put` has returned. Another boolean, such as `response.ok`, may stand for a failure.
 * @param {unknown} value
 */
export const isResultOfPut = (value) => value === lastPut;

/** Whether the run has sent a request that is not read-only, changed a file, or run an action. */
export const hasChanged = () => changed;

/**
 * @param {string} interfaceName
 * @param {string} name
 * @param {(result: any, argument: any) => boolean} isChange
 */
function observe(interfaceName, name, isChange) {
  const functions = hostInterface(interfaceName);
  const call = functions[name];
  functions[name] = (/** @type {unknown[]} */ ...args) => {
    const result = call(...args);
    if (isChange(result, args[0])) changed = true;
    return result;
  };
}

for (const name of ["fetch", "start"]) {
  observe("picored:handler/http", name, (_, request) => !SAFE_METHODS.includes(request.method));
}
observe("picored:handler/local", "put", (isNew) => {
  lastPut = isNew;
  return isNew;
});
for (const name of ["run", "output"]) observe("picored:handler/local", name, () => true);
