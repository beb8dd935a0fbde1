// The event loop: microtasks, timers, and requests in flight. `http.wait` is the only call that blocks.

import { hostInterface, onRejection, require, runJobs } from "picored:engine/native";

/**
 * @import { Completion, Request } from "picored:handler/http"
 * @typedef {{ id: number, due: number, callback: () => void, interval?: number }} Timer
 */

/** The longest delay of a timer, as in browsers. */
const MAX_DELAY = 0x7fffffff;

/** @type {typeof import("picored:handler/http").default} */
const http = hostInterface("picored:handler/http");
const { cancel: hostCancel, wait: hostWait } = http;

/** @type {Map<number, Timer>} */
const timers = new Map();
let lastTimerId = 0;

/**
 * The callback of each request that the loop has started, until it ends or is cancelled.
 * @type {Map<number, (outcome: Completion["outcome"]) => void>}
 */
const requests = new Map();

/**
 * The ends of requests that the script has started through the contract, for its own calls of `http.wait`.
 * @type {Completion[]}
 */
let foreignCompletions = [];

/** @type {Map<object, unknown>} */
const unhandledRejections = new Map();
onRejection((promise, reason, isHandled) => {
  if (isHandled) unhandledRejections.delete(promise);
  else unhandledRejections.set(promise, reason);
});

/**
 * Calls back after a delay, or after each such delay. Returns the timer's id.
 * @param {() => void} callback
 * @param {unknown} milliseconds
 * @param {boolean} repeats
 */
export function addTimer(callback, milliseconds, repeats) {
  // As in Node, the shortest delay is 1 ms. So time advances even if only the host's simulated clock measures it.
  const delay = Math.min(Math.max(Math.trunc(Number(milliseconds)) || 1, 1), MAX_DELAY);
  const id = ++lastTimerId;
  timers.set(id, { id, due: performance.now() + delay, callback, interval: repeats ? delay : undefined });
  return id;
}

/** @param {unknown} id */
export function removeTimer(id) {
  timers.delete(Number(id));
}

/**
 * Starts a request, and calls back when it ends. Returns a function that cancels it.
 * @param {Request} request
 * @param {(outcome: Completion["outcome"]) => void} callback
 */
export function startRequest(request, callback) {
  const id = http.start(request);
  requests.set(id, callback);
  return () => void (requests.delete(id) && hostCancel(id));
}

/**
 * Waits for one request to end, and delivers it. Returns false after the timeout.
 * @param {number} milliseconds
 */
function poll(milliseconds) {
  const completion = hostWait(milliseconds);
  if (completion === null) return false;
  const callback = requests.get(completion.id);
  if (requests.delete(completion.id)) callback?.(completion.outcome);
  else foreignCompletions.push(completion);
  return true;
}

// A script may mix `fetch` with the contract's `start`, `wait` and `cancel`. Each side must see only its own requests.
http.wait = (milliseconds) => {
  const deadline = performance.now() + milliseconds;
  while (foreignCompletions.length === 0 && poll(milliseconds)) milliseconds = until(deadline);
  return foreignCompletions.shift() ?? null;
};
http.cancel = (id) => {
  if (!requests.has(id)) hostCancel(id);
  foreignCompletions = foreignCompletions.filter((completion) => completion.id !== id);
};

/** @param {number} time */
const until = (time) => Math.max(Math.ceil(time - performance.now()), 0);

/** The timer that is due first; of equal ones, the oldest. */
function nextTimer() {
  let next;
  for (const timer of timers.values()) if (!next || timer.due < next.due) next = timer;
  return next;
}

/** Waits for the next request or timer, and runs its callback. */
function turn() {
  const timer = nextTimer();
  if (poll(timer ? until(timer.due) : MAX_DELAY) || !timer) return;
  if (timer.interval === undefined) timers.delete(timer.id);
  else timer.due = performance.now() + timer.interval;
  timer.callback();
}

/**
 * Runs the loop until a promise is fulfilled and no request is in flight, and returns its value. Timers that are left
 * do not delay this. Throws the first rejection or exception that nothing handles.
 * @template T
 * @param {T | Promise<T>} promise
 * @returns {T}
 */
export function runUntil(promise) {
  /** @type {{ value: T } | { reason: unknown } | undefined} */
  let end;
  Promise.resolve(promise).then(
    (value) => (end = { value }),
    (reason) => (end = { reason }),
  );
  for (;;) {
    runJobs();
    if (end && "reason" in end) throw end.reason;
    if (unhandledRejections.size > 0) throw unhandledRejections.values().next().value;
    const isSending = requests.size > 0;
    if (end && !isSending) return end.value;
    if (!isSending && timers.size === 0) {
      throw require("picored:engine/errors.js").misuse("it awaits a promise that nothing will settle");
    }
    turn();
  }
}
