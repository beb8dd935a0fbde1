// URLSearchParams.

import { ENTRIES, EntryList, ON_CHANGE, wellFormed } from "./entry-list.js";
import { pairsOf } from "./headers.js";
import { FORM, percentDecode, percentEncode } from "./percent.js";

/**
 * @param {string} query without its `?`
 * @returns {[string, string][]}
 */
export function parseQuery(query) {
  const pairs = query.replaceAll("+", " ").split("&").filter(Boolean);
  return pairs.map((pair) => {
    const [name, ...value] = pair.split("=");
    return [percentDecode(name), percentDecode(value.join("="))];
  });
}

/** @extends {EntryList<string>} */
export class URLSearchParams extends EntryList {
  /** @param {unknown} [init] */
  constructor(init = "") {
    super();
    if (Object(init) === init) for (const [name, value] of pairsOf(init)) this.append(name, value);
    else this[ENTRIES] = parseQuery(wellFormed(init).replace(/^\?/, ""));
  }

  get size() {
    return this[ENTRIES].length;
  }

  /** @type {(name: unknown, value: unknown) => void} */
  append(name, value) {
    super.append(name, wellFormed(value));
  }

  /** @type {(name: unknown, value: unknown) => void} */
  set(name, value) {
    super.set(name, wellFormed(value));
  }

  sort() {
    this[ENTRIES].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
    this[ON_CHANGE]();
  }

  toString() {
    const pairs = this[ENTRIES].map((pair) => pair.map((text) => percentEncode(text, FORM)).join("="));
    return pairs.join("&").replaceAll(" ", "+");
  }

  get [Symbol.toStringTag]() {
    return "URLSearchParams";
  }
}
