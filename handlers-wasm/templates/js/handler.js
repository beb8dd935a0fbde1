// Tells a URL how many addresses of an application are up.

import cluster from "picored:handler/cluster@0.1.0";
import { app, guest as exported, outcome, required, send } from "./picored.js";

/** What it is and asks for. Called with nothing granted. */
function describe() {
  const wants = [
    { kind: "event", value: "app-*", reason: "What there is to tell" },
    { kind: "http", value: "POST {url}", reason: "Where to tell it" },
    { kind: "config", value: "url", reason: "That URL" },
  ];
  const summary = "Tells a URL how many addresses are up";
  return { name: "notify", version: "0.1.0", summary, wants, attributes: [] };
}

/** One event in, one outcome out; or it throws a failure. */
function handle(event) {
  const name = app("app");
  const { endpoints } = cluster.endpoints(name);
  const text = `${name}: ${endpoints.length} published after ${event.kind}`;
  send("POST", required("url"), { json: { text } });
  return outcome(true, text);
}

export const guest = exported(describe, handle);
