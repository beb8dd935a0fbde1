// Posts the number of an application's published addresses to a URL.

import { addresses, app, ensureOk, required } from "picored";

/**
 * Handles one event. The returned text goes to the event log.
 * @param {import("picored").Event} event
 */
export default async function (event) {
  const name = app("app");
  const text = `${name}: ${addresses(name).length} published after ${event.kind}`;
  const response = await fetch(required("url"), {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ text }),
  });
  await ensureOk(response);
  return text;
}
