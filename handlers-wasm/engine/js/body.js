// The body of a Request or a Response. The host passes bodies whole, so a stream is read to its end before it is sent.

import { decodeUtf8, encodeUtf8, require } from "picored:engine/native";
import { uncheckedFailures } from "./effects.js";
import { concat, streamOf, viewOf } from "./encoding.js";

/**
 * @import { Headers } from "./headers.js"
 * @typedef {Uint8Array<ArrayBuffer>} Bytes
 * @typedef {Bytes | ReadableStream | null} Content
 */

const blobs = () => /** @type {typeof import("./blob.js")} */ (require("picored:engine/blob.js"));

/**
 * The content of a body, and its default content type.
 * @param {any} value
 * @returns {[Content, string]}
 */
function extract(value) {
  const view = viewOf(value);
  if (view) return [view.slice(), ""];
  switch (value[Symbol.toStringTag]) {
    case "ReadableStream":
      return [value, ""];
    case "URLSearchParams":
      return [encodeUtf8(`${value}`), "application/x-www-form-urlencoded;charset=UTF-8"];
    case "FormData":
      return extract(blobs().multipart(value));
    case "Blob":
    case "File":
      return [blobs().bytesOf(value).slice(), value.type];
  }
  const text = `${value}`;
  // Browsers would send this text, which is never what the author meant.
  if (typeof value === "object" && text === "[object Object]") {
    throw new TypeError("a body cannot be a plain object: use JSON.stringify");
  }
  return [encodeUtf8(text), "text/plain;charset=UTF-8"];
}

/** @type {(content: Content) => content is ReadableStream} */
export const isStream = (content) => content !== null && !(content instanceof Uint8Array);

/** @param {ReadableStream} stream */
export async function drain(stream) {
  const chunks = await Array.fromAsync(stream);
  if (!chunks.every((chunk) => chunk instanceof Uint8Array)) throw new TypeError("a body's stream must have bytes");
  return concat(chunks);
}

/** @param {Bytes} bytes */
function decode(bytes) {
  const text = decodeUtf8(bytes, false);
  return text.startsWith("\ufeff") ? text.slice(1) : text;
}

/**
 * The content of a body, which stays readable. Bytes are kept after they have been read.
 * @type {(body: Body) => Content}
 */
export let peek;

/**
 * Gives a body a function that produces its bytes when they are first needed.
 * @type {(body: Body, produce: () => Bytes) => void}
 */
export let defer;

/**
 * Uses up a body, and returns its content.
 * @type {(body: Body) => Content}
 */
export let take;

export class Body {
  #content = /** @type {Content} */ (null);
  /** @type {(() => Bytes) | undefined} */
  #produce;
  /** @type {ReadableStream | undefined} */
  #streamOfBytes;
  #isUsed = false;
  #headers;

  /**
   * @param {unknown} value
   * @param {Headers} headers get a content type if they have none
   */
  constructor(value, headers) {
    this.#headers = headers;
    if (value === null || value === undefined) return;
    const [content, type] = extract(value);
    this.#content = content;
    if (type && !headers.has("content-type")) headers.set("content-type", type);
  }

  static {
    defer = (body, produce) => (body.#produce = produce);
    peek = (body) => {
      if (body.#produce) [body.#content, body.#produce] = [body.#produce(), undefined];
      if (!isStream(body.#content) || body.#isUsed) return body.#content;
      const [kept, copy] = body.#content.tee();
      body.#content = kept;
      return copy;
    };
    take = (body) => {
      uncheckedFailures.delete(body);
      if (body.#isUsed) throw new TypeError("the body has already been read");
      body.#isUsed = body.#content !== null;
      return peek(body);
    };
  }

  get headers() {
    uncheckedFailures.delete(this);
    return this.#headers;
  }

  get body() {
    if (!(this.#content instanceof Uint8Array)) return this.#content;
    const cancel = () => void (this.#isUsed = true);
    return (this.#streamOfBytes ??= streamOf(() => /** @type {Bytes} */ (take(this)), cancel));
  }

  get bodyUsed() {
    return this.#isUsed;
  }

  bytes() {
    return this.#read((bytes) => bytes);
  }

  arrayBuffer() {
    return this.#read((bytes) => bytes.buffer);
  }

  blob() {
    return this.#read((bytes) => new (blobs().Blob)([bytes], { type: this.#headers.get("content-type") ?? "" }));
  }

  formData() {
    const type = this.#headers.get("content-type") ?? "";
    return this.#read((bytes) => require("picored:engine/form-parser.js").parseForm(bytes, type));
  }

  text() {
    return this.#read(decode);
  }

  json() {
    return this.#read((bytes) => JSON.parse(decode(bytes)));
  }

  /**
   * It awaits only a stream, so that the stack of a syntax error usually has the caller's line.
   * @template T
   * @param {(bytes: Bytes) => T} convert
   */
  async #read(convert) {
    const content = take(this);
    return convert(isStream(content) ? await drain(content) : (content ?? new Uint8Array()));
  }
}
