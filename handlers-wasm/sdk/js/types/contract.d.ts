// The interfaces of picored's contract. Generated from wit/handler.wit; do not edit.

/**
 * This node's view of the cluster. All calls of one run see the same snapshot, taken when the run began. `endpoints`
 * lists what should be published now, and `instances` says what is healthy.
 *
 * Later 0.1.x versions may add functions to this interface, but may not change its records.
 */
declare module "picored:handler/cluster" {
  /** A node of the cluster. */
  export interface Member {
    /** Unique in the cluster. */
    name: string;
    /** `alive`, `degraded` (answers over TCP only), `suspect`, `down` or `left`; expect unknown values. */
    status: string;
    /** The IP addresses that the member gossips from, as text. */
    addresses: string[];
    /**
     * `tag:KEY` for each tag of the member that the handler's `tags` grant. With the status `left`, `departure` is
     * `stopped`, `left` or `forgotten`, if that is known. A stopped server is still a member. Ignore unknown attributes.
     */
    attributes: [string, string][];
  }
  /** An address at which an application is served. */
  export interface Endpoint {
    /** The member's name. */
    member: string;
    /** IP address, as text, without port or brackets. */
    address: string;
    /** The application's `port` on that member, or else the port of its check; 0 if it has neither. */
    port: number;
    /**
     * `tag:KEY` for each granted tag: those of the member, overridden by those of the application on it. Ignore
     * unknown attributes.
     */
    attributes: [string, string][];
  }
  /** The wanted state of an application. Write all of it, or nothing. */
  export interface EndpointSet {
    /** An opaque identifier: equal revisions mean equal endpoints. */
    revision: string;
    /** Sorted by member and address. Never empty. */
    endpoints: Endpoint[];
    /**
     * `claimed`, once for each IP address that a known member has ever claimed for this application, published or not.
     * Any other address in the DNS record is foreign. A handler with files or actions also gets `unpublished`, once for
     * each other endpoint of the application: `STATE MEMBER ADDRESS PORT`, then `KEY=TEXT` for each granted tag, all
     * separated by spaces. The state is `standby`, `maintenance`, `failing` or `stopped`. Ignore unknown attributes.
     */
    attributes: [string, string][];
  }
  /** An application on one member. Since 0.1.3. */
  export interface Instance {
    /** The member's name. */
    member: string;
    /**
     * Expect other values than these:
     *
     * - `healthy`: its check passes.
     * - `failing`: the member answers, but the application fails its check or its observers' checks.
     * - `unreachable`: the member has failed, or is cut off from the cluster.
     * - `maintenance`: it is out of service for planned work, whatever its check says.
     * - `stopped`: the member's daemon was stopped cleanly, or is about to stop.
     * - `unknown`: this node cannot tell, for example before the first check.
     */
    health: string;
    /**
     * Whether `endpoints` lists the member. A healthy backup is not published, and a failing server stays published if
     * no other one works.
     */
    published: boolean;
    /**
     * `since`: when this node first saw that health, in RFC 3339 with milliseconds, UTC. `reason`: the error of the
     * failed check, if this node knows it; escape it, because it quotes the application. `tag:KEY`: as for an
     * endpoint. `cause`, if it is failing: `check` for the member's own check, or `observers`.
     * In maintenance, it is `check` while that check fails.
     *
     * `cached-with` is only for a handler with files or actions, and only on the instance of its own node while that is
     * not published. It names each other member that is in all DNS answers that may still lead here: until the TTL, the
     * provider's lag and eleven minutes have passed since the record last had this node. If there is none, `cached` says
     * why: `none` (no such answer is known), `alone` (one may have only this node) or `held`. Ignore unknown attributes.
     */
    attributes: [string, string][];
  }
  /** The node that runs the handler. A handler with actions gets the attribute `app` for each application on it. */
  export function node(): Member;
  /** All known members, sorted by name. */
  export function members(): Member[];
  /** The sorted names of the applications that this handler may see. */
  export function apps(): string[];
  /**
   * The endpoints to publish for an application. If it is unknown, not granted or has nothing to publish, the result
   * is an error with the reason, never an empty list.
   * @throws An `Error` whose `payload` has the type `string`.
   */
  export function endpoints(app: string): EndpointSet;
  /** An opaque identifier of the whole snapshot, except for `instances`. */
  export function revision(): string;
  /**
   * The application on each member that has it, sorted by member. It need not have addresses, nor ever have been
   * healthy. If no member has it or it is not granted, the result is an error with the reason, never an empty list.
   * Since 0.1.3.
   * @throws An `Error` whose `payload` has the type `string`.
   */
  export function instances(app: string): Instance[];
  const functions: { node: typeof node; members: typeof members; apps: typeof apps; endpoints: typeof endpoints; revision: typeof revision; instances: typeof instances };
  export default functions;
}
declare module "picored:handler/cluster@0.1.4" {
  export * from "picored:handler/cluster";
  export { default } from "picored:handler/cluster";
}

/** HTTP in one call, as a simpler alternative to `wasi:http`. The same grants and limits apply to both. */
declare module "picored:handler/http" {
  /** An HTTP request. */
  export interface Request {
    /** In upper case, such as `GET`. */
    method: string;
    /** Absolute, `http` or `https`. */
    url: string;
    /** Names and values. A header that the host sets, such as `host` or `content-length`, makes the request `invalid`. */
    headers: [string, string][];
    /** Empty for none. */
    body: Uint8Array;
  }
  /** An HTTP response. */
  export interface Response {
    /** Such as 200. */
    status: number;
    /** Names are lower case; a name may come more than once. */
    headers: [string, string][];
    /** As the server sent it, not decompressed, but with the host's secrets redacted. */
    body: Uint8Array;
  }
  /** Why there is no response. */
  export interface HostError {
    /**
     * `denied`: no grant allows the request. `invalid`: it is malformed. `resolve`: the name has no permitted address.
     * `connect`, `tls`, `timeout`, `protocol`: a failure at that stage. `too-large`: a body or header exceeds its
     * limit. `limit`: the run has exceeded its total for requests or responses. Expect unknown values.
     */
    kind: string;
    /** A human-readable message. For `denied`, it names the grant that would allow the request. */
    reason: string;
  }
  /** The end of a request that `start` began. Since 0.1.2. */
  export interface Completion {
    /** The number that `start` returned. */
    id: number;
    /** What `fetch` would have returned. */
    outcome: { tag: "ok"; val: Response } | { tag: "err"; val: HostError };
  }
  /**
   * Sends the request and waits for the whole response, whatever its status. Redirects are not followed.
   * @throws An `Error` whose `payload` has the type `HostError`.
   */
  export function fetch(request: Request): Response;
  /**
   * Begins a request without waiting for it, and returns its number, which counts from 0 in each run. Four requests
   * are in flight at a time, and the others wait in order. The call blocks only while the unfinished requests hold
   * more than 4 MiB. Requests that are unfinished when `handle` returns are cancelled. Since 0.1.2.
   */
  export function start(request: Request): number;
  /**
   * Waits until a started request has ended, and returns each one once. Returns none after `milliseconds`, also if no
   * request is in flight, so an event loop needs no other timer. Since 0.1.2.
   */
  export function wait(milliseconds: number): Completion | null;
  /**
   * Cancels a started request, so that `wait` never returns it. If it is in flight, its place becomes free, but the
   * server may have received it; if it still waits, it is not sent. It counts towards the run's limits either way.
   * A number that is unknown, or that `wait` has returned, is ignored. Since 0.1.2.
   */
  export function cancel(id: number): void;
  const functions: { fetch: typeof fetch; start: typeof start; wait: typeof wait; cancel: typeof cancel };
  export default functions;
}
declare module "picored:handler/http@0.1.4" {
  export * from "picored:handler/http";
  export { default } from "picored:handler/http";
}

/**
 * Files and commands on the node that runs the handler. A handler knows only their names. The operator's config has
 * the paths and commands, the shapes that lines and arguments must match, and the names that the handler may use.
 *
 * The time that a call waits does not count against the handler's timeout. A run can be repeated, so an action can run
 * more than once. Since 0.1.1.
 */
declare module "picored:handler/local" {
  /** Why a call failed. */
  export interface HostError {
    /**
     * `denied`: the name is not granted. `shape`: a line or an argument matches none of the allowed shapes. `check`:
     * the file's check command rejected the text. `failed`, `timeout`: the write or a command failed, or took too
     * long. `limit`: the run has made too many calls. `busy`: a rolling action waits for this server's turn, and the
     * handler runs again when that has come, whatever it returns now. Expect unknown values.
     */
    kind: string;
    /** A human-readable message. It has the output of a command that failed only with `share_output`. */
    reason: string;
  }
  /** The sorted names of the files that this handler may write. */
  export function files(): string[];
  /** The sorted names of the actions that this handler may run. */
  export function actions(): string[];
  /**
   * Replaces the text of a file (at most 256 KiB), then runs its check and reload commands. If one of them fails, the
   * old text is restored. Returns false if the file already had this text.
   * @throws An `Error` whose `payload` has the type `HostError`.
   */
  export function put(file: string, text: string): boolean;
  /**
   * Runs an action with these arguments and waits until it ends. Its output goes to the event log.
   * @throws An `Error` whose `payload` has the type `HostError`.
   */
  export function run(action: string, args: string[]): void;
  /**
   * Runs an action as `run` does, and returns its standard output, without the white space at its end and with
   * secrets redacted. The action's section must have `share_output = true`, or the call is `denied` and nothing runs.
   * More than 64 KiB are the error `limit`, because a part could be mistaken for the answer. Since 0.1.4.
   * @throws An `Error` whose `payload` has the type `HostError`.
   */
  export function output(action: string, args: string[]): string;
  const functions: { files: typeof files; actions: typeof actions; put: typeof put; run: typeof run; output: typeof output };
  export default functions;
}
declare module "picored:handler/local@0.1.4" {
  export * from "picored:handler/local";
  export { default } from "picored:handler/local";
}

/** The cluster-wide values that operators set with `picored set`, from the run's snapshot. Since 0.1.1. */
declare module "picored:handler/values" {
  /** A value that is set. */
  export interface Value {
    /** 1 to 256 letters, digits and `._:/+=@-`, never with `-` first. */
    text: string;
    /** An opaque identifier. It changes with each `picored set`, even if the text does not. */
    revision: string;
  }
  /** The sorted keys that this handler may read, whether they are set or not. */
  export function keys(): string[];
  /** The value of a key; none if it is not set or not granted. */
  export function get(key: string): Value | null;
  const functions: { keys: typeof keys; get: typeof get };
  export default functions;
}
declare module "picored:handler/values@0.1.4" {
  export * from "picored:handler/values";
  export { default } from "picored:handler/values";
}

declare module "wasi:config/store" {
  export type HostError = { tag: "upstream"; val: string } | { tag: "io"; val: string };
  /** @throws An `Error` whose `payload` has the type `HostError`. */
  export function get(key: string): string | null;
  /** @throws An `Error` whose `payload` has the type `HostError`. */
  export function getAll(): [string, string][];
  const functions: { get: typeof get; getAll: typeof getAll };
  export default functions;
}
declare module "wasi:config/store@0.2.0-rc.1" {
  export * from "wasi:config/store";
  export { default } from "wasi:config/store";
}

declare module "wasi:keyvalue/store" {
  export type HostError = { tag: "no-such-store" } | { tag: "access-denied" } | { tag: "other"; val: string };
  export interface KeyResponse {
    keys: string[];
    cursor: bigint | null;
  }
  export interface Bucket {
    /** @throws An `Error` whose `payload` has the type `HostError`. */
    get(key: string): Uint8Array | null;
    /** @throws An `Error` whose `payload` has the type `HostError`. */
    set(key: string, value: Uint8Array): void;
    /** @throws An `Error` whose `payload` has the type `HostError`. */
    delete(key: string): void;
    /** @throws An `Error` whose `payload` has the type `HostError`. */
    exists(key: string): boolean;
    /** @throws An `Error` whose `payload` has the type `HostError`. */
    listKeys(cursor: bigint | null): KeyResponse;
  }
  /** @throws An `Error` whose `payload` has the type `HostError`. */
  export function open(identifier: string): Bucket;
  const functions: { open: typeof open };
  export default functions;
}
declare module "wasi:keyvalue/store@0.2.0-draft" {
  export * from "wasi:keyvalue/store";
  export { default } from "wasi:keyvalue/store";
}

declare module "wasi:logging/logging" {
  export type Level = "trace" | "debug" | "info" | "warn" | "error" | "critical";
  export function log(level: Level, context: string, message: string): void;
  const functions: { log: typeof log };
  export default functions;
}
declare module "wasi:logging/logging@0.1.0-draft" {
  export * from "wasi:logging/logging";
  export { default } from "wasi:logging/logging";
}

declare module "wasi:clocks/wall-clock" {
  export interface Datetime {
    seconds: bigint;
    nanoseconds: number;
  }
  export function now(): Datetime;
  export function resolution(): Datetime;
  const functions: { now: typeof now; resolution: typeof resolution };
  export default functions;
}
declare module "wasi:clocks/wall-clock@0.2.12" {
  export * from "wasi:clocks/wall-clock";
  export { default } from "wasi:clocks/wall-clock";
}

declare module "wasi:io/poll" {
  export interface Pollable {
    ready(): boolean;
    block(): void;
  }
  export function poll(items: Pollable[]): number[];
  const functions: { poll: typeof poll };
  export default functions;
}
declare module "wasi:io/poll@0.2.12" {
  export * from "wasi:io/poll";
  export { default } from "wasi:io/poll";
}

declare module "wasi:clocks/monotonic-clock" {
  export type Pollable = import("wasi:io/poll").Pollable;
  export type Instant = bigint;
  export type Duration = bigint;
  export function now(): Instant;
  export function resolution(): Duration;
  export function subscribeInstant(when: Instant): Pollable;
  export function subscribeDuration(when: Duration): Pollable;
  const functions: { now: typeof now; resolution: typeof resolution; subscribeInstant: typeof subscribeInstant; subscribeDuration: typeof subscribeDuration };
  export default functions;
}
declare module "wasi:clocks/monotonic-clock@0.2.12" {
  export * from "wasi:clocks/monotonic-clock";
  export { default } from "wasi:clocks/monotonic-clock";
}

declare module "wasi:random/random" {
  export function getRandomBytes(len: bigint): Uint8Array;
  export function getRandomU64(): bigint;
  const functions: { getRandomBytes: typeof getRandomBytes; getRandomU64: typeof getRandomU64 };
  export default functions;
}
declare module "wasi:random/random@0.2.12" {
  export * from "wasi:random/random";
  export { default } from "wasi:random/random";
}

/** The functions that a handler exports. Released versions of this interface never change. */
declare module "picored:handler/guest" {
  /** A change in the cluster, or (`reconcile`) a request to check the state again. */
  export interface Event {
    /** Identical on all nodes for the same occurrence, except for `reconcile`. */
    id: string;
    /** `member-up`, `member-down`, `member-left`, `app-up`, `app-down` or `reconcile`. Do nothing for an unknown kind. */
    kind: string;
    /**
     * The application concerned, if any. A member's event is delivered once for each of its applications. Only runs
     * for the same application are serialised, so do not change anything that belongs to another one. The runs of a
     * handler that is granted files, actions or values never overlap on a node.
     */
    app: string | null;
    /** The member concerned, if any. */
    member: string | null;
    /** When this node learnt of it: RFC 3339 with milliseconds, UTC. */
    time: string;
    /** 1 on the first try, 16 on the last. */
    attempt: number;
    /** Empty so far. */
    payload: Uint8Array;
    /**
     * A `reconcile` may have a `cause`: `start`, `majority`, `values`, `endpoints`, `members` or `tags`. It is only a
     * hint, because a newer event replaces a waiting one: read the state from the snapshot.
     *
     * `replay` = `true` comes from `picored handler run --replay`: do again what the handler remembers as done.
     *
     * An event about a member has these, as of its first try, unless the member has changed again since:
     *
     * - `cause`, if it is down: `check`, `observers`, `unreachable`, `maintenance` or `stop`; and `reason`, the error
     *   of a failed check.
     * - `dns`, if the application has a DNS handler: whether the member is `in` the record, `out` of it, or `unknown`;
     *   and `dns-reason`, if that is not as it should be.
     * - `message`: the same facts in a few sentences for people. Escape it, because it quotes checks and providers.
     *
     * An incident (see `description`) also has `incident`, such as `server/NAME` or `dns`, and `incident-state`: `open`,
     * `update`, `resolved` or `test`. `picored help problems.incidents` lists all incidents. Those about a file or
     * action, a turn or a rollout have the `cause` `local`, `turn` or `rollout`. Ignore unknown attributes.
     */
    attributes: [string, string][];
  }
  /** The result of a successful run. */
  export interface Outcome {
    /** Whether the run changed anything outside the handler. */
    changed: boolean;
    /** One line for the event log, which shows 1 KiB of it. */
    text: string;
    /**
     * Facts for the host, in order. A DNS handler sets these after every write or read of its record:
     *
     * - `dns-record`: the record's full name, such as `www.example.org`. Repeat it for several names. It is
     *   empty if the run did not look at its record.
     * - `dns-foreign`: an IP address that stays in the preceding `dns-record` but is not `claimed`. Repeat it for each.
     * - `dns-ttl`: the seconds that resolvers may hold the preceding `dns-record`: the larger of the TTL that was
     *   read and the one that was written, plus the time that the provider may need to serve a change.
     * - `dns-missing`: a published address that the preceding `dns-record` lacks because the zone's operator has
     *   disabled it. Repeat it for each.
     * - `dns-warning`: one line of at most 200 bytes about a lasting problem of the zone, with its remedy. Set it in
     *   every run while the problem lasts.
     *
     * A handler without a DNS record, such as one for a floating address, may set `dns-warning` too, and:
     *
     * - `unusable-member`: the name of a member that it cannot publish. Repeat it for each. A run that names a
     *   member of the published set counts as a failed update. Any other successful run replaces the list.
     *
     * Any handler may set the first of these, and one with files or actions all:
     *
     * - `warning`: one line of at most 200 bytes about a lasting problem, with the server or application that causes
     *   it and the remedy. With files or actions it opens an incident. Set it in every run while the problem lasts.
     * - `stale` = `true`, beside `warning`: the run has left its file or service as it is, although it is out of date.
     * - `next-run-in`: the seconds, 5 or more, after which it gets a `reconcile` at the latest.
     * - `status-note`: one line of at most 200 bytes about what it is doing. `picored status` shows it on this node
     *   until the next run has ended, for 30 s at most.
     *
     * Other keys that start with `dns-` are reserved. The rest is free for the handler; the host ignores unknown keys.
     * It reads the first 256 attributes, and skips those whose key and value together exceed 512 bytes.
     */
    attributes: [string, string][];
  }
  /** A request to retry later. */
  export interface Delay {
    /** Counted from the end of this run. The host waits an hour at most; newer events of the application wait as well. */
    milliseconds: number;
    /** One line for the event log. */
    reason: string;
  }
  /**
   * Why a run failed, in one line for the event log, and whether to retry.
   *
   * A DNS handler that fails for some of its names ends the reason with `; up to date: NAME, NAME`: the full names
   * that now have the published addresses.
   */
  export type Failure = { tag: "retry"; val: string } | { tag: "retry-after"; val: Delay } | { tag: "permanent"; val: string };
  /** A permission that a handler requests. */
  export interface Want {
    /** `event`, `http`, `dns`, `config`, `secret`, `keyvalue`, `cluster`, `file`, `action`, `output`, `value` or `tag`. */
    kind: string;
    /**
     * The format depends on the kind. `event`: a name or pattern (`app-*`). `http`: `METHOD URL`, for everything that
     * starts with the URL; `{key}` stands for a config value, and `{key=default}` for an optional one. `config`: the
     * key. `secret`: the scheme with which the host adds it to requests, such as `bearer`. `keyvalue`: `default`, the
     * only bucket. `cluster`: the function. `file`, `action`: the name. `value`: the key. `tag`: the key or a pattern.
     * In these four, `{key}` stands for a config value too; if it is not set, the operator may grant any name.
     * `dns`: `SERVER ZONE NAME...`, for dynamic updates of these names. `output`: the name of an action whose
     * output the handler reads, which it must also request as an `action`. Since 0.1.4.
     */
    value: string;
    /** Shown to the operator. Without any `need:` attribute, `Optional` or `Needed if` at its start makes it optional. */
    reason: string;
  }
  /** A handler's metadata. The host keeps 1 KiB of each text. */
  export interface Description {
    /** Identical in all versions of the handler. */
    name: string;
    /** A semantic version, such as `1.2.0`. The host uses it to detect downgrades. */
    version: string;
    /** What the handler does, in one line. */
    summary: string;
    /** All requested permissions, at most 256. */
    wants: Want[];
    /**
     * `usual:KEY` lists the usual numbers for a config key, such as `1,60-86400`; `picored check` warns about others.
     * `incidents` = `true` asks for incidents instead of events: one delivery for each failure and one for its end, with
     * the attributes as of each try. Those about DNS updates, rollouts and tests have the kind `reconcile`.
     * `warnings` = `true` adds lasting warnings and the weekly reminder to those incidents.
     * `only-failures` = `true` omits the events of maintenance and clean stops. An application that is still broken when
     * the work ends gives `app-down` then. It has no effect on a handler that gets incidents or only the newest event.
     * `default-timeout` is the time limit of a run if the section sets none, from `1s` to `2m`.
     * `writes` = `dns` or `address` says that the handler maintains DNS records or a floating address.
     * `need:KIND VALUE` says when that want applies: `required` (the default) or `optional`, followed by ` if KEY=a,b`
     * if it is only for these values of a config key. Equal wants take their attributes in order.
     * The rest is free for the handler; the host ignores unknown keys.
     */
    attributes: [string, string][];
  }
}
declare module "picored:handler/guest@0.1.4" {
  export * from "picored:handler/guest";
}
