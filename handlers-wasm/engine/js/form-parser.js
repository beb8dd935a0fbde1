// Parses a body as a form, for `formData()`.

import { decodeUtf8 } from "picored:engine/native";
import { File, FormData } from "./blob.js";
import { parseQuery } from "./search-params.js";

const [CR, LF] = [0x0d, 0x0a];

/** @param {string} problem */
const malformed = (problem) => new TypeError(`the body is not valid multipart/form-data: ${problem}`);

/**
 * @param {Uint8Array} bytes
 * @param {string} contentType
 */
export function parseForm(bytes, contentType) {
  const type = contentType.split(";")[0].trim().toLowerCase();
  const form = new FormData();
  if (type === "application/x-www-form-urlencoded") {
    for (const [name, value] of parseQuery(decodeUtf8(bytes, false))) form.append(name, value);
  } else if (type === "multipart/form-data") {
    for (const part of parts(bytes, parameters(contentType).get("boundary"))) form.append(...entry(part));
  } else {
    throw new TypeError(`the body is not a form: its content type is "${contentType}"`);
  }
  return form;
}

/**
 * The parameters of a header's value. Forms escape a quote as `%22`, so a backslash is an ordinary character.
 * @param {string} header
 * @returns {Map<string, string>}
 */
function parameters(header) {
  const matches = header.matchAll(/;\s*([\w*-]+)=(?:"([^"]*)"|([^;\s]*))/g);
  return new Map(matches.map(([, name, quoted, bare]) => [name.toLowerCase(), quoted ?? bare]));
}

/** @type {(bytes: Uint8Array, pattern: ArrayLike<number>, at: number) => boolean} */
function hasAt(bytes, pattern, at) {
  for (let index = 0; index < pattern.length; index++) if (bytes[at + index] !== pattern[index]) return false;
  return true;
}

/** @type {(bytes: Uint8Array, pattern: ArrayLike<number>, from: number) => number} */
function find(bytes, pattern, from) {
  let at = bytes.indexOf(pattern[0], from);
  while (at >= 0 && !hasAt(bytes, pattern, at)) at = bytes.indexOf(pattern[0], at + 1);
  return at;
}

/**
 * Yields each part with its headers, starting at the line break after its boundary.
 * @param {Uint8Array} bytes
 * @param {string | undefined} boundary
 */
function* parts(bytes, boundary) {
  if (!boundary) throw malformed("its content type has no boundary");
  const delimiter = new TextEncoder().encode(`\r\n--${boundary}`);
  // The first boundary needs no line break before it.
  let at = hasAt(bytes, delimiter.subarray(2), 0) ? -2 : find(bytes, delimiter, 0);
  while (at !== -1) {
    const start = at + delimiter.length;
    if (decodeUtf8(bytes.subarray(start, start + 2), false) === "--") return;
    at = find(bytes, delimiter, start);
    if (at !== -1) yield bytes.subarray(start, at);
  }
  throw malformed("the final boundary is missing");
}

/**
 * @param {Uint8Array} part
 * @returns {[name: string, value: string | File]}
 */
function entry(part) {
  const end = find(part, [CR, LF, CR, LF], 0);
  if (end < 0) throw malformed("the headers of a part do not end");
  const lines = decodeUtf8(part.subarray(0, end), false).split("\r\n");
  /** @param {string} prefix */
  const header = (prefix) => lines.find((line) => line.toLowerCase().startsWith(prefix))?.slice(prefix.length);
  const disposition = parameters(header("content-disposition:") ?? "");
  const [name, fileName] = ["name", "filename"].map((key) =>
    disposition.get(key)?.replace(/%(0A|0D|22)/g, decodeURIComponent),
  );
  if (name === undefined) throw malformed("a part has no name");
  const content = part.subarray(end + 4);
  if (fileName === undefined) return [name, decodeUtf8(content, false)];
  return [name, new File([content], fileName, { type: header("content-type:")?.trim() ?? "text/plain" })];
}
