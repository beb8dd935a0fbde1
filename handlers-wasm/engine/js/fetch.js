// fetch, Request and Response, on the contract's `http.start`. The host checks each request against the grants, also
// each one that a redirect leads to.

import { require } from "picored:engine/native";
import { Body, defer, drain, isStream, peek, take } from "./body.js";
import { SAFE_METHODS, uncheckedFailures } from "./effects.js";
import { Headers, TOKEN } from "./headers.js";
import { startRequest } from "./loop.js";
import { URL } from "./url.js";

/** @import * as http from "picored:handler/http" */

const MAX_REDIRECTS = 20;
const REDIRECT_STATUSES = [301, 302, 303, 307, 308];
const EMPTY_STATUSES = [101, 103, 204, 205, 304];
/** The host sets most of these itself, and cannot redact secrets in a compressed body. Browsers drop them too. */
const DROPPED_HEADERS = ["accept-encoding", "connection", "content-length", "keep-alive", "transfer-encoding"];
const BODY_HEADERS = ["content-encoding", "content-language", "content-location", "content-type"];
/** The format of each content coding that is decompressed. */
const CODINGS = new Map(Object.entries({ gzip: "gzip", "x-gzip": "gzip", deflate: "deflate" }));
const CREDENTIAL_HEADERS = ["authorization", "cookie", "proxy-authorization"];

/**
 * The error for a request that cannot be sent as it is. Its `payload` is like the host's.
 * @param {string} reason
 */
const invalid = (reason) => Object.assign(new TypeError(reason), { payload: { kind: "invalid", reason } });

/** @param {unknown} input */
function absoluteUrl(input) {
  if (input === undefined) throw invalid("the URL is undefined; is a key missing in the handler's config?");
  let url;
  try {
    url = new URL(input);
  } catch {
    throw invalid(`"${withoutQuery(`${input}`)}" is not an absolute URL`);
  }
  if (url.username || url.password) throw invalid("a URL must not have credentials: let the host add them as a secret");
  return url.href;
}

/**
 * The query is omitted from messages, because it is long and may be confidential.
 * @param {string} url
 */
const withoutQuery = (url) => url.replace(/[?#].*/s, "");

export class Request extends Body {
  #method = "";
  #url = "";
  #redirect = "";
  /** @type {AbortSignal | undefined} */
  #signal;

  /**
   * @param {unknown} input
   * @param {RequestInit | null} [init]
   */
  constructor(input, init) {
    const source = input instanceof Request ? input : undefined;
    const url = source?.url ?? absoluteUrl(input);
    // The contract takes methods only in upper case.
    const method = `${init?.method ?? source?.method ?? "GET"}`.toUpperCase();
    if (!TOKEN.test(method)) throw invalid(`"${method}" is not a valid method`);
    const redirect = init?.redirect ?? source?.redirect ?? "follow";
    if (!["follow", "manual", "error"].includes(redirect)) throw invalid(`\`redirect\` cannot be "${redirect}"`);
    const body = init?.body ?? (source ? take(source) : null);
    if (body !== null && ["GET", "HEAD"].includes(method)) throw invalid(`a ${method} request cannot have a body`);
    super(body, new Headers(init?.headers ?? source?.headers));
    this.#method = method;
    this.#url = url;
    this.#redirect = redirect;
    this.#signal = init?.signal === undefined ? source && source.#signal : (init.signal ?? undefined);
  }

  get method() {
    return this.#method;
  }

  get url() {
    return this.#url;
  }

  get redirect() {
    return this.#redirect;
  }

  get signal() {
    return (this.#signal ??= new AbortController().signal);
  }

  clone() {
    if (this.bodyUsed) throw new TypeError("the body has already been read");
    return new Request(this, { body: peek(this) });
  }

  get [Symbol.toStringTag]() {
    return "Request";
  }
}

/**
 * What only a response from the host has. Its status may be one that the constructor refuses.
 * @type {WeakMap<Response, { method: string, url: string, status: number, redirected: boolean }>}
 */
const received = new WeakMap();

export class Response extends Body {
  #status;
  #statusText;
  #type = "default";

  /**
   * @param {unknown} [body]
   * @param {{ status?: number, statusText?: string, headers?: unknown } | null} [init]
   */
  constructor(body = null, init) {
    const status = Math.trunc(init?.status ?? 200);
    if (!(status >= 200 && status <= 599)) throw new RangeError("the status of a response must be from 200 to 599");
    if (body !== null && EMPTY_STATUSES.includes(status)) throw new TypeError(`status ${status} cannot have a body`);
    super(body, new Headers(init?.headers));
    this.#status = status;
    this.#statusText = `${init?.statusText ?? ""}`;
  }

  /**
   * @param {unknown} data
   * @param {ResponseInit} [init]
   */
  static json(data, init) {
    const text = JSON.stringify(data);
    if (text === undefined) throw new TypeError("the value cannot be serialised as JSON");
    const headers = new Headers(init?.headers);
    if (!headers.has("content-type")) headers.set("content-type", "application/json");
    return new Response(text, { ...init, headers });
  }

  static error() {
    const response = new Response();
    [response.#status, response.#type] = [0, "error"];
    return response;
  }

  /** @param {unknown} url */
  static redirect(url, status = 302) {
    const location = new URL(url).href;
    if (!REDIRECT_STATUSES.includes(status)) throw new RangeError(`status ${status} is not a redirect`);
    return new Response(null, { status, headers: { location } });
  }

  /** @returns {number} */
  get status() {
    uncheckedFailures.delete(this);
    return received.get(this)?.status ?? this.#status;
  }

  get statusText() {
    return received.has(this) ? (require("picored:engine/status.js").PHRASES[this.status] ?? "") : this.#statusText;
  }

  get ok() {
    return this.status >= 200 && this.status < 300;
  }

  get url() {
    return received.get(this)?.url ?? "";
  }

  get redirected() {
    return received.get(this)?.redirected ?? false;
  }

  get type() {
    return received.has(this) ? "basic" : this.#type;
  }

  clone() {
    if (this.bodyUsed) throw new TypeError("the body has already been read");
    const copy = new Response(peek(this), { statusText: this.statusText, headers: this.headers });
    [copy.#status, copy.#type] = [this.#status, this.#type];
    const facts = received.get(this);
    if (facts) received.set(copy, facts);
    return copy;
  }

  get [Symbol.toStringTag]() {
    return "Response";
  }
}

/**
 * A response in the terms of the contract, with the method and URL of its request. It does not use up the body.
 * @param {Response} response
 */
export function exchangeOf(response) {
  const { status, url } = response;
  const headers = [...response.headers];
  let body = new Uint8Array();
  try {
    const content = peek(response);
    if (content instanceof Uint8Array) body = content;
  } catch {
    // A body that cannot be decompressed must not hide the status.
  }
  return {
    subject: url ? `${received.get(response)?.method} ${withoutQuery(url)}` : "response",
    status,
    headers,
    body,
  };
}

/** @param {http.Response} answer */
function toResponse({ status, headers, body }) {
  const response = new Response(EMPTY_STATUSES.includes(status) ? null : body, { headers });
  const format = CODINGS.get(response.headers.get("content-encoding")?.toLowerCase() ?? "");
  if (format && body.length > 0) {
    defer(response, () => require("picored:engine/compression.js").decompressBody(body, format));
  }
  return response;
}

/**
 * Sends one request.
 * @param {http.Request} request
 * @param {AbortSignal} signal
 * @returns {Promise<http.Completion["outcome"]>}
 */
function exchange(request, signal) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const onAbort = () => (cancel(), reject(signal.reason));
    const cancel = startRequest(request, (outcome) => {
      signal.removeEventListener("abort", onAbort);
      resolve(outcome);
    });
    signal.addEventListener("abort", onAbort);
  });
}

/**
 * Rejects with a TypeError that has the host's error as its `payload`.
 * @param {unknown} input
 * @param {RequestInit} [init]
 */
export async function fetch(input, init) {
  // Created here, where the stack has the script's line.
  const error = new TypeError("fetch failed");
  const request = new Request(input, init);
  const { headers, redirect, signal } = request;
  let { method, url } = request;
  const content = take(request);
  let body = isStream(content) ? await drain(content) : (content ?? new Uint8Array());
  for (const name of DROPPED_HEADERS) headers.delete(name);
  // Libraries that sign requests set it. The host refuses any other value, with its reason.
  if (headers.has("host") && headers.get("host") === new URL(url).host) headers.delete("host");
  if (!headers.has("accept")) headers.set("accept", "*/*");
  if (!headers.has("user-agent")) headers.set("user-agent", navigator.userAgent);

  /** @param {http.HostError} payload */
  const failure = (payload) => {
    const subject = `${method} ${withoutQuery(url)}`;
    error.message = `fetch failed: ${subject}: ${payload.kind}: ${payload.reason}`;
    return Object.assign(error, { payload, request: subject });
  };

  for (let redirects = 0; ; redirects++) {
    url = url.replace(/#.*/s, "");
    const outcome = await exchange({ method, url, headers: [...headers], body }, signal);
    if (outcome.tag === "err") throw failure(outcome.val);
    const { status } = outcome.val;
    const location = outcome.val.headers.find(([name]) => name === "location")?.[1];
    if (redirect === "manual" || !REDIRECT_STATUSES.includes(status) || location === undefined) {
      const response = toResponse(outcome.val);
      received.set(response, { method, url, status, redirected: redirects > 0 });
      if (status >= 400 && !SAFE_METHODS.includes(method)) {
        uncheckedFailures.set(response, { origin: error, subject: `${method} ${withoutQuery(url)}`, status });
      }
      return response;
    }

    const target = URL.parse(location, url);
    if (redirect === "error") throw failure({ kind: "protocol", reason: "the answer is a redirect" });
    if (!target) throw failure({ kind: "protocol", reason: "the answer redirects to an invalid URL" });
    if (redirects === MAX_REDIRECTS) throw failure({ kind: "protocol", reason: "too many redirects" });
    if (status === 303 ? method !== "HEAD" : status < 303 && method === "POST") {
      [method, body] = ["GET", new Uint8Array()];
      for (const name of BODY_HEADERS) headers.delete(name);
    }
    if (target.origin !== new URL(url).origin) for (const name of CREDENTIAL_HEADERS) headers.delete(name);
    url = target.href;
  }
}
