// ECDSA for `crypto.subtle`. RFC 5480 and RFC 5915 define the encoding of the keys.

import { p256, p384, p521 } from "picored:engine/libraries/nist.js";
import { concat } from "./encoding.js";
import { BIT_STRING, INTEGER, OCTET_STRING, OID, SEQUENCE, element, readSequence, unwrap, wrap } from "./key-formats.js";
import { hash, hashName, nameIn } from "./subtle-algorithms.js";

/**
 * @import { Curve } from "picored:engine/libraries/nist.js"
 * @import { Fields, Parameters, Scheme } from "./subtle-algorithms.js"
 */

/** @type {Record<string, { curve: Curve, oid: string, alg: string }>} */
const CURVES = {
  "P-256": { curve: p256, oid: "2a8648ce3d030107", alg: "ES256" },
  "P-384": { curve: p384, oid: "2b81040022", alg: "ES384" },
  "P-521": { curve: p521, oid: "2b81040023", alg: "ES512" },
};
const EC_PUBLIC_KEY = "2a8648ce3d0201";
/** The tag of the public key inside a private one. */
const PUBLIC_KEY = 0xa1;
const UNCOMPRESSED = Uint8Array.of(4);
/** Web Crypto allows any hash with any curve, and both values of `s`. */
const OPTIONS = { prehash: false, lowS: false };

// A run makes few signatures, so a large table of multiples costs more than it saves.
for (const { curve } of Object.values(CURVES)) curve.Point.BASE.precompute(2);

/** @type {(parameters: Parameters) => string} */
const curveName = ({ namedCurve }) => nameIn(Object.keys(CURVES), namedCurve);
/** @type {(algorithm: Parameters) => string} */
const identifier = ({ namedCurve }) => element(OID, EC_PUBLIC_KEY) + element(OID, CURVES[namedCurve].oid);
/** @type {(fields: Fields) => Uint8Array} */
const pointOf = ({ x, y }) => concat([UNCOMPRESSED, x, y]);

/** @type {(point: Uint8Array) => Fields} */
function coordinates(point) {
  const middle = (point.length + 1) / 2;
  return { x: point.subarray(1, middle), y: point.subarray(middle) };
}

/**
 * The private keys whose public half was computed here, and needs no check.
 * @type {WeakSet<Fields>}
 */
const derived = new WeakSet();

/** @type {(curve: Curve, d: Uint8Array) => Fields} */
function fromSecret(curve, d) {
  const fields = { ...coordinates(curve.getPublicKey(d, false)), d };
  derived.add(fields);
  return fields;
}

/** @type {Scheme} */
export const scheme = {
  formats: ["raw", "pkcs8", "spki"],
  fields: ["x", "y"],
  privateFields: ["d"],
  algorithm: (parameters) => ({ name: parameters.name, namedCurve: curveName(parameters) }),
  jwkHeader: ({ namedCurve }) => ({ kty: "EC", crv: namedCurve, alg: CURVES[namedCurve].alg }),

  inspect(fields, parameters) {
    const { curve } = CURVES[curveName(parameters)];
    const point = pointOf(fields);
    curve.Point.fromBytes(point);
    if (fields.d && !derived.has(fields) && curve.getPublicKey(fields.d, false).toHex() !== point.toHex()) {
      throw new Error("its public and private parts do not match");
    }
    return {};
  },

  decode(format, bytes, algorithm) {
    const { curve } = CURVES[algorithm.namedCurve];
    const key = format === "raw" ? bytes : unwrap(format, bytes, identifier(algorithm));
    if (format === "pkcs8") return fromSecret(curve, readSequence(key, INTEGER, OCTET_STRING)[1]);
    return coordinates(curve.Point.fromBytes(key).toBytes(false));
  },

  encode(format, fields, algorithm) {
    if (format === "raw") return pointOf(fields);
    const point = pointOf(fields).toHex();
    if (format === "spki") return wrap(format, point, identifier(algorithm));
    const parts = [element(OCTET_STRING, fields.d.toHex()), element(PUBLIC_KEY, element(BIT_STRING, "00", point))];
    return wrap(format, element(SEQUENCE, element(INTEGER, "01"), ...parts), identifier(algorithm));
  },

  generate(parameters) {
    const { curve } = CURVES[curveName(parameters)];
    return fromSecret(curve, curve.utils.randomSecretKey());
  },

  signer(parameters, { algorithm, fields }) {
    const [{ curve }, name] = [CURVES[algorithm.namedCurve], hashName(parameters.hash)];
    return {
      sign: (message) => curve.sign(hash(name, message), fields.d, OPTIONS),
      verify: (signature, message) => curve.verify(signature, hash(name, message), pointOf(fields), OPTIONS),
    };
  },
};
