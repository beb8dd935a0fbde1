// Blob, File and FormData.

import { encodeUtf8 } from "picored:engine/native";
import { TextDecoder, concat, streamOf, viewOf } from "./encoding.js";
import { EntryList, wellFormed } from "./entry-list.js";

/**
 * A blob's content, which must not be changed.
 * @type {(blob: Blob) => Uint8Array<ArrayBuffer>}
 */
export let bytesOf;

export class Blob {
  #bytes;
  #type;

  /** @param {Iterable<unknown>} parts */
  constructor(parts = [], { type = "" } = {}) {
    if (typeof parts !== "object") throw new TypeError("the parts of a Blob must be in an array");
    this.#bytes = concat(
      [...parts].map((it) => (it instanceof Blob ? it.#bytes : (viewOf(it) ?? encodeUtf8(`${it}`)))),
    );
    this.#type = /[^ -~]/.test(type) ? "" : `${type}`.toLowerCase();
  }

  static {
    bytesOf = (blob) => blob.#bytes;
  }

  get size() {
    return this.#bytes.length;
  }

  get type() {
    return this.#type;
  }

  /** @type {(start?: number, end?: number, type?: string) => Blob} */
  slice(start, end, type) {
    return new Blob([this.#bytes.subarray(start, end)], { type });
  }

  async bytes() {
    return this.#bytes.slice();
  }

  async arrayBuffer() {
    return this.#bytes.slice().buffer;
  }

  async text() {
    return new TextDecoder().decode(this.#bytes);
  }

  stream() {
    return streamOf(() => this.#bytes);
  }

  get [Symbol.toStringTag]() {
    return "Blob";
  }
}

export class File extends Blob {
  /**
   * @param {Iterable<unknown>} parts
   * @param {string} name
   */
  constructor(parts, name, { type = "", lastModified = Date.now() } = {}) {
    super(parts, { type });
    this.name = wellFormed(name);
    this.lastModified = lastModified;
  }

  get [Symbol.toStringTag]() {
    return "File";
  }
}

/** @type {(value: unknown, fileName?: string) => string | File} */
function formValue(value, fileName) {
  if (!(value instanceof Blob)) return wellFormed(value);
  return value instanceof File && fileName === undefined ? value : new File([value], fileName ?? "blob", value);
}

/** @extends {EntryList<string | File>} */
export class FormData extends EntryList {
  /** @type {(name: unknown, value: unknown, fileName?: string) => void} */
  append(name, value, fileName) {
    super.append(name, formValue(value, fileName));
  }

  /** @type {(name: unknown, value: unknown, fileName?: string) => void} */
  set(name, value, fileName) {
    super.set(name, formValue(value, fileName));
  }

  get [Symbol.toStringTag]() {
    return "FormData";
  }
}

/**
 * Encodes a form as `multipart/form-data`.
 * @param {FormData} form
 */
export function multipart(form) {
  const boundary = `picored-${crypto.randomUUID()}`;
  /** @param {string} text */
  const crlf = (text) => text.replace(/\r\n?|\n/g, "\r\n");
  /** @param {string} text */
  const quoted = (text) => `"${text.replace(/["\r\n]/g, encodeURIComponent)}"`;
  const parts = [...form].flatMap(([name, value]) => {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(crlf(name))}`;
    if (typeof value === "string") return [`${head}\r\n\r\n${crlf(value)}\r\n`];
    const type = value.type || "application/octet-stream";
    return [`${head}; filename=${quoted(value.name)}\r\nContent-Type: ${type}\r\n\r\n`, value, "\r\n"];
  });
  return new Blob([...parts, `--${boundary}--\r\n`], { type: `multipart/form-data; boundary=${boundary}` });
}
