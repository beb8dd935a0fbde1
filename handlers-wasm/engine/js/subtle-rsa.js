// RSASSA-PKCS1-v1_5 and RSA-PSS for `crypto.subtle`. RFC 8017, appendix A.1, defines the encoding of the keys.

import * as rsa from "picored:engine/libraries/rsa.js";
import { INTEGER, OID, SEQUENCE, element, readSequence, unwrap, wrap } from "./key-formats.js";
import { hashName, hashSuffix } from "./subtle-algorithms.js";

/** rsaEncryption, with NULL as its parameters. */
const IDENTIFIER = `${element(OID, "2a864886f70d010101")}0500`;
const PUBLIC = ["n", "e"];
const PRIVATE = ["d", "p", "q", "dp", "dq", "qi"];

/** @type {Record<string, [rsa.Hash, rsa.Signer]>} */
const HASHES = {
  "SHA-1": [rsa.sha1, rsa.PKCS1_SHA1],
  "SHA-256": [rsa.sha256, rsa.PKCS1_SHA256],
  "SHA-384": [rsa.sha384, rsa.PKCS1_SHA384],
  "SHA-512": [rsa.sha512, rsa.PKCS1_SHA512],
};

/** @type {(bytes: Uint8Array) => bigint} */
const toNumber = (bytes) => BigInt(`0x0${bytes.toHex()}`);

/** @type {import("./subtle-algorithms.js").Scheme} */
export const scheme = {
  formats: ["pkcs8", "spki"],
  fields: PUBLIC,
  privateFields: PRIVATE,
  algorithm: ({ name, hash }) => ({ name, hash: { name: hashName(hash) } }),
  jwkHeader: (it) => ({ kty: "RSA", alg: `${it.name === "RSA-PSS" ? "PS" : "RS"}${hashSuffix(it)}` }),

  inspect(fields) {
    const [n, e] = [toNumber(fields.n), toNumber(fields.e)];
    // With an exponent of 1, every message would be its own signature.
    if (e < 3n || e >= n || e % 2n === 0n) throw new Error("its public exponent is invalid");
    if (fields.d && toNumber(fields.p) * toNumber(fields.q) !== n) throw new Error("its primes do not fit its modulus");
    return { modulusLength: n.toString(2).length, publicExponent: fields.e.slice() };
  },

  // DER puts a zero before a number whose first bit is set, and JWK does not.
  decode(format, bytes) {
    const names = format === "pkcs8" ? ["version", ...PUBLIC, ...PRIVATE] : PUBLIC;
    const numbers = readSequence(unwrap(format, bytes, IDENTIFIER), ...names.map(() => INTEGER));
    const fields = Object.fromEntries(numbers.map((it, index) => [names[index], it.subarray(it[0] === 0 ? 1 : 0)]));
    delete fields.version;
    return fields;
  },

  encode(format, fields) {
    const names = format === "pkcs8" ? [...PUBLIC, ...PRIVATE] : PUBLIC;
    const numbers = names.map((name) => element(INTEGER, fields[name][0] & 0x80 ? "00" : "", fields[name].toHex()));
    return wrap(format, element(SEQUENCE, format === "pkcs8" ? element(INTEGER, "00") : "", ...numbers), IDENTIFIER);
  },

  generate() {
    throw new DOMException(
      "generating an RSA key takes longer than a run may: import one, or use ECDSA or Ed25519",
      "NotSupportedError",
    );
  },

  signer({ name, saltLength }, { algorithm, fields }) {
    if (name === "RSA-PSS" && !(Number.isInteger(saltLength) && saltLength >= 0)) {
      throw new TypeError("RSA-PSS needs a `saltLength` in bytes");
    }
    const [hash, pkcs1] = HASHES[algorithm.hash.name];
    const padding = name === "RSA-PSS" ? rsa.PSS(hash, rsa.mgf1(hash), saltLength) : pkcs1;
    const n = toNumber(fields.n);
    return {
      sign: (message) => padding.sign({ n, d: toNumber(fields.d) }, message),
      verify: (signature, message) => padding.verify({ n, e: toNumber(fields.e) }, message, signature),
    };
  },
};
