// The script that responses.toml tests: what becomes of a response. The config key `probe` picks a function.

import { required } from "picored";

const URL = "https://example.org/a";

/** @type {Record<string, () => unknown>} */
const PROBES = {
  returned: () => fetch(URL),
  text: async () => (await fetch(URL)).text(),
  length: async () => `${(await (await fetch(URL)).bytes()).length}`,
  async copies() {
    const response = await fetch(URL);
    return `${await response.clone().text()} ${await new Response(response.body).text()}`;
  },
};

export default () => PROBES[required("probe")]();
