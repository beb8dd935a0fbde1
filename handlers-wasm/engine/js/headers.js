// Headers.

/** The syntax of a method, and of the name of a header. */
export const TOKEN = /^[\w!#$%&'*+.^`|~-]+$/;

/** @param {unknown} name */
function normalName(name) {
  if (!TOKEN.test(`${name}`)) throw new TypeError(`"${name}" is not a valid header name`);
  return `${name}`.toLowerCase();
}

/**
 * @param {unknown} name
 * @param {unknown} value
 */
function normalValue(name, value) {
  const text = `${value}`.replace(/^[\t\n\r ]+|[\t\n\r ]+$/g, "");
  // The value is not quoted, because it may be confidential.
  if (/[\0\n\r]/.test(text)) throw new TypeError(`the value of the header "${name}" has a line break or a NUL`);
  return text;
}

/**
 * The pairs in an iterable of pairs, or the properties of an object.
 * @param {any} init
 * @returns {unknown[][]}
 */
export function pairsOf(init) {
  if (Object(init) !== init) throw new TypeError("expected an object, or pairs of a name and a value");
  if (!init[Symbol.iterator]) return Object.entries(init);
  return Array.from(init, (item) => {
    const pair = typeof item === "object" ? [...item] : [];
    if (pair.length !== 2) throw new TypeError("each pair must have a name and a value");
    return pair;
  });
}

export class Headers {
  /** @type {Map<string, string[]>} */
  #values = new Map();

  /** @param {unknown} [init] */
  constructor(init = []) {
    for (const [name, value] of pairsOf(init)) this.append(name, value);
  }

  /** @type {(name: unknown, value: unknown) => void} */
  append(name, value) {
    const key = normalName(name);
    this.#values.set(key, [...(this.#values.get(key) ?? []), normalValue(name, value)]);
  }

  /** @type {(name: unknown, value: unknown) => void} */
  set(name, value) {
    this.#values.set(normalName(name), [normalValue(name, value)]);
  }

  /** @param {string} name */
  get(name) {
    const key = normalName(name);
    return this.#values.get(key)?.join(key === "cookie" ? "; " : ", ") ?? null;
  }

  getSetCookie() {
    return [...(this.#values.get("set-cookie") ?? [])];
  }

  /** @param {string} name */
  has(name) {
    return this.#values.has(normalName(name));
  }

  /** @param {string} name */
  delete(name) {
    this.#values.delete(normalName(name));
  }

  /** @returns {Generator<[string, string]>} */
  *entries() {
    for (const name of [...this.#values.keys()].sort()) {
      for (const value of name === "set-cookie" ? this.getSetCookie() : [this.get(name)]) {
        if (value !== null) yield [name, value];
      }
    }
  }

  keys() {
    return this.entries().map(([name]) => name);
  }

  values() {
    return this.entries().map(([, value]) => value);
  }

  /** @type {(callback: (value: string, name: string, headers: Headers) => void, self?: unknown) => void} */
  forEach(callback, self) {
    for (const [name, value] of this) callback.call(self, value, name, this);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  get [Symbol.toStringTag]() {
    return "Headers";
  }
}
