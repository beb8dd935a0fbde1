/**
 * The attributes of an outcome whose run wrote or read the DNS record `name`, and left the addresses `foreign` in it.
 * @param {string} name
 * @param {string[]} foreign
 * @param {{ ttl?: number, lag?: number, missing?: string[] }} details `ttl` is the larger of the TTL that was read and the
 *   one written. `lag` is added to it: the seconds that the provider may need to serve a change. `missing` has the published
 *   addresses that the zone's operator has disabled.
 * @returns {Pairs}
 */
export function dnsRecord(name: string, foreign?: string[], { ttl, lag, missing }?: {
    ttl?: number;
    lag?: number;
    missing?: string[];
}): Pairs;
/**
 * The attribute for a lasting problem of the zone, with its remedy. The text is cut to one line of 200 bytes.
 * @param {string} text
 * @returns {Pairs}
 */
export function dnsWarning(text: string): Pairs;
/**
 * A config value, or undefined if it is missing or empty.
 * @param {string} key
 */
export function optional(key: string): string | undefined;
/**
 * A config value that must be set.
 * @param {string} key
 */
export function required(key: string): string;
/**
 * An integer from the config, from `least` to `most`. The default is `otherwise`.
 * @param {string} key
 * @param {number} otherwise
 * @param {number} least
 * @param {number} most
 */
export function number(key: string, otherwise: number, least: number, most: number): number;
/**
 * The application to publish: the value of the config key, or else the only application that this handler sees.
 * @param {string} key
 */
export function app(key?: string): string;
/**
 * The endpoints to publish for an application, by default for `app()`. If there are none, the run is retried.
 * @param {string} name
 * @returns {Endpoint[]}
 */
export function endpoints(name?: string): Endpoint[];
/**
 * The health of an application on each member that has it, sorted by member. If no member has it, the run is retried.
 * The default is `app()`, except that the config may also name an application that has never been healthy.
 * @param {string} name
 * @returns {Instance[]}
 */
export function instances(name?: string): Instance[];
/**
 * Sends a request with `json` as its body, and returns the text of a 2xx response. Anything else throws the matching
 * failure, which has the `kind` of the host's error if there was no response. It blocks, and does not follow redirects.
 * @param {string} method
 * @param {string} url
 * @param {{ headers?: Pairs, json?: unknown }} options
 */
export function send(method: string, url: string, { headers, json }?: {
    headers?: Pairs;
    json?: unknown;
}): string;
/**
 * Returns a response of `fetch` if its status is 2xx. Otherwise it throws a failure that quotes the body: `retry` for
 * 408, 429 and 5xx, `retryAfter` if the server says when, and `permanent` for the rest. The failure has the `status`, and
 * the start of the body as `quote`.
 * @template {AnyResponse} T
 * @param {T} response
 * @returns {T}
 */
export function ensureOk<T extends AnyResponse>(response: T): T;
/**
 * Untrusted text as one line, truncated for the log.
 * @param {string} text
 */
export function oneLine(text: string): string;
/**
 * A failure to throw: the host retries after its backoff. A reason is a string, or an error that was caught.
 * @type {(reason: unknown) => Failure}
 */
export const retry: (reason: unknown) => Failure;
/**
 * A failure to throw: the host retries no sooner than after this delay.
 * @type {(milliseconds: number, reason: unknown) => Failure}
 */
export const retryAfter: (milliseconds: number, reason: unknown) => Failure;
/**
 * A failure to throw: the host does not retry.
 * @type {(reason: unknown) => Failure}
 */
export const permanent: (reason: unknown) => Failure;
/**
 * A permanent failure about the value of a config key.
 * @type {(key: string, problem: string) => Failure}
 */
export const invalid: (key: string, problem: string) => Failure;
/**
 * The result of a successful run: whether it changed anything, and a line for the event log.
 * @type {(changed: boolean, text: string, attributes?: Pairs) => Outcome}
 */
export const outcome: (changed: boolean, text: string, attributes?: Pairs) => Outcome;
export namespace dns {
    function handler<Entry extends DnsEntry>(provider: DnsProvider<Entry>): (event: Event) => Promise<Outcome>;
    let api: (method: string, path: string, body?: unknown) => Promise<any>;
    let zone: () => string;
    let fullName: (name: string) => string;
}
export function guest(describe: () => Description, handle: Handler): {
    describe: () => Description;
    handle: Handler;
};
/**
 * Resolves after a delay, which counts against the handler's timeout.
 * @type {(milliseconds: number) => Promise<void>}
 */
export const sleep: (milliseconds: number) => Promise<void>;
/**
 * Logs a warning.
 * @type {(text: string) => void}
 */
export const warn: (text: string) => void;
/**
 * The handler's `[handler.config]`. Reading a key that is not set gives undefined; `required` fails instead.
 * @type {Readonly<Record<string, string | undefined>>}
 */
export const config: Readonly<Record<string, string | undefined>>;
/** This node's view of the cluster: `node()`, `members()`, `apps()`, `endpoints(app)`, `instances(app)` and `revision()`. */
export const cluster: {
    node: typeof import("picored:handler/cluster").node;
    members: typeof import("picored:handler/cluster").members;
    apps: typeof import("picored:handler/cluster").apps;
    endpoints: typeof import("picored:handler/cluster").endpoints;
    revision: typeof import("picored:handler/cluster").revision;
    instances: typeof import("picored:handler/cluster").instances;
};
/**
 * The IP addresses of `endpoints(name)`, each once.
 * @type {(name?: string) => string[]}
 */
export const addresses: (name?: string) => string[];
/**
 * The attributes of an event, a member, an endpoint or an instance as an object. A repeated key has its last value.
 * @type {(holder: { attributes: Pairs }) => Record<string, string | undefined>}
 */
export const attributes: (holder: {
    attributes: Pairs;
}) => Record<string, string | undefined>;
/**
 * The granted tags of a member, an endpoint or an instance.
 * @type {(holder: { attributes: Pairs }) => Map<string, string>}
 */
export const tags: (holder: {
    attributes: Pairs;
}) => Map<string, string>;
/**
 * An endpoint as `192.0.2.1:80` or `[2001:db8::1]:80`, which is the form that the shape `{endpoint}` matches.
 * @type {(endpoint: { address: string, port: number }) => string}
 */
export const socket: (endpoint: {
    address: string;
    port: number;
}) => string;
/**
 * A cluster-wide value, or undefined if it is not set or not granted.
 * @type {(key: string) => { text: string, revision: string } | undefined}
 */
export const value: (key: string) => {
    text: string;
    revision: string;
} | undefined;
export namespace storage {
    export function get(key: string): string | undefined;
    export function set(key: string, text: string): void;
    export let has: (key: string) => boolean;
    let _delete: (key: string) => void;
    export { _delete as delete };
    export let keys: () => string[];
}
/**
 * The file to write: the value of the config key, or else the only file that this handler is granted.
 * @type {(key?: string) => string}
 */
export const file: (key?: string) => string;
/**
 * The action to run: the value of the config key, or else the only action that this handler is granted.
 * @type {(key?: string) => string}
 */
export const action: (key?: string) => string;
/**
 * Replaces the text of a file, then runs its check and reload commands. Returns false if it already had this text. An
 * error throws the matching failure, which has the `kind` of the host's error.
 * @type {(name: string, text: string) => boolean}
 */
export const put: (name: string, text: string) => boolean;
/**
 * Runs an action and waits until it ends. It fails as `put` does.
 * @type {(name: string, args?: string[]) => void}
 */
export const run: (name: string, args?: string[]) => void;
/**
 * Runs an action as `run` does, and returns its standard output without the white space at its end. The action's section
 * must have `share_output = true`. A description requests it with two wants, of the kinds `action` and `output`.
 * @type {(name: string, args?: string[]) => string}
 */
export const output: (name: string, args?: string[]) => string;
/**
 * Percent-encodes a path segment or a query value.
 * @type {(text: string) => string}
 */
export const encoded: (text: string) => string;
/**
 * Encodes text as UTF-8.
 * @type {(text: string) => Uint8Array}
 */
export const encode: (text: string) => Uint8Array;
/**
 * Decodes UTF-8. Invalid sequences become U+FFFD.
 * @type {(bytes: Uint8Array) => string}
 */
export const decode: (bytes: Uint8Array) => string;
export type Pairs = [string, string][];
/**
 * What a handler is called with. `message` describes the event for people; escape it, because it quotes other systems.
 */
export type Event = import("picored:handler/guest").Event & {
    message: string;
};
export type Outcome = import("picored:handler/guest").Outcome;
export type Failure = import("picored:handler/guest").Failure;
export type Member = import("picored:handler/cluster").Member;
export type Endpoint = import("picored:handler/cluster").Endpoint;
/**
 * An application on one member. `health` is `healthy`, `failing`, `unreachable`, `maintenance`, `stopped` or `unknown`;
 * expect other values too. `since` is when this node first saw that health. `reason` is the error of the failed check,
 * if this node knows it; escape it, because it quotes the application.
 */
export type Instance = import("picored:handler/cluster").Instance & {
    since: Date;
    reason: string | undefined;
    tags: Record<string, string | undefined>;
};
/**
 * A permission that a handler requests. wit/handler.wit has the formats of `value`.
 */
export type Want = {
    kind: string;
    value: string;
    reason?: string;
};
/**
 * What a handler exports as `description`.
 */
export type Description = {
    name?: string;
    version?: string;
    summary?: string;
    wants?: Want[];
    attributes?: Pairs | Record<string, string>;
};
/**
 * A `Response`. If a library brings Node's types, `fetch` returns theirs, which differs from the engine's in details.
 */
export type AnyResponse = Pick<Response, "ok" | "status" | "redirected" | "bodyUsed" | "text">;
/**
 * What a handler can return: nothing, the outcome's text, a response whose status decides, an array of these, or an
 * outcome.
 */
export type Result = void | string | AnyResponse | (void | string | AnyResponse)[] | {
    changed?: boolean;
    text?: string;
    attributes?: Pairs | Record<string, string>;
};
/**
 * A handler's default export.
 */
export type Handler = (event: Event) => Result | Promise<Result>;
/**
 * An A or AAAA record. `name` is the API's name for it, either in the zone or in full. It may have more fields.
 */
export type DnsEntry = {
    id?: string | number;
    name: string;
    address: string;
    ttl?: number;
};
/**
 * A DNS provider's API. A name is one in the zone, such as `www` or `@`. Each function must throw if the API refuses.
 */
export type DnsProvider<Entry extends DnsEntry> = {
    /**
     * The lowest TTL that the provider accepts, 1 by default.
     */
    minTtl?: number | undefined;
    /**
     * The seconds until all its name servers serve a change, 60 by default.
     */
    lag?: number | undefined;
    /**
     * Returns all A and AAAA records of a name.
     */
    listRecords: (name: string) => Promise<Entry[]> | Entry[];
    /**
     * Adds one address.
     */
    addRecord: (name: string, type: "A" | "AAAA", address: string, ttl: number) => unknown;
    /**
     * Removes a record of the latest listing.
     */
    removeRecord: (record: Entry) => unknown;
    /**
     * Changes a record's address, and keeps its id.
     */
    editRecord?: ((record: Entry, address: string) => unknown) | undefined;
};
