// Posts each event to the demo's chat. Change the message and save the file:
// picored runs the new version at once.

import { addresses, required } from "picored";

/** @param {import("picored").Event} event */
export default async function (event) {
  const news = event.member
    ? `${event.kind} on ${event.member}`
    : `servers to publish: ${addresses().length}`;

  const message = `Heads up, ${news}`;

  // picored adds the chat's token. The script never sees it.
  return await fetch(required("url"), {
    method: "POST",
    headers: { "event-id": event.id },
    body: message,
  });
}
