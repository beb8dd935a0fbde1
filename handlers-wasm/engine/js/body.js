// The body of a Request or a Response. The host passes bodies whole, so there are no streams.

import { decodeUtf8, encodeUtf8, require } from "picored:engine/native";
import { viewOf } from "./encoding.js";

/** @import { Headers } from "./headers.js" */

const blobs = () => /** @type {typeof import("./blob.js")} */ (require("picored:engine/blob.js"));

/**
 * The bytes of a body, and its default content type.
 * @param {any} content
 * @returns {[Uint8Array<ArrayBuffer>, string]}
 */
function extract(content) {
  const view = viewOf(content);
  if (view) return [view.slice(), ""];
  switch (content[Symbol.toStringTag]) {
    case "URLSearchParams":
      return [encodeUtf8(`${content}`), "application/x-www-form-urlencoded;charset=UTF-8"];
    case "FormData":
      return extract(blobs().multipart(content));
    case "Blob":
    case "File":
      return [blobs().bytesOf(content).slice(), content.type];
  }
  const text = `${content}`;
  // Browsers would send this text, which is never what the author meant.
  if (typeof content === "object" && text === "[object Object]") {
    throw new TypeError("a body cannot be a plain object: use JSON.stringify");
  }
  return [encodeUtf8(text), "text/plain;charset=UTF-8"];
}

/**
 * The bytes of a body, without using it up. Null if there is no body.
 * @type {(body: Body) => Uint8Array<ArrayBuffer> | null}
 */
export let peek;

/**
 * Uses up a body, and returns its bytes. Null if there is no body.
 * @type {(body: Body) => Uint8Array<ArrayBuffer> | null}
 */
export let take;

export class Body {
  #bytes = /** @type {Uint8Array<ArrayBuffer> | null} */ (null);
  #isUsed = false;
  #headers;

  /**
   * @param {unknown} content
   * @param {Headers} headers get a content type if they have none
   */
  constructor(content, headers) {
    this.#headers = headers;
    if (content === null || content === undefined) return;
    const [bytes, type] = extract(content);
    this.#bytes = bytes;
    if (type && !headers.has("content-type")) headers.set("content-type", type);
  }

  static {
    peek = (body) => body.#bytes;
    take = (body) => {
      if (body.#isUsed) throw new TypeError("the body has already been read");
      body.#isUsed = body.#bytes !== null;
      return body.#bytes;
    };
  }

  get headers() {
    return this.#headers;
  }

  get bodyUsed() {
    return this.#isUsed;
  }

  async bytes() {
    return take(this) ?? new Uint8Array();
  }

  async arrayBuffer() {
    return (take(this) ?? new Uint8Array()).buffer;
  }

  async blob() {
    return new (blobs().Blob)([take(this) ?? ""], { type: this.#headers.get("content-type") ?? "" });
  }

  async text() {
    return this.#text();
  }

  // It does not await, so that the stack of a syntax error has the caller's line.
  async json() {
    return JSON.parse(this.#text());
  }

  #text() {
    const text = decodeUtf8(take(this) ?? new Uint8Array(), false);
    return text.startsWith("\ufeff") ? text.slice(1) : text;
  }
}
