// The script that responses.toml tests: what becomes of a response. The config key `probe` picks a function.
//
// The cases name lines of this file.

import { outcome, required } from "picored";

const URL = "https://example.org/a";

/** @param {string} [path] */
const post = (path = "") => fetch(URL + path, { method: "POST" });

/** @type {Record<string, () => unknown>} */
const PROBES = {
  returned: () => fetch(URL),
  text: async () => (await fetch(URL)).text(),
  length: async () => `${(await (await fetch(URL)).bytes()).length}`,
  async copies() {
    const response = await fetch(URL);
    return `${await response.clone().text()} ${await new Response(response.body).text()}`;
  },

  ignored: async () => void (await post("?token=1")),
  twoLong: async () => void (await Promise.all([post(`/${"b".repeat(300)}`), post()])),
  ignoredRead: async () => void (await fetch(URL)),
  ok: async () => void (await post()).ok,
  headers: async () => void (await post()).headers,
  body: async () => void (await (await post()).text()),
  ownWarning: async () => (await post(), outcome(true, "done", [["warning", "mine"]])),
};

export default () => PROBES[required("probe")]();
