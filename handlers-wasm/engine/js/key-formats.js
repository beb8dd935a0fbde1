// The containers for keys: PKCS #8 (RFC 5208) and SubjectPublicKeyInfo (RFC 5280). Encoded values are hexadecimal text.

import { DER } from "picored:engine/libraries/der.js";

export const [INTEGER, BIT_STRING, OCTET_STRING, OID, SEQUENCE] = [0x02, 0x03, 0x04, 0x06, 0x30];

/** @type {(tag: number, ...contents: string[]) => string} */
export const element = (tag, ...contents) => DER._tlv.encode(tag, contents.join(""));

/**
 * The contents of the first elements in some bytes, which must have these tags.
 * @type {(bytes: Uint8Array, ...tags: number[]) => Uint8Array[]}
 */
export function read(bytes, ...tags) {
  return tags.map((tag) => {
    const { v: content, l: rest } = DER._tlv.decode(tag, bytes);
    bytes = rest;
    return content;
  });
}

/** @type {(bytes: Uint8Array, ...tags: number[]) => Uint8Array[]} */
export const readSequence = (bytes, ...tags) => read(read(bytes, SEQUENCE)[0], ...tags);

/**
 * The key in a container.
 * @param {string} format `pkcs8` or `spki`
 * @param {Uint8Array} bytes
 * @param {string} identifier the expected contents of its AlgorithmIdentifier
 */
export function unwrap(format, bytes, identifier) {
  let found, key;
  try {
    if (format === "pkcs8") [, found, key] = readSequence(bytes, INTEGER, SEQUENCE, OCTET_STRING);
    else [found, key] = readSequence(bytes, SEQUENCE, BIT_STRING);
  } catch {
    const label = format === "pkcs8" ? "PRIVATE" : "PUBLIC";
    throw new Error(`it is not ${format} in DER, which is the base64 after "BEGIN ${label} KEY", decoded`);
  }
  if (found.toHex() !== identifier) throw new Error("it is for another algorithm or curve");
  // A bit string starts with the number of its unused bits.
  return format === "pkcs8" ? key : key.subarray(1);
}

/** @type {(format: string, key: string, identifier: string) => Uint8Array} */
export function wrap(format, key, identifier) {
  const algorithm = element(SEQUENCE, identifier);
  const contents =
    format === "pkcs8"
      ? [element(INTEGER, "00"), algorithm, element(OCTET_STRING, key)]
      : [algorithm, element(BIT_STRING, "00", key)];
  return Uint8Array.fromHex(element(SEQUENCE, ...contents));
}
