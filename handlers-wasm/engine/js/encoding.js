// TextEncoder and TextDecoder, for UTF-8 only, and the other modules' functions on bytes.

import { decodeUtf8, encodeUtf8 } from "picored:engine/native";

const LABELS = ["utf-8", "utf8", "unicode-1-1-utf-8"];

/**
 * A view of the bytes of a buffer or of another view. Undefined for other values.
 * @param {unknown} value
 */
export function viewOf(value) {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return value instanceof ArrayBuffer ? new Uint8Array(value) : undefined;
}

/** @param {Uint8Array[]} parts */
export function concat(parts) {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  parts.reduce((offset, part) => (bytes.set(part, offset), offset + part.length), 0);
  return bytes;
}

/**
 * A byte stream with one chunk, which is produced at the first read.
 * @param {() => Uint8Array} produce
 * @param {() => void} [cancel]
 * @returns {ReadableStream<Uint8Array<ArrayBuffer>>}
 */
export function streamOf(produce, cancel) {
  /** @param {ReadableByteStreamController} controller */
  const pull = (controller) => {
    // The stream takes the chunk's buffer away from its owner.
    const chunk = produce().slice();
    if (chunk.length > 0) controller.enqueue(chunk);
    controller.close();
    controller.byobRequest?.respond(0);
  };
  return new ReadableStream({ type: "bytes", pull, cancel });
}

/**
 * The number of bytes at the end that more bytes could complete to a valid sequence.
 * @param {Uint8Array} bytes
 */
function incompleteTail(bytes) {
  for (let length = 1; length <= Math.min(3, bytes.length); length++) {
    const [first, second] = bytes.subarray(-length);
    if (first >= 0x80 && first < 0xc0) continue;
    const needed = first < 0xc2 || first > 0xf4 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    const [low, high] = [{ 0xe0: 0xa0, 0xf0: 0x90 }[first] ?? 0x80, { 0xed: 0x9f, 0xf4: 0x8f }[first] ?? 0xbf];
    return length < needed && (length === 1 || (second >= low && second <= high)) ? length : 0;
  }
  return 0;
}

export class TextEncoder {
  get encoding() {
    return "utf-8";
  }

  encode(text = "") {
    return encodeUtf8(`${text}`);
  }

  /**
   * @param {string} text
   * @param {Uint8Array} destination
   */
  encodeInto(text, destination) {
    const bytes = encodeUtf8(`${text}`);
    let written = Math.min(bytes.length, destination.length);
    while ((bytes[written] & 0xc0) === 0x80) written--;
    destination.set(bytes.subarray(0, written));
    return { read: decodeUtf8(bytes.subarray(0, written), false).length, written };
  }
}

export class TextDecoder {
  #fatal;
  #ignoreBOM;
  /** @type {Uint8Array} */
  #pending = new Uint8Array();
  #isAtStart = true;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    if (!LABELS.includes(`${label}`.trim().toLowerCase())) {
      throw new RangeError(`the encoding "${label}" is not supported, only UTF-8`);
    }
    this.#fatal = Boolean(fatal);
    this.#ignoreBOM = Boolean(ignoreBOM);
  }

  get encoding() {
    return "utf-8";
  }

  get fatal() {
    return this.#fatal;
  }

  get ignoreBOM() {
    return this.#ignoreBOM;
  }

  /** @param {ArrayBuffer | ArrayBufferView} input */
  decode(input = new Uint8Array(), { stream = false } = {}) {
    const view = viewOf(input);
    if (!view) throw new TypeError("decode needs an ArrayBuffer or a typed array");
    const bytes = this.#pending.length > 0 ? concat([this.#pending, view]) : view;
    const end = bytes.length - (stream ? incompleteTail(bytes) : 0);
    const skipsBOM = this.#isAtStart && !this.#ignoreBOM;
    this.#pending = bytes.slice(end);
    this.#isAtStart = !stream || (this.#isAtStart && end === 0);
    const text = decodeUtf8(bytes.subarray(0, end), this.#fatal);
    return skipsBOM && text.startsWith("\ufeff") ? text.slice(1) : text;
  }
}
