// Computes the new A and AAAA records of a name from the current ones. It is pure and independent of the provider.
//
// The published addresses replace every address that a member of the cluster has ever claimed. All other addresses are
// foreign and stay. An address is represented by 8 or 32 hexadecimal digits, so that addresses compare and sort as
// strings. A record type in which the application has never had an address is not touched.

import cluster from "picored:handler/cluster";
import { permanent, retry } from "picored";

/**
 * @typedef {{ type: string, digits: number }} Family
 * @typedef {{ published: string[], claimed: string[] }} Wanted
 */

/** The record types for addresses, and the number of digits in their addresses. */
export const FAMILIES = [
  { type: "A", digits: 8 },
  { type: "AAAA", digits: 32 },
];

/**
 * Parses an IP address, or returns undefined.
 * @param {string} text
 */
export function parse(text) {
  const colon = text.lastIndexOf(":");
  if (colon < 0) return parseV4(text);
  let groups = text;
  if (text.includes(".")) {
    const last = parseV4(text.slice(colon + 1)) ?? "?";
    groups = `${text.slice(0, colon)}:${last.slice(0, 4)}:${last.slice(4)}`;
  }
  const halves = groups.split("::").map((half) => (half === "" ? [] : half.split(":")));
  const missing = 8 - halves.flat().length;
  if (halves.length > 2 || (halves.length === 2 ? missing < 1 : missing !== 0)) return undefined;
  const all = halves.length === 2 ? [...halves[0], ...Array(missing).fill("0"), ...halves[1]] : halves[0];
  if (!all.every((group) => /^[0-9a-f]{1,4}$/i.test(group))) return undefined;
  return all.map((group) => group.toLowerCase().padStart(4, "0")).join("");
}

/** @param {string} text */
function parseV4(text) {
  const bytes = text.split(".");
  if (bytes.length !== 4 || !bytes.every((byte) => /^(0|[1-9]\d{0,2})$/.test(byte) && Number(byte) < 256)) return undefined;
  return bytes.map((byte) => Number(byte).toString(16).padStart(2, "0")).join("");
}

/**
 * Formats an address in the canonical form of RFC 5952.
 * @param {string} address
 * @returns {string}
 */
export function show(address) {
  if (address.length === 8) return (address.match(/../g) ?? []).map((byte) => parseInt(byte, 16)).join(".");
  if (/^0{20}ffff/.test(address)) return `::ffff:${show(address.slice(24))}`;
  const text = (address.match(/..../g) ?? []).map((group) => parseInt(group, 16).toString(16)).join(":");
  const zeros = [...text.matchAll(/\b0(:0)+\b/g)].sort((one, other) => other[0].length - one[0].length)[0];
  if (!zeros) return text;
  const [before, after] = [text.slice(0, zeros.index), text.slice(zeros.index + zeros[0].length)];
  return `${before.replace(/:$/, "")}::${after.replace(/^:/, "")}`;
}

/** @type {(addresses: string[]) => string} */
export const list = (addresses) => addresses.map(show).join(" ");
/** @type {(addresses: string[], others: string[]) => string[]} */
export const without = (addresses, others) => addresses.filter((address) => !others.includes(address));
/** @type {(addresses: string[]) => string[]} */
const sorted = (addresses) => [...new Set(addresses)].sort();

/**
 * Parses a value of a record of that type.
 * @param {Family} family
 * @param {string} text
 */
export function value(family, text) {
  const address = parse(text);
  if (address?.length === family.digits) return address;
  throw permanent(`\`${text}\` is not a valid address for type ${family.type}: fix the record first`);
}

/**
 * The addresses of an application to publish, and all that its members have ever claimed. Fails if there is none to
 * publish.
 * @param {string} app
 * @returns {Wanted}
 */
export function wanted(app) {
  let set;
  try {
    set = cluster.endpoints(app);
  } catch (error) {
    throw retry(`application \`${app}\`: ${error.payload}`);
  }
  if (set.endpoints.length === 0) throw retry("there is no endpoint to publish: the record stays as it is");
  /** @param {string} text */
  const read = (text) => {
    const address = parse(text);
    if (address === undefined) throw permanent(`the endpoint \`${text}\` is not an IP address`);
    return address;
  };
  const claims = set.attributes.filter(([key]) => key === "claimed");
  return {
    published: sorted(set.endpoints.map((endpoint) => read(endpoint.address))),
    claimed: claims.map(([, address]) => read(address)),
  };
}

/**
 * The foreign addresses among the values of a record. A record type that the application does not use has none.
 * @param {Wanted} wanted
 * @param {Family} family
 * @param {string[]} values
 */
export function foreignIn(wanted, family, values) {
  const ours = [...wanted.published, ...wanted.claimed];
  return ours.some((address) => address.length === family.digits) ? without(sorted(values), ours) : [];
}

/**
 * Plans the record of one type. Returns undefined if the application has never had an address of that type.
 * @param {Wanted} wanted
 * @param {Family} family
 * @param {{ values: string[], ttl: number }} current
 * @param {number} ttl
 * @param {string[]} withheld addresses that are neither published nor removed
 */
export function plan(wanted, family, current, ttl, withheld) {
  /** @param {string[]} addresses */
  const among = (addresses) => without(addresses, withheld).filter((address) => address.length === family.digits);
  const [published, claimed] = [among(wanted.published), among(wanted.claimed)];
  if (published.length + claimed.length === 0) return undefined;
  const existing = sorted(current.values);
  const foreign = without(existing, [...published, ...claimed]);
  const values = sorted([...published, ...foreign]);
  const [added, removed] = [without(values, existing), without(existing, values)];
  // A record with only foreign addresses keeps its TTL.
  const time = published.length === 0 ? current.ttl : ttl;
  const isSameTime = time === current.ttl || values.length === 0;
  const isSame = added.length === 0 && removed.length === 0 && isSameTime;
  const change = isSame ? "none" : values.length === 0 ? "delete" : "replace";
  const notes = [
    change === "none" && "unchanged",
    added.length > 0 && `added ${list(added)}`,
    removed.length > 0 && `removed ${list(removed)}`,
    foreign.length > 0 && `kept foreign ${list(foreign)}`,
    change === "replace" && existing.length > 0 && time !== current.ttl && `ttl ${current.ttl} to ${time}`,
  ];
  const text = `${family.type}: ${list(published) || "none"} (${notes.filter((note) => note).join("; ")})`;
  return { change, values, ttl: time, text };
}
