// Shows any value in one line, much as Node's console does.

import { origin } from "./positions.js";

const MAX_DEPTH = 4;
const MAX_ITEMS = 100;

/**
 * @param {any} value
 * @param {object[]} parents the objects that contain the value
 * @returns {string}
 */
export function inspect(value, parents = []) {
  switch (typeof value) {
    case "string":
      return `'${JSON.stringify(value)
        .slice(1, -1)
        .replace(/\\.|'/g, (it) => ({ '\\"': '"', "'": "\\'" })[it] ?? it)}'`;
    case "bigint":
      return `${value}n`;
    case "function":
      return value.name ? `[Function: ${value.name}]` : "[Function (anonymous)]";
    case "object":
      if (value === null) return "null";
      return parents.includes(value) ? "[Circular]" : inspectObject(value, [...parents, value]);
    default:
      return Object.is(value, -0) ? "-0" : String(value);
  }
}

/**
 * @param {any} value
 * @param {object[]} path the value and the objects that contain it
 */
function inspectObject(value, path) {
  const name = value[Symbol.toStringTag] ?? Object.getPrototypeOf(value)?.constructor?.name ?? "Object";
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? "Invalid Date" : value.toISOString();
  if (value instanceof RegExp || name === "URL") return String(value);
  if (path.length > MAX_DEPTH + 1) return `[${name}]`;

  /** @param {unknown} item */
  const show = (item) => inspect(item, path);
  /** @param {string[]} keys */
  const properties = (keys) =>
    list("{", keys, "}", (key) => `${/^[a-z_]\w*$/i.test(key) ? key : show(key)}: ${show(value[key])}`);
  const pairs = () => list("{", [...value], "}", (pair) => pair.map(show).join(" => "));

  if (value instanceof Error) {
    const place = origin(value);
    const cause = value.cause === undefined ? "" : `; caused by ${show(value.cause)}`;
    return `${value.name}: ${value.message}${place ? ` (${place})` : ""}${cause}`;
  }
  if (Array.isArray(value)) return list("[", value, "]", show);
  switch (name) {
    case "Request":
      return `Request ${properties(["method", "url"])}`;
    case "Response":
      return `Response ${properties(["status", "url", "headers"])}`;
    case "Set":
      return `Set(${value.size}) ${list("{", [...value], "}", show)}`;
    case "Map":
      return `Map(${value.size}) ${pairs()}`;
    case "Headers":
    case "URLSearchParams":
    case "FormData":
      return `${name} ${pairs()}`;
  }
  if (name.endsWith("Array") && "length" in value) return `${name}(${value.length}) ${list("[", value, "]", show)}`;
  return `${name === "Object" ? "" : `${name} `}${properties(Object.keys(value))}`;
}

/**
 * @template T
 * @param {string} open
 * @param {T[]} items
 * @param {string} close
 * @param {(item: T) => string} show
 */
function list(open, items, close, show) {
  const shown = Array.from(items.slice(0, MAX_ITEMS), (item) => show(item));
  if (items.length > MAX_ITEMS) shown.push(`... ${items.length - MAX_ITEMS} more items`);
  return shown.length > 0 ? `${open} ${shown.join(", ")} ${close}` : open + close;
}
