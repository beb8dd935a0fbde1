// structuredClone. Only an ArrayBuffer can be transferred.

/** @type {Record<string, ErrorConstructor>} */
const ERRORS = { EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError };

/**
 * @template T
 * @param {T} value
 * @param {{ transfer?: Iterable<unknown> } | null} [options]
 * @returns {T}
 */
export function structuredClone(value, options) {
  const buffers = [...(options?.transfer ?? [])].filter((it) => it instanceof ArrayBuffer);
  if (buffers.some((buffer) => buffer.detached)) throw refusal("detached ArrayBuffer");
  const copy = clone(value, new Map());
  for (const buffer of new Set(buffers)) buffer.transfer(0);
  return copy;
}

/**
 * @param {any} value
 * @param {Map<object, unknown>} copies of the objects seen so far, which preserves cycles and shared references
 * @returns {any}
 */
function clone(value, copies) {
  if (typeof value === "symbol" || typeof value === "function") throw refusal(typeof value);
  if (typeof value !== "object" || value === null) return value;
  if (copies.has(value)) return copies.get(value);

  const copy = shell(value, copies);
  copies.set(value, copy);
  if (value instanceof Map) {
    for (const [key, item] of [...value]) copy.set(clone(key, copies), clone(item, copies));
  } else if (value instanceof Set) {
    for (const item of [...value]) copy.add(clone(item, copies));
  } else if (value instanceof Error) {
    for (const key of ["stack", "cause"]) {
      if (key in value) Object.defineProperty(copy, key, property(clone(Reflect.get(value, key), copies), false));
    }
  } else if (Array.isArray(copy) || Object.getPrototypeOf(copy) === Object.prototype) {
    // Assignment would treat the key `__proto__` specially.
    for (const key of Object.keys(value)) Object.defineProperty(copy, key, property(clone(value[key], copies), true));
  }
  return copy;
}

/**
 * A copy of an object without the values that it contains.
 * @param {any} value
 * @param {Map<object, unknown>} copies
 * @returns {any}
 */
function shell(value, copies) {
  if (Array.isArray(value)) return new Array(value.length);
  if (value instanceof Error)
    return new (Object.hasOwn(ERRORS, value.name) ? ERRORS[value.name] : Error)(value.message);
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  if (ArrayBuffer.isView(value)) {
    const length = "length" in value ? value.length : value.byteLength;
    return new (Reflect.get(globalThis, kind))(clone(value.buffer, copies), value.byteOffset, length);
  }
  switch (kind) {
    case "Object":
      return {};
    case "Map":
      return new Map();
    case "Set":
      return new Set();
    case "Date":
      return new Date(value.getTime());
    case "RegExp":
      return new RegExp(value.source, value.flags);
    case "ArrayBuffer":
      return value.slice(0);
    case "Blob":
      return new Blob([value], value);
    case "File":
      return new File([value], value.name, value);
    case "Boolean":
    case "Number":
    case "String":
    case "BigInt":
      return Object(value.valueOf());
    default:
      throw refusal(kind);
  }
}

/** @type {(value: unknown, enumerable: boolean) => PropertyDescriptor} */
const property = (value, enumerable) => ({ value, enumerable, writable: true, configurable: true });

/** @param {string} kind */
const refusal = (kind) => new DOMException(`a ${kind} cannot be cloned`, "DataCloneError");
