// Posts the number of an application's published addresses to a URL.

import cluster from "picored:handler/cluster";
import { app, guest as exported, outcome, required, send } from "./picored.js";

/** Describes the handler and the permissions that it requests. It runs without any. */
function describe() {
  const wants = [
    { kind: "event", value: "app-*", reason: "The events to report" },
    { kind: "http", value: "POST {url}", reason: "Sends the report" },
    { kind: "config", value: "url", reason: "The receiver's URL" },
  ];
  const summary = "Posts the number of published addresses to a URL";
  return { name: "notify", version: "0.1.0", summary, wants, attributes: [] };
}

/**
 * Handles one event. Returns an outcome, or throws a failure.
 * @param {import("./picored.js").Event} event
 */
function handle(event) {
  const name = app("app");
  const { endpoints } = cluster.endpoints(name);
  const text = `${name}: ${endpoints.length} published after ${event.kind}`;
  send("POST", required("url"), { json: { text } });
  return outcome(true, text);
}

export const guest = exported(describe, handle);
