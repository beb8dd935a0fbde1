// Keeps the A and AAAA records of one name at Cloudflare equal to the published addresses, with Cloudflare's own SDK.
//
// Every run reads the records and writes all differences in one batch, whatever the event was. It deletes only addresses
// that the cluster has claimed. The host adds the API token, and the host retries.

import { APIConnectionError, APIError } from "cloudflare/core/error";
import { BaseRecords } from "cloudflare/resources/dns/records";
import { createClient } from "cloudflare/tree-shakable";
import { app, cluster, config, dnsRecord, invalid, optional, outcome, permanent, retry, retryAfter } from "picored";
import type { Description, Event, Outcome } from "picored";
import * as z from "zod";

const API = "https://api.cloudflare.com/client/v4";
const RECORDS_URL = `{api=${API}}/zones/{zone_id}/dns_records`;
const PAGE_SIZE = 100;
/** Error codes that mean the records changed after they were read: a record is gone, or a duplicate exists. */
const CHANGED_MEANWHILE = [81044, 81057, 81058];

export const description: Description = {
  name: "dns-cloudflare-ts",
  version: "0.1.0",
  summary: "Keeps a name at Cloudflare pointing to the healthy servers",
  wants: [
    { kind: "event", value: "member-*", reason: "Updates the records when a server joins, fails or leaves" },
    { kind: "event", value: "app-*", reason: "Updates the records when an application goes up or down" },
    { kind: "event", value: "reconcile", reason: "Repairs records that somebody else changed" },
    { kind: "cluster", value: "endpoints", reason: "The addresses to publish" },
    { kind: "http", value: `GET ${RECORDS_URL}`, reason: "Reads the records" },
    { kind: "http", value: `POST ${RECORDS_URL}/batch`, reason: "Writes the differences" },
    { kind: "secret", value: "bearer", reason: "An API token that may edit the zone's DNS" },
    { kind: "config", value: "zone_id", reason: "The zone's id, from its overview page" },
    { kind: "config", value: "record", reason: "The full name, such as www.example.org" },
    { kind: "config", value: "ttl", reason: "Optional: seconds that resolvers may keep a new record; default 60" },
    { kind: "config", value: "app", reason: "Needed if the handler sees several applications" },
    { kind: "config", value: "api", reason: "Optional: another address of the API" },
  ],
};

const Settings = z.object({
  api: z.url().default(API),
  zone_id: z.hex().length(32),
  record: z.string().min(1),
  ttl: z.coerce.number().int().min(30).max(86400).default(60),
});
type Settings = z.infer<typeof Settings>;

// The SDK does not validate answers, and a misread list must not lead to a deletion.
const Records = z.array(
  z.object({ id: z.string(), name: z.string(), type: z.string(), content: z.string(), ttl: z.number() }),
);

export default async function (event: Event): Promise<Outcome> {
  const settings = readSettings();
  // Only runs for the same application wait for each other.
  if (event.app !== null && event.app !== app()) {
    return outcome(false, `the event is not about ${app()}`, dnsRecord(""));
  }
  try {
    return await publish(settings);
  } catch (error) {
    throw toFailure(error);
  }
}

function readSettings(): Settings {
  const { data, error } = Settings.safeParse({ ...config, record: optional("ascii:record") ?? config.record });
  if (error) throw invalid(error.issues[0].path.join("."), error.issues[0].message);
  return { ...data, record: data.record.replace(/\.$/, "").toLowerCase() };
}

async function publish({ api, zone_id, record: name, ttl }: Settings): Promise<Outcome> {
  const wanted = cluster.endpoints(app());
  const published = new Set(wanted.endpoints.map(({ address }) => canonical(address)));
  const claimed = new Set(wanted.attributes.filter(([key]) => key === "claimed").map(([, text]) => canonical(text)));

  // The host replaces the placeholder with the real token.
  const client = createClient({ resources: [BaseRecords], baseURL: api, apiToken: "placeholder", maxRetries: 0 });
  const page = await client.dns.records.list({ zone_id, name: { exact: name }, per_page: PAGE_SIZE });
  if (page.result.length >= PAGE_SIZE) throw permanent(`${name} has ${PAGE_SIZE} records or more`);
  const found = Records.parse(page.result)
    .filter((record) => record.name === name && ["A", "AAAA"].includes(record.type))
    .map(({ id, content, ttl }) => ({ id, ttl, address: canonical(content) }));

  const added = [...published].filter((address) => !found.some((record) => record.address === address));
  // Two servers may have added the same address, and only its first record stays.
  const kept = [...published].flatMap((address) => found.find((record) => record.address === address) ?? []);
  const removed = found.filter((record) => claimed.has(record.address) && !kept.includes(record));
  const foreign = found.map(({ address }) => address).filter((address) => !claimed.has(address));
  const attributes = dnsRecord(name, foreign);
  if (added.length + removed.length === 0) return outcome(false, `${name} is up to date`, attributes);

  // Two servers that have lost touch would each delete the other's record, and leave the name empty. So a batch that
  // deletes also patches the records that stay. It is a transaction, and fails as a whole if one of them is gone.
  const staying = removed.length > 0 ? kept : [];
  await client.dns.records.batch({
    zone_id,
    deletes: removed.map(({ id }) => ({ id })),
    patches: staying.map((record) => ({ id: record.id, type: typeOf(record.address), name, ttl: record.ttl })),
    posts: added.map((content) => ({ type: typeOf(content), name, content, ttl })),
  });
  const changes = [
    ...added.map((address) => `added ${address}`),
    ...removed.map(({ address }) => `removed ${address}`),
  ];
  return outcome(true, `${name}: ${changes.join(", ")}`, attributes);
}

function typeOf(address: string): "A" | "AAAA" {
  return address.includes(":") ? "AAAA" : "A";
}

/** An IPv6 address has many spellings. */
function canonical(address: string): string {
  return address.includes(":") ? new URL(`http://[${address}]`).hostname.slice(1, -1) : address;
}

/** Decides by the status whether to retry. The engine decides for all other errors. */
function toFailure(error: unknown): unknown {
  if (!(error instanceof APIError) || error instanceof APIConnectionError) return error;
  const reason = `Cloudflare: status ${error.status}: ${error.errors[0]?.message ?? "no reason given"}`;
  const seconds = Number(error.headers?.get("retry-after"));
  if (error.status === 429 && seconds > 0) return retryAfter(seconds * 1000, reason);
  if (CHANGED_MEANWHILE.includes(error.errors[0]?.code ?? 0)) return retry(reason);
  return [408, 409, 429].includes(error.status) || error.status >= 500 ? retry(reason) : permanent(reason);
}
