// Parses and normalises the host of a URL: a domain, an IPv4 address or an IPv6 address.
//
// International names are mapped by NFKC and lower case, which approximates the tables of UTS 46.

import { CONTROL, percentDecode, percentEncode } from "./percent.js";

const FORBIDDEN_IN_HOST = /[\0\t\n\r #/:<>?@[\\\]^|]/;
const FORBIDDEN_IN_DOMAIN = /[^!-~\u00a0-\ufffc]|[#/:<>?@[\\\]^|%]/;

/**
 * @param {string} text
 * @param {boolean} isSpecial whether the scheme is one of the web's, whose hosts are domains
 * @returns {string | undefined} undefined if it is invalid
 */
export function parseHost(text, isSpecial) {
  if (text.startsWith("[")) return text.endsWith("]") ? parseIpv6(text.slice(1, -1)) : undefined;
  if (!isSpecial) return FORBIDDEN_IN_HOST.test(text) ? undefined : percentEncode(text, CONTROL);
  let domain = percentDecode(text);
  if (/[^ -~]/.test(domain)) {
    domain = domain
      .normalize("NFKC")
      .replace(/[\u00ad\u200b\ufeff]/g, "")
      .replaceAll("\u3002", ".");
  }
  // Each character by itself, because a final sigma must not get its special form.
  domain = domain.replace(/[^ -@a-z]/gu, (character) => character.toLowerCase());
  if (domain === "" || FORBIDDEN_IN_DOMAIN.test(domain)) return undefined;
  const labels = domain.split(".");
  const numbers = labels.length > 1 && labels.at(-1) === "" ? labels.slice(0, -1) : labels;
  if (/^(\d+|0x[\da-f]*)$/.test(numbers[numbers.length - 1])) return parseIpv4(numbers);
  return labels.map((label) => (/[^ -~]/.test(label) ? `xn--${punycode(label)}` : label)).join(".");
}

/** @param {string[]} parts decimal, octal or hexadecimal; the last one fills the remaining bytes */
function parseIpv4(parts) {
  let address = 0;
  for (const [index, part] of parts.entries()) {
    const bytes = index === parts.length - 1 ? 4 - index : 1;
    const isValid = index < 4 && /^(0x[\da-f]*|0[0-7]*|[1-9]\d*)$/.test(part);
    const number = part.startsWith("0x") ? parseInt(`0${part.slice(2)}`, 16) : parseInt(part, part[0] === "0" ? 8 : 10);
    if (!isValid || number >= 256 ** bytes) return undefined;
    address = address * 256 ** bytes + number;
  }
  return [24, 16, 8, 0].map((shift) => (address >>> shift) & 0xff).join(".");
}

/** @param {string} text without brackets */
function parseIpv6(text) {
  const dotted = /:((?:(?:0|[1-9]\d*)\.){3}(?:0|[1-9]\d*))$/.exec(text);
  if (dotted) {
    const [a, b, c, d] = dotted[1].split(".").map(Number);
    if (Math.max(a, b, c, d) > 255) return undefined;
    text = `${text.slice(0, dotted.index)}:${(a * 256 + b).toString(16)}:${(c * 256 + d).toString(16)}`;
  }
  const [head, tail, excess] = text.split("::").map((half) => (half ? half.split(":") : []));
  const zeros = 8 - head.length - (tail?.length ?? 0);
  if (excess || (tail ? zeros < 1 : zeros !== 0)) return undefined;
  const groups = [...head, ...Array(zeros).fill("0"), ...(tail ?? [])];
  if (!groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return undefined;

  // The first of the longest runs of zeros is compressed.
  const full = `:${groups.map((group) => parseInt(group, 16).toString(16)).join(":")}:`;
  const [longest] = (full.match(/:(?:0:){2,}/g) ?? []).sort((a, b) => b.length - a.length);
  return `[${(longest ? full.replace(longest, "::") : full).replace(/^:(?!:)|(?<!:):$/g, "")}]`;
}

/**
 * Encodes a label as RFC 3492 specifies.
 * @param {string} label
 */
function punycode(label) {
  const [BASE, MIN, MAX] = [36, 1, 26];
  /** @param {number} value */
  const digit = (value) => "abcdefghijklmnopqrstuvwxyz0123456789"[value];
  const points = Array.from(label, (character) => Number(character.codePointAt(0)));
  const ascii = label.replace(/[^ -~]/g, "");
  let output = ascii && `${ascii}-`;
  let [done, next, delta, bias] = [ascii.length, 0x80, 0, 72];
  for (const current of [...new Set(points)].filter((point) => point >= 0x80).sort((a, b) => a - b)) {
    delta += (current - next) * (done + 1);
    for (const point of points) {
      if (point < current) delta++;
      if (point !== current) continue;
      let rest = delta;
      for (let k = BASE; ; k += BASE) {
        const threshold = Math.min(Math.max(k - bias, MIN), MAX);
        if (rest < threshold) break;
        output += digit(threshold + ((rest - threshold) % (BASE - threshold)));
        rest = Math.floor((rest - threshold) / (BASE - threshold));
      }
      output += digit(rest);

      delta = Math.floor(delta / (done === ascii.length ? 700 : 2));
      delta += Math.floor(delta / ++done);
      for (bias = 0; delta > ((BASE - MIN) * MAX) / 2; bias += BASE) delta = Math.floor(delta / (BASE - MIN));
      bias += Math.floor((BASE * delta) / (delta + 38));
      delta = 0;
    }
    delta++;
    next = current + 1;
  }
  return output;
}
