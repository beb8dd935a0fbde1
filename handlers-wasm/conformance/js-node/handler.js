// Tests the bundler's polyfills. The config key `probe` names the function to run.

import { event } from "@pagerduty/pdjs";
import axios from "axios";
import crossFetch from "cross-fetch";
import nodeFetch from "node-fetch";
import { createHash, createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import https from "node:https";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { join } from "path";
import { config } from "picored";
import { format, promisify } from "util";

export const description = { wants: [{ kind: "http", value: "POST {url}", reason: "Sends the probes" }] };

const probes = {
  async https() {
    const request = https.request(`${config.url}?a=b`, { method: "post", auth: "a:b", timeout: 2000 });
    request.on("timeout", () => request.destroy(new Error("too slow")));
    Readable.from(["Grü", "ße"]).pipe(request);
    const [response] = await once(request, "response");
    return [response.statusCode, response.headers["set-cookie"].length, Buffer.concat(await response.toArray())];
  },
  xhr: () =>
    new Promise((resolve) => {
      const request = Object.assign(new XMLHttpRequest(), { responseType: "json", timeout: 2000 });
      const states = [];
      request.onreadystatechange = () => states.push(request.readyState);
      request.onload = request.onerror = request.ontimeout = ({ type }) =>
        resolve([type, states.join(""), request.status, request.response?.id ?? "-"]);
      request.open("POST", config.url);
      request.setRequestHeader("x-probe", "1");
      request.send("text");
    }),
  async nodeFetch() {
    const response = await nodeFetch(config.url, { method: "POST", body: Readable.from(["a", "b"]) });
    return response.body.toArray();
  },
  crossFetch: async () => [await (await crossFetch(config.url, { method: "POST", body: "ab" })).text(), typeof fetch],
  async pagerDuty() {
    const { data } = await event({ server: new URL(config.url).host, data: { event_action: "trigger" } });
    return [data.status];
  },
  axios: () => axios.post(config.url),
  xml() {
    const element = new DOMParser().parseFromString("<a><b>x &amp; y</b></a>", "text/xml").getElementsByTagName("b")[0];
    return [element.textContent, new XMLSerializer().serializeToString(element)];
  },
  crypto: () => [
    createHash("md5").update("a").update("6263", "hex").digest("hex"),
    createHmac("sha256", "key").update("The quick brown fox jumps over the lazy dog").digest("base64url"),
    Buffer.from("-_8", "base64url").toString("hex"),
    randomBytes(8).equals(randomBytes(8)),
  ],
  async basics() {
    await promisify(process.nextTick)();
    await promisify(setImmediate)();
    clearTimeout(setTimeout(probes.file, 1).unref());
    return [await sleep(10, "woken"), format("%d%s", 1, "a"), join("a", "../b"), typeof process.env.HOME];
  },
  file: () => readFileSync("settings.json"),
};

export default async () => (await probes[config.probe]()).join(" ");
