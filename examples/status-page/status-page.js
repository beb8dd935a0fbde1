// Writes one word about each application into a public file, which index.html shows to visitors.
//
// A server without a majority runs no handler, so nothing could replace its last "operational". The file therefore
// begins with its time, and the page stops believing a file that is older than three minutes.

import { file, instances, invalid, put, required } from "picored";

export const description = {
  name: "status-page",
  version: "1.0.0",
  summary: "Keeps a public status page up to date, without addresses or error texts",
  wants: [
    { kind: "event", value: "reconcile", reason: "Writes the file after each change, and renews its time" },
    { kind: "file", value: "{file}", reason: "The file status.txt beside the page" },
    { kind: "cluster", value: "instances", reason: "The health of each server" },
    { kind: "config", value: "show", reason: 'The applications that visitors may know of, such as ["www"]' },
  ],
};

/** @param {import("picored").Event} event */
export default function (event) {
  const show = required("show");
  if (!show.startsWith('["')) throw invalid("show", 'write a list, such as ["www"]');

  /** @type {string[]} */
  const apps = JSON.parse(show);
  const lines = apps.map((app) => `${app} ${state(app)}`);
  put(file(), `updated ${event.time}\n${lines.join("\n")}\n`);
  return lines.join(", ");
}

/** @param {string} app */
function state(app) {
  const healths = healthsOf(app);
  const inService = healths.filter((health) => health !== "maintenance" && health !== "stopped");
  const broken = healths.filter((health) => health === "failing" || health === "unreachable");

  // A failed server counts even if it is no longer published, because DNS may still send visitors there.
  if (healths.includes("healthy")) return broken.length > 0 ? "degraded" : "operational";
  if (inService.length === 0) return "maintenance";
  return broken.length === inService.length ? "outage" : "unknown";
}

/** @param {string} app */
function healthsOf(app) {
  try {
    return instances(app).map(({ health }) => health);
  } catch (failure) {
    // No server has this application. That must not hide the state of the others.
    console.warn(failure.val);
    return ["unknown"];
  }
}
