// `crypto.subtle` and CryptoKey: digests, and the rules that all signature schemes share. Each scheme is a module of its
// own, which is loaded when a script names it. The cryptography itself is in libraries.

import { require } from "picored:engine/native";
import { viewOf } from "./encoding.js";
import { hash, hashName, nameIn, unsupported } from "./subtle-algorithms.js";

/** @import { Fields, Parameters, Scheme } from "./subtle-algorithms.js" */

/**
 * The module of each scheme.
 * @type {Record<string, string>}
 */
const SCHEMES = { HMAC: "hmac", "RSASSA-PKCS1-v1_5": "rsa", "RSA-PSS": "rsa", ECDSA: "ecdsa", Ed25519: "ed25519" };
/** @type {Record<string, string[]>} */
const USAGES = { secret: ["sign", "verify"], private: ["sign"], public: ["verify"] };
/** @type {Record<string, string[]>} */
const FORMATS = { secret: ["raw", "jwk"], private: ["pkcs8", "jwk"], public: ["raw", "spki", "jwk"] };

/** @typedef {{ type: string, algorithm: Parameters, extractable: boolean, usages: string[], fields: Fields }} Key */

/** @type {WeakMap<object, Key>} */
const keys = new WeakMap();

/** @param {any} key */
function stateOf(key) {
  const state = keys.get(key);
  if (!state) throw new TypeError("expected a CryptoKey; is an `await` missing?");
  return state;
}

export class CryptoKey {
  constructor() {
    throw new TypeError("a CryptoKey comes from crypto.subtle.importKey or generateKey");
  }

  get type() {
    return stateOf(this).type;
  }

  get algorithm() {
    return structuredClone(stateOf(this).algorithm);
  }

  get extractable() {
    return stateOf(this).extractable;
  }

  get usages() {
    return [...stateOf(this).usages];
  }

  get [Symbol.toStringTag]() {
    return "CryptoKey";
  }
}

/** @type {(name: string) => Scheme} */
const schemeOf = (name) => require(`picored:engine/subtle-${SCHEMES[name]}.js`).scheme;

/** @type {(algorithm: any) => Parameters} */
const normalized = (algorithm) => ({
  ...(typeof algorithm === "object" && algorithm),
  name: nameIn(Object.keys(SCHEMES), algorithm),
});

/** @param {unknown} value */
function bytesOf(value) {
  const view = viewOf(value);
  if (!view) throw new TypeError("expected an ArrayBuffer or a typed array; encode a string with TextEncoder");
  return view;
}

/** @type {(fields: Fields) => string} */
const typeOf = (fields) => (fields.k ? "secret" : fields.d ? "private" : "public");

/** @type {(algorithm: Parameters, fields: Fields, extractable: unknown, usages: string[]) => CryptoKey} */
function newKey(algorithm, fields, extractable, usages) {
  const type = typeOf(fields);
  checkUsages(usages, type);
  if (usages.length === 0 && type !== "public") throw new DOMException(`a ${type} key needs a usage`, "SyntaxError");
  const key = Object.create(CryptoKey.prototype);
  keys.set(key, { type, algorithm, extractable: Boolean(extractable), usages: [...new Set(usages)], fields });
  return key;
}

/** @type {(usages: string[], type: string) => void} */
function checkUsages(usages, type) {
  const wrong = usages.find((usage) => !USAGES[type].includes(usage));
  if (wrong !== undefined) throw new DOMException(`this key cannot have the usage "${wrong}"`, "SyntaxError");
}

/** @type {(format: string) => void} */
function checkFormat(format) {
  if (!["raw", "pkcs8", "spki", "jwk"].includes(format)) throw new TypeError(`"${format}" is not a format for keys`);
}

/** @type {(key: unknown, parameters: Parameters, usage: string) => Key} */
function keyFor(key, { name }, usage) {
  const state = stateOf(key);
  const { algorithm, usages } = state;
  if (algorithm.name !== name) throw new DOMException(`the key is for ${algorithm.name}`, "InvalidAccessError");
  if (!usages.includes(usage)) throw new DOMException(`the key lacks the usage "${usage}"`, "InvalidAccessError");
  return state;
}

/**
 * Calls a scheme, and gives the errors of its library the name that the standard has for them.
 * @template T
 * @param {"DataError" | "OperationError"} name
 * @param {() => T} operation
 */
function failingAs(name, operation) {
  try {
    return operation();
  } catch (error) {
    if (error instanceof DOMException) throw error;
    throw new DOMException(`${name === "DataError" ? "invalid key" : "cannot sign"}: ${error.message}`, name);
  }
}

/** @type {(jwk: any, scheme: Scheme, algorithm: Parameters, extractable: unknown, usages: string[]) => Fields} */
function fromJwk(jwk, scheme, algorithm, extractable, usages) {
  const { kty, crv, alg } = scheme.jwkHeader(algorithm);
  // RFC 8037 has one name for all Edwards curves.
  const given = jwk.alg === "EdDSA" && kty === "OKP" ? alg : jwk.alg;
  if (jwk.kty !== kty) throw new Error(`its \`kty\` is not ${kty}`);
  if (crv && jwk.crv !== crv) throw new Error(`its \`crv\` is not ${crv}`);
  if (given !== undefined && given !== alg) throw new Error(`its \`alg\` is not ${alg}`);
  if (jwk.use !== undefined && jwk.use !== "sig" && usages.length > 0) throw new Error("its `use` is not sig");
  if (jwk.key_ops && !usages.every((it) => jwk.key_ops.includes(it))) throw new Error("its `key_ops` lack a usage");
  if (jwk.ext === false && extractable) throw new Error("it is not extractable");
  const names = [...scheme.fields, ...(jwk.d === undefined ? [] : scheme.privateFields)];
  return Object.fromEntries(
    names.map((name) => {
      if (typeof jwk[name] !== "string") throw new Error(`it has no \`${name}\``);
      return [name, Uint8Array.fromBase64(jwk[name].replaceAll("-", "+").replaceAll("_", "/"))];
    }),
  );
}

/** @param {Key} key */
function toJwk({ algorithm, fields, extractable, usages }) {
  const { alg, ...header } = schemeOf(algorithm.name).jwkHeader(algorithm);
  const options = /** @type {const} */ ({ alphabet: "base64url", omitPadding: true });
  const values = Object.fromEntries(Object.entries(fields).map(([name, bytes]) => [name, bytes.toBase64(options)]));
  // The standard exports no `alg` for ECDSA, whose keys are not tied to a hash.
  return { ...header, ...(header.kty !== "EC" && { alg }), ...values, key_ops: [...usages], ext: extractable };
}

export class SubtleCrypto {
  /**
   * @param {unknown} algorithm
   * @param {unknown} data
   */
  async digest(algorithm, data) {
    return hash(hashName(algorithm), bytesOf(data)).buffer;
  }

  /**
   * @param {string} format
   * @param {unknown} data
   * @param {unknown} algorithm
   * @param {unknown} extractable
   * @param {Iterable<string>} keyUsages
   */
  async importKey(format, data, algorithm, extractable, keyUsages) {
    checkFormat(format);
    const [parameters, usages] = [normalized(algorithm), [...keyUsages]];
    const scheme = schemeOf(parameters.name);
    const base = scheme.algorithm(parameters);
    if (format !== "jwk" && !scheme.formats.includes(format)) throw unsupported(`the format ${format} for ${base.name}`);
    const bytes = format === "jwk" ? undefined : bytesOf(data).slice();
    return failingAs("DataError", () => {
      const fields = bytes ? scheme.decode(format, bytes, base) : fromJwk(data, scheme, base, extractable, usages);
      return newKey({ ...base, ...scheme.inspect(fields, parameters) }, fields, extractable, usages);
    });
  }

  /**
   * @param {string} format
   * @param {unknown} key
   */
  async exportKey(format, key) {
    checkFormat(format);
    const state = stateOf(key);
    const { type, algorithm, fields } = state;
    const scheme = schemeOf(algorithm.name);
    if (!state.extractable) throw new DOMException("the key is not extractable", "InvalidAccessError");
    if (format === "jwk") return toJwk(state);
    if (!scheme.formats.includes(format)) throw unsupported(`the format ${format} for ${algorithm.name}`);
    if (!FORMATS[type].includes(format)) {
      throw new DOMException(`a ${type} key cannot be exported as ${format}`, "InvalidAccessError");
    }
    return scheme.encode(format, fields, algorithm).slice().buffer;
  }

  /**
   * @param {unknown} algorithm
   * @param {unknown} extractable
   * @param {Iterable<string>} keyUsages
   */
  async generateKey(algorithm, extractable, keyUsages) {
    const [parameters, usages] = [normalized(algorithm), [...keyUsages]];
    const scheme = schemeOf(parameters.name);
    const base = scheme.algorithm(parameters);
    checkUsages(usages, "secret");
    const fields = scheme.generate(parameters);
    if (fields.k) return newKey({ ...base, ...scheme.inspect(fields, parameters) }, fields, extractable, usages);
    const publicFields = Object.fromEntries(scheme.fields.map((name) => [name, fields[name]]));
    /** @param {string} usage */
    const only = (usage) => (usages.includes(usage) ? [usage] : []);
    return {
      publicKey: newKey(base, publicFields, true, only("verify")),
      privateKey: newKey(base, fields, extractable, only("sign")),
    };
  }

  /**
   * @param {unknown} algorithm
   * @param {unknown} key
   * @param {unknown} data
   */
  async sign(algorithm, key, data) {
    const [parameters, message] = [normalized(algorithm), bytesOf(data)];
    const signer = schemeOf(parameters.name).signer(parameters, keyFor(key, parameters, "sign"));
    return failingAs("OperationError", () => signer.sign(message)).slice().buffer;
  }

  /**
   * @param {unknown} algorithm
   * @param {unknown} key
   * @param {unknown} signature
   * @param {unknown} data
   */
  async verify(algorithm, key, signature, data) {
    const [parameters, bytes, message] = [normalized(algorithm), bytesOf(signature), bytesOf(data)];
    const signer = schemeOf(parameters.name).signer(parameters, keyFor(key, parameters, "verify"));
    try {
      return signer.verify(bytes, message);
    } catch {
      // The libraries throw if a signature is malformed.
      return false;
    }
  }

  get [Symbol.toStringTag]() {
    return "SubtleCrypto";
  }
}

for (const name of ["encrypt", "decrypt", "deriveBits", "deriveKey", "wrapKey", "unwrapKey"]) {
  const value = () => Promise.reject(unsupported(`crypto.subtle.${name}`));
  Object.defineProperty(SubtleCrypto.prototype, name, { value, writable: true, configurable: true });
}
