// Resets a Hetzner Cloud server that has been unreachable for five minutes, at most once an hour.
//
// A reset cuts the power, so any doubt leaves the server alone. The script has never run against the live service.

import { attributes, cluster, encoded, instances, optional, outcome, permanent, required, retryAfter, send } from "picored";

const API = "https://api.hetzner.cloud/v1";
const MINUTE = 60_000;
const WAIT = 5 * MINUTE;
const COOLDOWN = 60 * MINUTE;

export const description = {
  name: "reboot",
  version: "1.0.0",
  summary: "Resets an unreachable Hetzner Cloud server. It also needs a grant for GET at each server's public address",
  wants: [
    { kind: "event", value: "reconcile", reason: "Looks for unreachable servers" },
    { kind: "http", value: `GET {api=${API}}/servers`, reason: "Finds the server and its last actions" },
    { kind: "http", value: `POST {api=${API}}/servers/{id}/actions/reset`, reason: "Resets the server" },
    { kind: "secret", value: "bearer", reason: "An API token of the servers' project, with Read & Write" },
    { kind: "cluster", value: "instances", reason: "Tells a failure from planned work" },
    { kind: "cluster", value: "members", reason: "Counts the servers" },
    { kind: "config", value: "app", reason: "The application whose servers are watched" },
    { kind: "config", value: "api", reason: "Optional: another address of the API" },
  ],
  attributes: { "default-timeout": "45s" },
};

/** @param {import("picored").Event} event */
export default async function (event) {
  const own = cluster.node().name;
  const others = instances(required("app")).filter(({ member }) => member !== own);
  const now = Date.parse(event.time);

  // After a restart of all daemons, nobody remembers whether a missing server was in maintenance.
  const names = cluster.members().map(({ name }) => name);
  const unseen = others.find(({ member, health }) => health === "unreachable" && !names.includes(member));
  if (unseen) return refuse(`${unseen.member} has not been seen since picored started. If it is dead, reset it yourself`);

  // With a witness, each of two servers runs handlers during a split, and would reset the other.
  const members = cluster.members().filter(({ status }) => status !== "left");
  const alive = members.filter(({ status }) => status === "alive").map(({ name }) => name);
  if (members.length < 3 || alive.length * 2 <= members.length) {
    return refuse("that needs at least three servers, and most of them alive");
  }

  if (attributes(event).replay) return (await Promise.all(others.map(({ member }) => expectAnswer(member)))).join("; ");

  const [peer] = [...others.map(({ member }) => member), ...alive].filter((name) => name !== own && alive.includes(name));
  const lost = others.filter(({ health, since }) => health === "unreachable" && now - since.getTime() >= WAIT);
  const results = await Promise.all(lost.map(({ member }) => resetIfDead(member, peer, now)));
  return results.join("; ") || "no server needs a reset";
}

/** @param {string} reason */
function refuse(reason) {
  const text = `no server is reset: ${reason}`;
  return outcome(false, text, [["warning", text]]);
}

/** @type {(name: string, peer: string, now: number) => Promise<string>} */
async function resetIfDead(name, peer, now) {
  const { id, status, address } = findServer(name);
  if (status !== "running") return `${name} is left alone: it is ${status}`;
  if (await answers(address)) return `${name} is left alone: it answers at ${address}`;

  // Hetzner's list is the memory, because a new leader has another storage. It also shows a person at work on the
  // server. Only the nightly backup does not count.
  /** @type {{ actions: { command: string, started: string }[] }} */
  const { actions } = hetzner("GET", `/servers/${id}/actions?sort=started:desc`);
  const recent = actions.find(({ command, started }) => command !== "create_image" && now - Date.parse(started) < COOLDOWN);
  if (recent) return `${name} is left alone: it had ${recent.command} at ${recent.started}`;

  // Behind a firewall that admits only a CDN, a living server is just as silent.
  await expectAnswer(peer);

  try {
    hetzner("POST", `/servers/${id}/actions/reset`);
  } catch (failure) {
    // The reset may have begun although its answer is lost. Give it time to appear in the list.
    throw failure.tag === "retry" ? retryAfter(MINUTE, failure.val) : failure;
  }
  return `asked Hetzner to reset ${name}`;
}

/**
 * Tests the token, the name and the probe on a server that should be alive.
 * @param {string} name
 */
async function expectAnswer(name) {
  const { id, address } = findServer(name);
  if (await answers(address)) return `${name} has the id ${id} and answers at ${address}`;
  throw permanent(`no server is reset while ${name} is silent at ${address}: open port 80 between the servers`);
}

/**
 * Whether the machine shows any sign of life. It is also unreachable if only its picored or its VPN has failed.
 * @param {string} address
 */
async function answers(address) {
  try {
    await fetch(`http://${address}/`, { redirect: "manual" });
    return true;
  } catch (error) {
    const { kind, reason } = error.payload;
    if (kind === "connect") return /refused/i.test(reason);
    if (kind === "timeout") return false;
    if (kind === "protocol" || kind === "too-large") return true;
    throw error;
  }
}

/** @param {string} name */
function findServer(name) {
  const [server] = hetzner("GET", `/servers?name=${encoded(name)}`).servers;
  if (!server?.public_net.ipv4) throw permanent(`the token's project has no server ${name} with a public IPv4 address`);
  return { id: server.id, status: server.status, address: server.public_net.ipv4.ip };
}

/** @type {(method: string, path: string) => any} */
const hetzner = (method, path) => JSON.parse(send(method, (optional("api") ?? API) + path));
