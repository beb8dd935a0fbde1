// Ed25519 for `crypto.subtle`. RFC 8410 defines the encoding of the keys.

import { ed25519 } from "picored:engine/libraries/ed25519.js";
import { OCTET_STRING, OID, element, read, unwrap, wrap } from "./key-formats.js";

const IDENTIFIER = element(OID, "2b6570");
const KEY_BYTES = 32;

// A run makes few signatures, so a large table of multiples costs more than it saves.
ed25519.Point.BASE.precompute(2);

/** @param {Uint8Array} d */
const fromSecret = (d) => ({ x: ed25519.getPublicKey(d), d });

/** @type {import("./subtle-algorithms.js").Scheme} */
export const scheme = {
  formats: ["raw", "pkcs8", "spki"],
  fields: ["x"],
  privateFields: ["d"],
  algorithm: ({ name }) => ({ name }),
  jwkHeader: () => ({ kty: "OKP", crv: "Ed25519", alg: "Ed25519" }),
  generate: () => fromSecret(ed25519.utils.randomSecretKey()),

  inspect({ x, d }) {
    if (x.length !== KEY_BYTES) throw new Error(`it does not have ${KEY_BYTES} bytes`);
    if (d && fromSecret(d).x.toHex() !== x.toHex()) throw new Error("its public and private parts do not match");
    return {};
  },

  decode(format, bytes) {
    const key = format === "raw" ? bytes : unwrap(format, bytes, IDENTIFIER);
    return format === "pkcs8" ? fromSecret(read(key, OCTET_STRING)[0]) : { x: key };
  },

  encode(format, { x, d }) {
    if (format === "raw") return x;
    return wrap(format, format === "pkcs8" ? element(OCTET_STRING, d.toHex()) : x.toHex(), IDENTIFIER);
  },

  signer: (_, { fields }) => ({
    sign: (message) => ed25519.sign(message, fields.d),
    // The strict rules of RFC 8032.
    verify: (signature, message) => ed25519.verify(signature, message, fields.x, { zip215: false }),
  }),
};
