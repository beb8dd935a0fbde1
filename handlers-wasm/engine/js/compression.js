// CompressionStream, DecompressionStream, and the decompression of responses.

import { openCodec, stepCodec } from "picored:engine/native";
import { concat, viewOf } from "./encoding.js";
import { TransformPair } from "./text-streams.js";

/** @typedef {Uint8Array<ArrayBuffer>} Bytes */

/**
 * zlib's way to name a format.
 * @type {Record<string, number>}
 */
const WINDOW_BITS = { gzip: 31, deflate: 15, "deflate-raw": -15 };
const GZIP_MAGIC = 0x1f;
/** The host's limit for a body that is not compressed. */
const MAX_BODY_BYTES = 1 << 20;

/**
 * Returns a function that takes the input in parts. It throws a TypeError if the input is invalid or incomplete.
 * @param {boolean} compresses
 * @param {string} format
 * @param {(chunk: Bytes) => void} emit
 * @returns {(input: unknown, isLast: boolean) => void}
 */
function converter(compresses, format, emit) {
  if (!Object.hasOwn(WINDOW_BITS, format)) {
    throw new TypeError(`the format "${format}" is not supported, only ${Object.keys(WINDOW_BITS).join(", ")}`);
  }
  const open = () => openCodec(compresses, WINDOW_BITS[format]);
  let [codec, hasEnded] = [open(), false];
  return (input, isLast) => {
    let rest = viewOf(input);
    if (!rest) throw new TypeError("a chunk must be an ArrayBuffer or a typed array");
    for (;;) {
      if (hasEnded) {
        // A gzip file may have several members. Other bytes after the end are padding.
        if (format !== "gzip" || rest[0] !== GZIP_MAGIC) return;
        codec = open();
      }
      const [consumed, chunk, isEnd] = stepCodec(codec, rest, isLast);
      [rest, hasEnded] = [rest.subarray(consumed), isEnd];
      if (chunk.length > 0) emit(chunk);
      else if (!hasEnded && rest.length === 0) break;
    }
    if (isLast) throw new TypeError("the compressed data is incomplete");
  };
}

/**
 * @param {boolean} compresses
 * @param {string} format
 * @returns {Transformer}
 */
function transformer(compresses, format) {
  /** @type {TransformStreamDefaultController} */
  let output;
  const convert = converter(compresses, `${format}`, (chunk) => output.enqueue(chunk));
  return {
    start: (controller) => (output = controller),
    transform: (chunk) => convert(chunk, false),
    flush: () => convert(new Uint8Array(), true),
  };
}

export class CompressionStream extends TransformPair {
  /** @param {string} format */
  constructor(format) {
    super(transformer(true, format));
  }
}

export class DecompressionStream extends TransformPair {
  /** @param {string} format */
  constructor(format) {
    super(transformer(false, format));
  }
}

/**
 * @param {Uint8Array} body
 * @param {string} format
 */
export function decompressBody(body, format) {
  /** @type {Bytes[]} */
  const chunks = [];
  let length = 0;
  const convert = converter(false, format, (chunk) => {
    length += chunk.length;
    if (length > MAX_BODY_BYTES) throw new TypeError("the decompressed body is larger than 1 MiB");
    chunks.push(chunk);
  });
  convert(body, true);
  return concat(chunks);
}
