// Compares `crypto.subtle` with Node's. In Node, `cases` makes fresh keys and signatures, and records what each probe
// says about them. As a script, this file must say the same, whichever keys were drawn.

const { subtle } = crypto;
const MESSAGE = new TextEncoder().encode("web2 is down ✓");
const HASHES = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
const RSA = { modulusLength: 2048, publicExponent: Uint8Array.of(1, 0, 1) };

/** @type {SignatureAlgorithm[]} */
const ALGORITHMS = [
  ...HASHES.flatMap((hash, index) => [
    { name: "HMAC", hash },
    { name: "RSASSA-PKCS1-v1_5", hash, ...RSA },
    { name: "RSA-PSS", hash, saltLength: 16 * index, ...RSA },
  ]),
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-512" },
  { name: "ECDSA", namedCurve: "P-384", hash: "SHA-384" },
  { name: "ECDSA", namedCurve: "P-521", hash: "SHA-512" },
  { name: "Ed25519" },
];

/**
 * @typedef {object} Input a key and its signature of MESSAGE, from Node
 * @property {number} index into ALGORITHMS
 * @property {[KeyFormat, any][]} signing
 * @property {[KeyFormat, any][]} verifying
 * @property {string} signature
 * @property {[string, string]} [padded] for RSA, a message and its signature, which starts with a zero
 */

/** @type {(buffer: ArrayBuffer) => string} */
const toText = (buffer) => btoa(String.fromCharCode(...new Uint8Array(buffer)));
/** @type {(text: string) => Uint8Array} */
const toBytes = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
/** @type {(value: unknown) => any} */
const untyped = (value) => value;
/**
 * The name of a rejection. Node 20 misnames one of them.
 * @type {(promise: Promise<unknown>) => Promise<string>}
 */
const errorOf = (promise) =>
  promise.then(() => "none").catch(({ name }) => (name === "InvalidAccessException" ? "InvalidAccessError" : name));
/** @type {(value: object) => string} */
const sorted = (value) => JSON.stringify(Object.entries(value).sort());

/** @type {(format: KeyFormat, key: CryptoKey) => Promise<any>} */
const exported = async (format, key) =>
  format === "jwk" ? subtle.exportKey(format, key) : toText(await subtle.exportKey(format, key));

/** @type {(algorithm: SignatureAlgorithm, encoded: [KeyFormat, any], usage: KeyUsage) => Promise<CryptoKey>} */
const imported = (algorithm, [format, data], usage) =>
  subtle.importKey(format, format === "jwk" ? data : toBytes(data), algorithm, true, [usage]);

/** @param {SignatureAlgorithm} algorithm */
async function generated(algorithm) {
  const key = untyped(await subtle.generateKey(algorithm, true, ["sign", "verify"]));
  return /** @type {CryptoKeyPair} */ (key.privateKey ? key : { privateKey: key, publicKey: key });
}

/** @type {(algorithm: SignatureAlgorithm, key: CryptoKey) => Promise<[string, string]>} */
async function signedWithLeadingZero(algorithm, key) {
  for (let count = 0; ; count++) {
    const signature = await subtle.sign(algorithm, key, new TextEncoder().encode(`${count}`));
    if (new Uint8Array(signature)[0] === 0) return [btoa(`${count}`), toText(signature)];
  }
}

/** @type {Record<string, (algorithm: SignatureAlgorithm, input: Input) => Promise<unknown[]>>} */
const PROBES = {
  async "converts keys"(algorithm, input) {
    const results = [];
    for (const [encodings, usage] of /** @type {const} */ ([
      [input.signing, "sign"],
      [input.verifying, "verify"],
    ])) {
      for (const [index, encoded] of encodings.entries()) {
        const key = await imported(algorithm, encoded, usage);
        const [format, expected] = encodings[(index + 1) % encodings.length];
        const found = await exported(format, key);
        // Node 20 has the older name for the `alg` of Ed25519.
        const same = { key_ops: [], ...(algorithm.name === "Ed25519" && { alg: "" }) };
        const [a, b] = [found, expected].map((it) => (format === "jwk" ? sorted({ ...it, ...same }) : it));
        results.push(a === b);
        if (index === 0) results.push(key.type, key.usages, sorted(key.algorithm));
      }
    }
    return results;
  },

  async verifies(algorithm, input) {
    const [key, signature] = [await imported(algorithm, input.verifying[0], "verify"), toBytes(input.signature)];
    const wrong = [signature.with(5, signature[5] ^ 1), signature.slice(0, -1), signature.map(() => 0), new Uint8Array()];
    const results = [signature, ...wrong].map((it) => subtle.verify(algorithm, key, it, MESSAGE));
    return Promise.all([...results, subtle.verify(algorithm, key, signature, MESSAGE.subarray(1))]);
  },

  async "needs a signature's leading zero"(algorithm, { verifying, padded = ["", ""] }) {
    const [key, [message, signature]] = [await imported(algorithm, verifying[0], "verify"), padded.map(toBytes)];
    return Promise.all([signature, signature.subarray(1)].map((it) => subtle.verify(algorithm, key, it, message)));
  },

  async signs(algorithm, input) {
    const signature = await subtle.sign(algorithm, await imported(algorithm, input.signing[0], "sign"), MESSAGE);
    if (algorithm.name !== "ECDSA" && !algorithm.saltLength) return [toText(signature)];
    // These signatures are not unique. `verifies` has checked the verifier against Node.
    return [await subtle.verify(algorithm, await imported(algorithm, input.verifying[0], "verify"), signature, MESSAGE)];
  },

  async "generates keys"(algorithm) {
    const [pair, other] = [await generated(algorithm), await generated(algorithm)];
    const signature = await subtle.sign(algorithm, pair.privateKey, MESSAGE);
    const results = [pair, other].map(({ publicKey }) => subtle.verify(algorithm, publicKey, signature, MESSAGE));
    return [...(await Promise.all(results)), sorted(pair.privateKey.algorithm), pair.publicKey.usages];
  },

  async "refuses misuse"(algorithm, { signing, verifying }) {
    const [[format, data], [, jwk]] = [signing[0], signing[1]];
    const hidden = await subtle.importKey(format, toBytes(data), algorithm, false, ["sign"]);
    const other = algorithm.name === "Ed25519" ? "HMAC" : "Ed25519";
    const attempts = [
      subtle.exportKey("jwk", hidden),
      subtle.sign(other, hidden, MESSAGE),
      subtle.sign(algorithm, hidden, untyped("text")),
      subtle.sign(algorithm, await imported(algorithm, verifying[0], "verify"), MESSAGE),
      subtle.importKey(format, toBytes(data), algorithm, false, []),
      imported(algorithm, signing[0], untyped("encrypt")),
      imported(algorithm, [format, ""], "sign"),
      imported(algorithm, ["jwk", { ...jwk, kty: "other" }], "sign"),
      imported(algorithm, ["jwk", { ...jwk, alg: "other" }], "sign"),
      imported(algorithm, ["jwk", { ...jwk, ext: false }], "sign"),
      imported(algorithm, ["jwk", { ...jwk, use: "enc" }], "sign"),
      imported(algorithm, ["jwk", { ...jwk, key_ops: ["verify"] }], "sign"),
    ];
    return Promise.all(attempts.map(errorOf));
  },

  async "hashes the largest body"({ hash = "" }) {
    const sizes = [0, 55, 56, 64, 111, 112, 128, 1 << 20];
    const data = new Uint8Array((1 << 20) + 1).fill(7).fill(9, 0, 30);
    const key = await subtle.importKey("raw", data.subarray(0, 200), { name: "hmac", hash }, false, ["sign"]);
    const digests = sizes.map((size) => subtle.digest(hash, data.subarray(1, 1 + size)));
    return (await Promise.all([...digests, subtle.sign("HMAC", key, data)])).map(toText);
  },
};

/** @type {(probe: string, input: Input) => Promise<string>} */
const run = async (probe, input) => JSON.stringify(await PROBES[probe](ALGORITHMS[input.index], input));

/** The text of a file of cases. */
export async function cases() {
  const sections = [];
  for (const [index, algorithm] of ALGORITHMS.entries()) {
    const { name, hash = "", namedCurve = "" } = algorithm;
    const [isHmac, isRsa] = [name === "HMAC", name.startsWith("RSA")];
    const { privateKey, publicKey } = await generated(algorithm);
    /** @type {(key: CryptoKey, formats: KeyFormat[]) => Promise<[KeyFormat, any][]>} */
    const encodings = (key, formats) => Promise.all(formats.map(async (it) => [it, await exported(it, key)]));
    const input = {
      index,
      signing: await encodings(privateKey, [isHmac ? "raw" : "pkcs8", "jwk"]),
      verifying: await encodings(publicKey, isHmac ? ["raw", "jwk"] : isRsa ? ["spki", "jwk"] : ["spki", "jwk", "raw"]),
      signature: toText(await subtle.sign(algorithm, privateKey, MESSAGE)),
      padded: isRsa ? await signedWithLeadingZero(algorithm, privateKey) : undefined,
    };
    for (const probe of Object.keys(PROBES)) {
      if ((probe === "generates keys" && isRsa) || (probe === "hashes the largest body" && !isHmac)) continue;
      const isPadded = probe === "needs a signature's leading zero";
      if (isPadded && !isRsa) continue;
      // RFC 8017, section 8.1.2, refuses a signature that is shorter than the modulus. Node accepts it with PSS.
      const text = isPadded ? "[true,false]" : await run(probe, input);
      sections.push(`[[case]]
name = "${[name, namedCurve, hash, probe].filter(Boolean).join(" ")}"
config = { probe = "${probe}", input = '${JSON.stringify(input)}' }
expect = { done = "unchanged", text = '${text}' }`);
    }
  }
  return sections.join("\n\n");
}

export default async function () {
  const { required } = await import("picored");
  return run(required("probe"), JSON.parse(required("input")));
}
