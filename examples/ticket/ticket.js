// Opens an issue in Gitea or Forgejo for each incident, adds its updates, and closes the issue at the all-clear.
//
// Any server may send the next notice, and a notice can arrive twice. So the script stores nothing, and asks the tracker.

import { attributes, encoded, required, send } from "picored";

const ISSUES = "{url}/api/v1/repos/{owner}/{repo}/issues";

export const description = {
  name: "ticket",
  version: "1.0.0",
  summary: "Opens and closes one issue in Gitea or Forgejo for each incident",
  wants: [
    { kind: "event", value: "app-*", reason: "Reports applications" },
    { kind: "event", value: "member-*", reason: "Reports servers without an application" },
    { kind: "http", value: "GET {url}/api/v1/user", reason: "Learns its own user name" },
    { kind: "http", value: `GET ${ISSUES}`, reason: "Finds the incident's issue" },
    { kind: "http", value: `POST ${ISSUES}`, reason: "Opens an issue, and comments on it" },
    { kind: "http", value: `PATCH ${ISSUES}`, reason: "Closes the issue" },
    { kind: "secret", value: "token", reason: "An access token with the scopes write:issue and read:user" },
    { kind: "config", value: "url", reason: "The tracker, such as https://git.example.org" },
    { kind: "config", value: "owner", reason: "The user or organization that has the repository" },
    { kind: "config", value: "repo", reason: "The repository's name" },
  ],
  attributes: { incidents: "true", "default-timeout": "30s" },
};

/** @typedef {{ number: number, body: string }} Issue */

/** @param {import("picored").Event} event */
export default function (event) {
  const { incident, "incident-state": state, cause } = attributes(event);
  if (!incident) return "not an incident";

  const marker = `<!-- picored ${incident} -->`;
  const text = asCode(event.message);
  const isPlanned = cause === "maintenance" || cause === "stop";
  const isRecovery = state === "resolved" || (state === "update" && event.kind.endsWith("-up"));

  let issue = findOpenIssue(marker);
  if (issue) {
    commentOnce(issue, text);
  } else if (isPlanned || isRecovery) {
    return `${incident} needs no issue`;
  } else {
    issue = /** @type {Issue} */ (issues("POST", "", { title: `Incident: ${incident}`, body: `${marker}\n\n${text}` }));
  }
  if (state !== "resolved" && state !== "test") return `#${issue.number} is open for ${incident}`;

  issues("PATCH", `/${issue.number}`, { state: "closed" });
  return `closed #${issue.number} for ${incident}`;
}

/**
 * Lists our own issues, since anybody could copy the marker. A search would miss an issue that is not indexed yet.
 * @param {string} marker
 */
function findOpenIssue(marker) {
  const { login } = api("GET", "/user");
  for (let page = 1; ; page++) {
    /** @type {Issue[]} */
    const open = issues("GET", `?state=open&type=issues&created_by=${encoded(login)}&page=${page}`);
    const issue = open.find(({ body }) => body.startsWith(marker));
    if (issue || open.length === 0) return issue;
  }
}

/** @type {(issue: Issue, text: string) => void} */
function commentOnce(issue, text) {
  const path = `/${issue.number}/comments`;
  const last = issues("GET", path).at(-1) ?? issue;
  if (!last.body.endsWith(text)) issues("POST", path, { body: text });
}

/**
 * A message quotes checks and providers. As code, it cannot mention people, or show links and images.
 * @param {string} message
 */
const asCode = (message) => "`" + message.replaceAll("`", "'").replace(/\s+/g, " ") + "`";

/** @type {(method: string, path: string, json?: object) => any} */
const api = (method, path, json) => JSON.parse(send(method, `${required("url").replace(/\/$/, "")}/api/v1${path}`, { json }));

/** @type {typeof api} */
const issues = (method, path, json) => api(method, `/repos/${required("owner")}/${required("repo")}/issues${path}`, json);
