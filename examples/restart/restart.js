// Restarts a failed service on its own server, at most three times an hour, and never during planned work.
//
// A restart that does not help causes no second `app-down`, so each run reads the present health and ignores the event.

import { action, cluster, instances, number, outcome, required, run, storage } from "picored";

const MAX_RESTARTS = 3;
const HOUR = 3_600_000;
/** Failures that begin within this time of each other probably have one cause. */
const SHARED_FAILURE_WINDOW = 300_000;

export const description = {
  name: "restart",
  version: "2.0.0",
  summary: "Restarts a failed service on its own server, at most three times an hour",
  wants: [
    { kind: "event", value: "reconcile", reason: "Looks at the service again and again" },
    { kind: "action", value: "{action}", reason: "Restarts the service" },
    { kind: "action", value: "{probe}", reason: "Asks whether the service is running" },
    { kind: "cluster", value: "instances", reason: "Tells a failure from planned work, and from an outage of all servers" },
    { kind: "keyvalue", value: "default", reason: "Counts the restarts" },
    { kind: "config", value: "app", reason: "The application to watch" },
    { kind: "config", value: "action", reason: "The action that restarts the service" },
    { kind: "config", value: "probe", reason: "The action that succeeds while the service is running" },
    { kind: "config", value: "wait", reason: "Optional: seconds that the service gets to recover; default 60" },
  ],
};

/** @param {import("picored").Event} event */
export default function (event) {
  const app = required("app");
  const command = action();
  const probe = required("probe");
  const wait = number("wait", 60, 0, 3600) * 1000;
  const now = Date.parse(event.time);

  const own = instances(app).find(({ member }) => member === cluster.node().name);
  if (own?.health !== "failing") {
    storage.delete("warning");
    return `nothing to do for ${app}: ${own?.health ?? "not on this server"}`;
  }

  // A service that is still starting fails its check too, whether after a boot or after our own restart.
  const restarts = (storage.get("restarts")?.split(" ") ?? []).filter((time) => now - Date.parse(time) < HOUR);
  const waitingSince = Math.max(own.since.getTime(), ...restarts.map(Date.parse));
  if (now - waitingSince < wait) return report(false, `waiting for ${app} to recover`);

  // A restart cannot repair a shared backend, and a service that is stopped everywhere might not come back anywhere.
  const others = instances(app).filter(({ member }) => member !== own.member);
  if (isSharedFailure(own, others, now - wait) && isRunning(probe)) {
    return report(false, `${app} is left running, because it has failed on the other servers too`);
  }

  if (restarts.length >= MAX_RESTARTS) {
    storage.set("warning", `${app} still fails after ${MAX_RESTARTS} restarts in an hour`);
    return report(false, `${app} has had its ${MAX_RESTARTS} restarts`);
  }

  try {
    run(command);
    return report(true, `restarted ${app} (${restarts.length + 1} of ${MAX_RESTARTS} in an hour)`);
  } catch (failure) {
    // The run must succeed anyway. picored would repeat a failed run, and would not save its count.
    storage.set("warning", `the command that restarts ${app} has failed: see \`picored events\``);
    return report(true, `could not restart ${app}: ${failure.val}`);
  } finally {
    // A hung service can take minutes to stop, so the next wait begins only now.
    storage.set("restarts", [...restarts, new Date().toISOString()].join(" "));
  }
}

/**
 * Whether the other servers have failed together with this one. Those that are unreachable or in maintenance do not count.
 * @param {import("picored").Instance} own
 * @param {import("picored").Instance[]} others
 * @param {number} waitStart the time `wait` seconds ago
 */
function isSharedFailure(own, others, waitStart) {
  // When a backend returns, the servers recover one after the other, and the last one must get its time too.
  const healthy = others.filter(({ health }) => health === "healthy");
  if (healthy.length > 0) return healthy.every(({ since }) => since.getTime() > waitStart);

  const failing = others.filter(({ health }) => health === "failing");
  return failing.some(({ since }) => Math.abs(since.getTime() - own.since.getTime()) <= SHARED_FAILURE_WINDOW);
}

/** @param {string} probe */
function isRunning(probe) {
  try {
    run(probe);
    return true;
  } catch (failure) {
    // A probe that is denied or takes too long says nothing about the service.
    if (failure.kind !== "failed") throw failure;
    return false;
  }
}

/**
 * Repeats the stored warning, because a run without it would send an all-clear while the service still fails.
 * @param {boolean} changed
 * @param {string} text
 */
function report(changed, text) {
  const warning = storage.get("warning");
  return outcome(changed, text, warning ? [["warning", warning]] : []);
}
