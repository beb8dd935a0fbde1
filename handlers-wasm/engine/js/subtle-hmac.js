// HMAC for `crypto.subtle`.

import { hash, hashName, hashSuffix } from "./subtle-algorithms.js";

/** @type {import("./subtle-algorithms.js").Scheme} */
export const scheme = {
  formats: ["raw"],
  fields: ["k"],
  privateFields: [],
  algorithm: ({ name, hash }) => ({ name, hash: { name: hashName(hash) } }),
  jwkHeader: (algorithm) => ({ kty: "oct", alg: `HS${hashSuffix(algorithm)}` }),
  decode: (_, k) => ({ k }),
  encode: (_, { k }) => k,

  inspect({ k }, { length = 8 * k.length }) {
    if (k.length === 0) throw new Error("it is empty");
    if (Math.ceil(length / 8) !== k.length) throw new Error(`it does not have ${length} bits`);
    return { length };
  },

  generate({ hash, length }) {
    // The default is the hash function's block size.
    length ??= ["SHA-1", "SHA-256"].includes(hashName(hash)) ? 512 : 1024;
    if (!(length > 0)) throw new DOMException("the length of a key must be positive", "OperationError");
    return { k: crypto.getRandomValues(new Uint8Array(Math.ceil(length / 8))) };
  },

  signer(_, { algorithm, fields }) {
    /** @param {Uint8Array} message */
    const sign = (message) => hash(algorithm.hash.name, message, fields.k);
    // Comparing the MACs of both values keeps the time independent of where they differ.
    return { sign, verify: (signature, message) => sign(signature).toHex() === sign(sign(message)).toHex() };
  },
};
