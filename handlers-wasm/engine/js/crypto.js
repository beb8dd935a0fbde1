// `crypto`: random numbers from the host, and `subtle`, which is loaded when a script first uses it.

import { require } from "picored:engine/native";
import { getRandomBytes } from "wasi:random/random";

const MAX_BYTES = 65536;

/** @type {unknown} */
let subtle;

export const crypto = {
  get subtle() {
    return (subtle ??= new (require("picored:engine/subtle.js").SubtleCrypto)());
  },

  // A script may bring its own implementation.
  set subtle(value) {
    subtle = value;
  },

  /**
   * @template {ArrayBufferView} T
   * @param {T} array
   */
  getRandomValues(array) {
    if (!ArrayBuffer.isView(array) || !/Int|Uint/.test(Object.prototype.toString.call(array))) {
      throw new DOMException("getRandomValues needs a typed array of integers", "TypeMismatchError");
    }
    if (array.byteLength > MAX_BYTES) {
      throw new DOMException(`getRandomValues fills at most ${MAX_BYTES} bytes`, "QuotaExceededError");
    }
    new Uint8Array(array.buffer, array.byteOffset, array.byteLength).set(getRandomBytes(BigInt(array.byteLength)));
    return array;
  },

  randomUUID() {
    const bytes = getRandomBytes(16n);
    // Version 4, variant 1.
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    return bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  },
};
