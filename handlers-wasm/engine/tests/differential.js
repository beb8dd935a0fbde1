// Compares URL and TextDecoder with those of Node, on generated input.
//
// In Node, `cases` prints a case file whose config has Node's results. As a script, it computes its own and compares.

const URL_PARTS = [
  ["http:", "HTTPS:", "https:", "ws:", "file:", "git+ssh:", "mailto:", " \thttp:", "", "", ""],
  ["//", "//", "//", "//", "/", "", "\\\\", "///"],
  ["", "", "", "", "user@", "user:p@", "a@b:c:d@", ":@", "ü:%zz@"],
  [
    ...[
      "example.org",
      "EXAMPLE.org.",
      "bücher.example",
      "日本語。jp",
      "faß.de",
      "%41.org",
      "a b",
      "a%b",
      "",
      "localhost",
    ],
    ...["192.0.2.1", "0xC0.02.513", "3221225985", "1.2.3.4.5", "1.2.3.256", "a.1", "09.1", "ÄΣ.Ｅ", "🌍.example"],
    ...[
      "[::1]",
      "[2001:DB8:0:0:1:0:0:1]",
      "[::ffff:192.0.2.1]",
      "[1:0:0:2:0:0:0:3]",
      "[::]",
      "[1::]",
      "[1::2::3]",
      "[1:2]",
      "[::1",
    ],
  ],
  ["", "", "", ":", ":80", ":443", ":0080", ":65536", ":x"],
  ["", "/", "/a/b", "/a/../..//b/.", "/a/%2e%2E/c/..", "\\a\\b", '/ä {}`<>"', "/%zz%20", "//a", "/a\n/b"],
  ["", "", "?", "?a=b c&d='ü'", "?a?b/../\\"],
  ["", "", "#", "#a b`ü#?"],
];
const BASES = [undefined, undefined, "https://u:p@example.org:8443/a/b/c?q#f", "git+ssh://host/a/b", "file:///a/b"];
const RELATIVE = ["", ".", "..", "../../../x", "x/./y", "/x", "?x", "#x", "//other", "https:x", "x:y"];
const SETTERS = {
  protocol: ["http", "wss:", "file", "other", "1"],
  username: ["", "a:b@ü"],
  password: ["", "a:b@ü"],
  host: ["other.example:81", "other.example/x", "[::2]:443", "a b", "OTHER:"],
  hostname: ["other.example", "a:1", "0x7f.1"],
  port: ["", "443", "81x", "x", "70000"],
  pathname: ["x", "/a/../b?c#d", "\\x"],
  search: ["", "?", "a b#'"],
  hash: ["", "#", "#a b"],
};
const FIELDS = ["href", "origin", ...Object.keys(SETTERS)];
const BYTES = [
  0x41, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbb, 0xbf, 0xc0, 0xc2, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5, 0xff,
];

/**
 * Picks items with a generator that gives the same sequence in both engines.
 * @param {number} state
 */
function picker(state) {
  /** @type {<T>(items: T[]) => T} */
  return (items) => items[((state = (Math.imul(state, 1103515245) + 12345) >>> 0), state >>> 8) % items.length];
}

/** @type {Record<string, (pick: ReturnType<typeof picker>) => unknown[]>} */
const SAMPLES = {
  parse(pick) {
    const [input, base] = [pick([0, 1, 2, 3]) ? URL_PARTS.map(pick).join("") : pick(RELATIVE), pick(BASES)];
    // Node 20's `canParse` is wrong about some Latin-1 text.
    try {
      const url = new URL(input, base);
      return [input, base, ...FIELDS.map((field) => Reflect.get(url, field))];
    } catch {
      return [input, base];
    }
  },
  set(pick) {
    const input = pick(["https://u:p@example.org:8443/a?q#f", "http://example.org", "git+ssh://host/a", "mailto:a@b"]);
    const [field, values] = pick(Object.entries(SETTERS));
    const value = pick(values);
    return [input, field, value, Object.assign(new URL(input), { [field]: value }).href];
  },
  decode(pick) {
    const chunks = [0, 1, 2].map(() => Uint8Array.from({ length: pick([0, 1, 2, 3, 4]) }, () => pick(BYTES)));
    const decoder = new TextDecoder();
    return [chunks.join(" "), chunks.map((chunk, index) => decoder.decode(chunk, { stream: index < 2 })).join("")];
  },
};

/** @type {(name: string, seed: number) => string[]} */
function results(name, seed) {
  const pick = picker(seed);
  return Array.from({ length: 250 }, () => JSON.stringify(SAMPLES[name](pick)));
}

/** @param {number} seeds for each kind of sample */
export function cases(seeds) {
  const all = Object.keys(SAMPLES).flatMap((name) => Array.from({ length: seeds }, (_, seed) => ({ name, seed })));
  return all
    .map(
      ({ name, seed }) => `
[[case]]
name = "${name} is like Node's, with seed ${seed}"
config = { name = "${name}", seed = "${seed}" }
http = [{ request = "GET https://example.org/expected", body = ${JSON.stringify(results(name, seed).join("\n"))} }]
expect.done = "unchanged"
`,
    )
    .join("");
}

export default async function () {
  const { required } = await import("picored");
  const expected = (await (await fetch("https://example.org/expected")).text()).split("\n");
  for (const [index, found] of results(required("name"), Number(required("seed"))).entries()) {
    if (found !== expected[index]) throw new Error(`${found}, but Node has ${expected[index]}`);
  }
}
