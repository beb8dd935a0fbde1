// Keeps the A and AAAA records of some names at netcup pointed at the healthy servers.
// It has never run against the live service, so try it on a name without visitors first.

import { dns, permanent, required, retry } from "picored";

export const description = {
  name: "dns-netcup",
  version: "1.1.0",
  summary: "Keeps address records at netcup",
  wants: [
    { kind: "http", value: "POST {api}/endpoint.php", reason: "Logs in, and lists and changes records" },
    { kind: "secret", value: "json:/param/apikey", reason: "The API key" },
    { kind: "secret", value: "json:/param/apipassword", reason: "The API password, for the login" },
    { kind: "config", value: "api", reason: "The API's URL: https://ccp.netcup.net/run/webservice/servers" },
    { kind: "config", value: "customer", reason: "The customer number" },
    { kind: "config", value: "zone", reason: "The zone, such as example.org" },
    { kind: "config", value: "record", reason: "The names in the zone, such as www or @" },
    { kind: "config", value: "app", reason: "Optional: the application, if the handler sees several" },
  ],
  attributes: { writes: "dns", "default-timeout": "60s" },
};

/** @type {Promise<{ apisessionid: string }> | undefined} */
let login;
/** @type {number | undefined} */
let zoneTtl;

/**
 * Sends a command. The API reports a refusal in the body, with status 200.
 * @type {(action: string, fields?: object) => Promise<any>}
 */
async function command(action, fields) {
  const param = { customernumber: required("customer"), ...fields };
  const answer = await dns.api("POST", "/endpoint.php?JSON", { action, param });
  if (answer?.status === "success") return answer.responsedata;

  const reason = `${action}: ${answer?.longmessage ?? "the answer has no result"}`;
  if (answer?.status !== "error") throw retry(reason);
  // Repeated errors get a client blocked. The text is no guide here, because a wrong password is reported as a rate limit.
  if (action === "login") throw permanent(`${reason} (check the customer number, the API key and the API password)`);

  const isTemporary = /session|requests per minute/i.test(answer.longmessage ?? "");
  if (action === "infoDnsZone" && !isTemporary) throw permanent(`${reason} (check that the CCP has the zone ${dns.zone()})`);
  throw retry(reason);
}

/**
 * Sends a command about the zone. The first one of a run logs in, and a refused login is not repeated for the next name.
 * @type {(action: string, fields?: object) => Promise<any>}
 */
async function zoneCommand(action, fields) {
  login ??= command("login");
  const { apisessionid } = await login;
  return command(action, { apisessionid, domainname: dns.zone(), ...fields });
}

/**
 * Records that the command does not name stay as they are.
 * @param {object} record
 */
async function updateRecord(record) {
  await zoneCommand("updateDnsRecords", { dnsrecordset: { dnsrecords: [record] } });
}

export default dns.handler({
  // An estimate of the seconds until all name servers serve a change.
  lag: 1200,

  async listRecords(name) {
    zoneTtl ??= Number((await zoneCommand("infoDnsZone")).ttl);
    /** @type {any[]} */
    const records = (await zoneCommand("infoDnsRecords")).dnsrecords;
    return records
      .filter((it) => it.hostname.toLowerCase() === name && ["A", "AAAA"].includes(it.type))
      .map((it) => ({ id: it.id, original: it, name: it.hostname, address: it.destination, ttl: zoneTtl }));
  },

  async addRecord(name, type, address) {
    await updateRecord({ hostname: name, type, destination: address });
  },

  async removeRecord(record) {
    await updateRecord({ ...record.original, deleterecord: true });
  },

  async editRecord(record, address) {
    await updateRecord({ ...record.original, destination: address });
  },
});
