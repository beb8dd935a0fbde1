// The ordered list of names and values that URLSearchParams and FormData share.

/** The key of an entry list's array. */
export const ENTRIES = Symbol("entries");
/** The key of a function that an entry list calls after each change. */
export const ON_CHANGE = Symbol("onChange");

/** @type {(value: unknown) => string} */
export const wellFormed = (value) => `${value}`.toWellFormed();

/** @template T */
export class EntryList {
  /** @type {[string, T][]} */
  #entries = [];

  get [ENTRIES]() {
    return this.#entries;
  }

  set [ENTRIES](entries) {
    this.#entries = entries;
  }

  [ON_CHANGE]() {}

  /** @type {(name: unknown, value: T) => void} */
  append(name, value) {
    this.#entries.push([wellFormed(name), value]);
    this[ON_CHANGE]();
  }

  /** @type {(name: unknown, value: T) => void} */
  set(name, value) {
    const key = wellFormed(name);
    const first = this.#entries.findIndex(([other]) => other === key);
    this.#entries = this.#entries.filter(([other]) => other !== key);
    this.#entries.splice(first < 0 ? this.#entries.length : first, 0, [key, value]);
    this[ON_CHANGE]();
  }

  /** @type {(name: unknown, value?: unknown) => void} */
  delete(name, value) {
    const isMatch = matcher(name, value);
    this.#entries = this.#entries.filter((entry) => !isMatch(entry));
    this[ON_CHANGE]();
  }

  /** @type {(name: unknown, value?: unknown) => boolean} */
  has(name, value) {
    return this.#entries.some(matcher(name, value));
  }

  /** @param {unknown} name */
  get(name) {
    return this.#entries.find(matcher(name))?.[1] ?? null;
  }

  /** @param {unknown} name */
  getAll(name) {
    return this.#entries.filter(matcher(name)).map(([, value]) => value);
  }

  /** @returns {Generator<[string, T]>} */
  *entries() {
    for (let index = 0; index < this.#entries.length; index++) yield [...this.#entries[index]];
  }

  keys() {
    return this.entries().map(([name]) => name);
  }

  values() {
    return this.entries().map(([, value]) => value);
  }

  /** @type {(callback: (value: T, name: string, list: unknown) => void, self?: unknown) => void} */
  forEach(callback, self) {
    for (const [name, value] of this) callback.call(self, value, name, this);
  }

  [Symbol.iterator]() {
    return this.entries();
  }
}

/** @type {(name: unknown, value?: unknown) => (entry: [string, unknown]) => boolean} */
function matcher(name, value) {
  const [key, text] = [wellFormed(name), value === undefined ? undefined : wellFormed(value)];
  return (entry) => entry[0] === key && (text === undefined || entry[1] === text);
}
