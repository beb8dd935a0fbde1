// Posts the number of an application's published addresses to a URL.

import { app, endpoints, ensureOk, required } from "picored";

/**
 * The handler, and the permissions that it requests.
 * @type {import("picored").Description}
 */
export const description = {
  name: "notify",
  version: "0.1.0",
  summary: "Posts the number of published addresses to a URL",
  wants: [
    { kind: "event", value: "app-*", reason: "The events to report" },
    { kind: "http", value: "POST {url}", reason: "Sends the report" },
    { kind: "config", value: "url", reason: "The receiver's URL" },
  ],
};

/**
 * Handles one event. Returns a line for the event log, or throws.
 * @param {import("picored").Event} event
 */
export default async function (event) {
  const text = `${app()}: ${endpoints().length} published after ${event.kind}`;
  const response = await fetch(required("url"), {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ text }),
  });
  ensureOk(response);
  return text;
}
