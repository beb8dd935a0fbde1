// TextEncoderStream and TextDecoderStream.

import { encodeUtf8 } from "picored:engine/native";
import { TextDecoder } from "./encoding.js";

/** The two ends of a TransformStream, for classes that the standards do not derive from it. */
export class TransformPair {
  #stream;

  /** @param {Transformer} transformer */
  constructor(transformer) {
    this.#stream = new TransformStream(transformer);
  }

  get readable() {
    return this.#stream.readable;
  }

  get writable() {
    return this.#stream.writable;
  }
}

export class TextEncoderStream extends TransformPair {
  constructor() {
    // A chunk may end between the halves of a surrogate pair.
    let pending = "";
    super({
      transform(chunk, output) {
        const text = `${pending}${chunk}`;
        const end = text.length - (/[\ud800-\udbff]/.test(text.slice(-1)) ? 1 : 0);
        pending = text.slice(end);
        if (end > 0) output.enqueue(encodeUtf8(text.slice(0, end)));
      },
      flush: (output) => pending && output.enqueue(encodeUtf8(pending)),
    });
  }

  get encoding() {
    return "utf-8";
  }
}

export class TextDecoderStream extends TransformPair {
  #decoder;

  /** @param {ConstructorParameters<typeof TextDecoder>} args */
  constructor(...args) {
    const decoder = new TextDecoder(...args);
    /** @type {(text: string, output: TransformStreamDefaultController) => unknown} */
    const emit = (text, output) => text && output.enqueue(text);
    super({
      transform: (chunk, output) => emit(decoder.decode(chunk ?? null, { stream: true }), output),
      flush: (output) => emit(decoder.decode(), output),
    });
    this.#decoder = decoder;
  }

  get encoding() {
    return this.#decoder.encoding;
  }

  get fatal() {
    return this.#decoder.fatal;
  }

  get ignoreBOM() {
    return this.#decoder.ignoreBOM;
  }
}
