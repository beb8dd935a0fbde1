// What `crypto.subtle` and its signature schemes share: the interface of a scheme, the names of algorithms, and hashes.

import { digest } from "picored:engine/native";

/**
 * @typedef {Record<string, Uint8Array>} Fields the parts of a key, named as in a JWK
 * @typedef {{ name: string } & Record<string, any>} Parameters an algorithm whose name is normalized
 * @typedef {{ sign(message: Uint8Array): Uint8Array, verify(signature: Uint8Array, message: Uint8Array): boolean }} Signer
 */

/**
 * @typedef {object} Scheme
 * @property {string[]} formats besides `jwk`
 * @property {string[]} fields that every key has
 * @property {string[]} privateFields that a private key adds
 * @property {(parameters: Parameters) => Parameters} algorithm a key's `algorithm`, as far as the caller chooses it
 * @property {(fields: Fields, parameters: Parameters) => object} inspect validates a key, and returns the rest of that
 * @property {(algorithm: Parameters) => { kty: string, crv?: string, alg: string }} jwkHeader
 * @property {(format: string, bytes: Uint8Array, algorithm: Parameters) => Fields} decode
 * @property {(format: string, fields: Fields, algorithm: Parameters) => Uint8Array} encode
 * @property {(parameters: Parameters) => Fields} generate
 * @property {(parameters: Parameters, key: { algorithm: Parameters, fields: Fields }) => Signer} signer
 */

/** @type {Record<string, number>} */
const HASH_BYTES = { "SHA-1": 20, "SHA-256": 32, "SHA-384": 48, "SHA-512": 64 };
const ADVICE = "bundle a library that has it in plain JavaScript";

/** @param {string} subject */
export const unsupported = (subject) => new DOMException(`${subject} is not supported: ${ADVICE}`, "NotSupportedError");

/**
 * Finds an algorithm, which is a name in any case or an object with one.
 * @param {string[]} names
 * @param {any} algorithm
 */
export function nameIn(names, algorithm) {
  const given = typeof algorithm === "object" ? algorithm?.name : algorithm;
  if (given === undefined) throw new TypeError(`an algorithm is missing: name one of ${names.join(", ")}`);
  const name = names.find((known) => known.toLowerCase() === `${given}`.toLowerCase());
  if (name === undefined) throw unsupported(`"${given}", unlike ${names.join(", ")},`);
  return name;
}

/** @param {unknown} algorithm */
export const hashName = (algorithm) => nameIn(Object.keys(HASH_BYTES), algorithm);

/**
 * The hash of some data, or its HMAC if there is a key.
 * @type {(name: string, data: Uint8Array, key?: Uint8Array) => Uint8Array<ArrayBuffer>}
 */
export const hash = (name, data, key) => digest(HASH_BYTES[name], data, key);

/**
 * The end of a JWK's `alg`, such as the 256 of HS256.
 * @param {Parameters} algorithm
 */
export const hashSuffix = (algorithm) => algorithm.hash.name.slice("SHA-".length);
