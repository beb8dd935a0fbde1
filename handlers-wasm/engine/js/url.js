// URL, as the URL Standard specifies it, except for the rules for Windows drive letters in `file:` URLs.

import { ENTRIES, ON_CHANGE, wellFormed } from "./entry-list.js";
import { CONTROL, FRAGMENT, PATH, QUERY, SPECIAL_QUERY, USERINFO, percentEncode } from "./percent.js";
import { URLSearchParams, parseQuery } from "./search-params.js";
import { parseHost } from "./url-host.js";

/**
 * A parsed URL. `path` starts with `/`, is empty, or is opaque, as in `mailto:a@example.org`.
 * @typedef {{ scheme: string, username: string, password: string, host?: string, port: string, path: string,
 *   query?: string, fragment?: string }} Parts
 */

/** The special schemes, with their default ports. */
const PORTS = new Map(Object.entries({ http: "80", https: "443", ws: "80", wss: "443", ftp: "21", file: "" }));

/** @type {(url: Parts) => boolean} */
const isOpaque = (url) => url.host === undefined && !url.path.startsWith("/");
/** @type {(text: unknown) => string} */
const withoutBreaks = (text) => wellFormed(text).replace(/[\t\n\r]/g, "");
/** @type {(scheme: string, text: string) => string} */
const withSlashes = (scheme, text) => (PORTS.has(scheme) ? text.replaceAll("\\", "/") : text);
/** @type {(scheme: string, query: string) => string} */
const encodeQuery = (scheme, query) => percentEncode(query, PORTS.has(scheme) ? SPECIAL_QUERY : QUERY);

/**
 * Encodes a path and resolves its dot segments.
 * @param {string} path starts with `/`
 */
function normalPath(path) {
  /** @type {string[]} */
  const kept = [];
  const segments = percentEncode(path, PATH).split("/").slice(1);
  for (const [index, segment] of segments.entries()) {
    const dots = segment.replace(/%2e/gi, ".");
    if (dots === "..") kept.pop();
    if (dots !== "." && dots !== "..") kept.push(segment);
    else if (index === segments.length - 1) kept.push("");
  }
  return `/${kept.join("/")}`;
}

/**
 * @param {string} scheme
 * @param {string} digits
 */
function parsePort(scheme, digits) {
  if (!/^\d*$/.test(digits) || Number(digits) > 0xffff) return undefined;
  const port = digits && String(Number(digits));
  return port === PORTS.get(scheme) ? "" : port;
}

/**
 * Splits `HOST:PORT`. The port is undefined if there is no colon.
 * @param {string} text
 * @returns {[string, string | undefined]}
 */
function splitHost(text) {
  const colon = text.indexOf(":", text.startsWith("[") ? text.indexOf("]") : 0);
  return colon < 0 ? [text, undefined] : [text.slice(0, colon), text.slice(colon + 1)];
}

/**
 * @param {string} scheme
 * @param {string} text what is between `//` and the path
 */
function parseAuthority(scheme, text) {
  if (scheme === "file") {
    const host = text && parseHost(text, true);
    return host === undefined ? undefined : { host: host === "localhost" ? "" : host, port: "" };
  }
  const at = text.lastIndexOf("@");
  const [username, ...password] = text.slice(0, Math.max(at, 0)).split(":");
  const [name, digits] = splitHost(text.slice(at + 1));
  const [host, port] = [parseHost(name, PORTS.has(scheme)), parsePort(scheme, digits ?? "")];
  if (host === undefined || port === undefined || (host === "" && text !== "")) return undefined;
  return {
    username: percentEncode(username, USERINFO),
    password: percentEncode(password.join(":"), USERINFO),
    host,
    port,
  };
}

/**
 * @param {unknown} input
 * @param {Parts} [base]
 * @returns {Parts | undefined}
 */
function parse(input, base) {
  const text = withoutBreaks(input).replace(/^[\0- ]+|[\0- ]+$/g, "");
  const [, ownScheme, body, query, fragment] =
    /^(?:([a-z][a-z\d+.-]*):)?([^?#]*)(?:\?([^#]*))?(?:#(.*))?$/is.exec(text) ?? [];
  const scheme = ownScheme?.toLowerCase() ?? base?.scheme;
  if (scheme === undefined) return undefined;
  const isSpecial = PORTS.has(scheme);
  if (ownScheme !== undefined && !(isSpecial && scheme === base?.scheme)) base = undefined;
  if (base && isOpaque(base) && !text.startsWith("#")) return undefined;

  /** @type {Parts} */
  const url = { scheme, username: "", password: "", port: "", path: "", host: scheme === "file" ? "" : undefined };
  const rest = withSlashes(scheme, body);
  const isWeb = isSpecial && scheme !== "file";
  if (rest.startsWith("//") || (isWeb && !base)) {
    const [, authority, path] = (isWeb ? /^\/*([^/]*)(.*)$/s : /^\/\/([^/]*)(.*)$/s).exec(rest) ?? [];
    const parsed = parseAuthority(scheme, authority);
    if (!parsed) return undefined;
    Object.assign(url, parsed, { path: path || isSpecial ? normalPath(path || "/") : "" });
  } else if (base) {
    Object.assign(url, base);
    const folder = base.path.slice(0, base.path.lastIndexOf("/") + 1) || "/";
    if (rest !== "") Object.assign(url, { path: normalPath(rest[0] === "/" ? rest : folder + rest), query: undefined });
  } else if (rest.startsWith("/") || isSpecial) {
    url.path = normalPath(rest.startsWith("/") ? rest : `/${rest}`);
  } else {
    url.path = percentEncode(rest, CONTROL);
  }
  if (query !== undefined) url.query = encodeQuery(scheme, query);
  url.fragment = fragment && percentEncode(fragment, FRAGMENT);
  return url;
}

/**
 * @param {unknown} input
 * @param {unknown} base
 */
function parseWithBase(input, base) {
  if (base === undefined) return parse(input);
  const parsedBase = parse(base);
  return parsedBase && parse(input, parsedBase);
}

export class URL {
  /** @type {Parts} */
  #url;
  /** @type {URLSearchParams | undefined} */
  #searchParams;

  /**
   * @param {unknown} input
   * @param {unknown} [base]
   */
  constructor(input, base) {
    const url = parseWithBase(input, base);
    if (!url) throw new TypeError(`Invalid URL: ${`${input}`.replace(/[?#].*/s, "")}`);
    this.#url = url;
  }

  /** @type {(input: unknown, base?: unknown) => boolean} */
  static canParse(input, base) {
    return parseWithBase(input, base) !== undefined;
  }

  /** @type {(input: unknown, base?: unknown) => URL | null} */
  static parse(input, base) {
    return URL.canParse(input, base) ? new URL(input, base) : null;
  }

  get href() {
    const { scheme, username, password, host, path, query, fragment } = this.#url;
    const credentials = username || password ? `${username}${password && `:${password}`}@` : "";
    // Without a host, a path that starts with `//` would be read as one.
    const authority = host !== undefined ? `//${credentials}${this.host}` : path.startsWith("//") ? "/." : "";
    const [search, hash] = [query === undefined ? "" : `?${query}`, fragment === undefined ? "" : `#${fragment}`];
    return `${scheme}:${authority}${path}${search}${hash}`;
  }

  set href(value) {
    this.#url = new URL(value).#url;
    this.#updateSearchParams();
  }

  get origin() {
    return PORTS.get(this.#url.scheme) ? `${this.protocol}//${this.host}` : "null";
  }

  get protocol() {
    return `${this.#url.scheme}:`;
  }

  set protocol(value) {
    const url = this.#url;
    const scheme = /^[a-z][a-z\d+.-]*(?=:|$)/i.exec(withoutBreaks(value))?.[0].toLowerCase();
    if (!scheme || PORTS.has(scheme) !== PORTS.has(url.scheme)) return;
    if (scheme === "file" ? url.username || url.password || url.port : url.scheme === "file" && !url.host) return;
    url.scheme = scheme;
    if (url.port === PORTS.get(scheme)) url.port = "";
  }

  /** Whether the URL can have credentials and a port. */
  get #hasServer() {
    return Boolean(this.#url.host) && this.#url.scheme !== "file";
  }

  get username() {
    return this.#url.username;
  }

  set username(value) {
    if (this.#hasServer) this.#url.username = percentEncode(wellFormed(value), USERINFO);
  }

  get password() {
    return this.#url.password;
  }

  set password(value) {
    if (this.#hasServer) this.#url.password = percentEncode(wellFormed(value), USERINFO);
  }

  get host() {
    return this.port ? `${this.hostname}:${this.port}` : this.hostname;
  }

  set host(value) {
    this.#setHost(value, true);
  }

  get hostname() {
    return this.#url.host ?? "";
  }

  set hostname(value) {
    this.#setHost(value, false);
  }

  /**
   * @param {unknown} value
   * @param {boolean} allowsPort
   */
  #setHost(value, allowsPort) {
    const url = this.#url;
    const [name, port] = splitHost(withSlashes(url.scheme, withoutBreaks(value)).replace(/[/?#].*/s, ""));
    if (isOpaque(url) || name.includes("@") || (port !== undefined && (!allowsPort || url.scheme === "file"))) return;
    if (name === "" && (port !== undefined || url.username || url.password || url.port)) return;
    const parsed = parseAuthority(url.scheme, name);
    if (!parsed) return;
    url.host = parsed.host;
    if (port) this.port = port;
  }

  get port() {
    return this.#url.port;
  }

  set port(value) {
    const digits = `${value}` === "" ? "" : /^\d+/.exec(withoutBreaks(value))?.[0];
    if (this.#hasServer && digits !== undefined) this.#url.port = parsePort(this.#url.scheme, digits) ?? this.port;
  }

  get pathname() {
    return this.#url.path;
  }

  set pathname(value) {
    const url = this.#url;
    if (isOpaque(url)) return;
    const path = withSlashes(url.scheme, withoutBreaks(value));
    const staysEmpty = path === "" && url.host !== undefined && !PORTS.has(url.scheme);
    url.path = staysEmpty ? "" : normalPath(path.startsWith("/") ? path : `/${path}`);
  }

  get search() {
    return this.#url.query ? `?${this.#url.query}` : "";
  }

  set search(value) {
    this.#url.query =
      `${value}` === "" ? undefined : encodeQuery(this.#url.scheme, withoutBreaks(value).replace(/^\?/, ""));
    this.#updateSearchParams();
  }

  get searchParams() {
    if (!this.#searchParams) {
      const params = (this.#searchParams = new URLSearchParams());
      Object.defineProperty(params, ON_CHANGE, { value: () => (this.#url.query = `${params}` || undefined) });
      this.#updateSearchParams();
    }
    return this.#searchParams;
  }

  #updateSearchParams() {
    if (this.#searchParams) this.#searchParams[ENTRIES] = parseQuery(this.#url.query ?? "");
  }

  get hash() {
    return this.#url.fragment ? `#${this.#url.fragment}` : "";
  }

  set hash(value) {
    this.#url.fragment =
      `${value}` === "" ? undefined : percentEncode(withoutBreaks(value).replace(/^#/, ""), FRAGMENT);
  }

  toString() {
    return this.href;
  }

  toJSON() {
    return this.href;
  }

  get [Symbol.toStringTag]() {
    return "URL";
  }
}
