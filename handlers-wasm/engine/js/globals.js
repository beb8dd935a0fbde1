// Defines the web's globals. Except for the timers, each is loaded when a script first uses it.

import { require } from "picored:engine/native";
import { addTimer, removeTimer } from "./loop.js";

const MODULES = {
  blob: ["Blob", "File", "FormData"],
  clone: ["structuredClone"],
  compression: ["CompressionStream", "DecompressionStream"],
  console: ["console"],
  crypto: ["crypto"],
  encoding: ["TextDecoder", "TextEncoder"],
  events: ["AbortController", "AbortSignal", "Event", "EventTarget"],
  fetch: ["fetch", "Request", "Response"],
  headers: ["Headers"],
  "libraries/streams": [
    "ByteLengthQueuingStrategy",
    "CountQueuingStrategy",
    "ReadableByteStreamController",
    "ReadableStream",
    "ReadableStreamBYOBReader",
    "ReadableStreamBYOBRequest",
    "ReadableStreamDefaultController",
    "ReadableStreamDefaultReader",
    "TransformStream",
    "TransformStreamDefaultController",
    "WritableStream",
    "WritableStreamDefaultController",
    "WritableStreamDefaultWriter",
  ],
  "search-params": ["URLSearchParams"],
  subtle: ["CryptoKey", "SubtleCrypto"],
  "text-streams": ["TextDecoderStream", "TextEncoderStream"],
  url: ["URL"],
};

/** @type {(name: string, value: unknown) => unknown} */
const define = (name, value) => Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });

for (const [module, names] of Object.entries(MODULES)) {
  for (const name of names) {
    Object.defineProperty(globalThis, name, {
      get() {
        const value = require(`picored:engine/${module}.js`)[name];
        define(name, value);
        return value;
      },
      set(value) {
        // An object that inherits from the global one gets its own property, as it would if this were no accessor.
        if (this === globalThis) define(name, value);
        else Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
      },
      configurable: true,
    });
  }
}

/** @type {(repeats: boolean) => (callback: Function, delay?: unknown, ...args: unknown[]) => number} */
const timer =
  (repeats) =>
  (callback, delay, ...args) => {
    if (typeof callback !== "function") throw new TypeError("a timer needs a function as its first argument");
    return addTimer(() => callback(...args), delay, repeats);
  };

define("setTimeout", timer(false));
define("setInterval", timer(true));
define("clearTimeout", removeTimer);
define("clearInterval", removeTimer);
define("self", globalThis);
define("navigator", { userAgent: "picored-handler/0.1.0" });
