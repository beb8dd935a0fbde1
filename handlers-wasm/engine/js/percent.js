// Percent-encoding, with the sets of the URL Standard.

import { decodeUtf8, encodeUtf8 } from "picored:engine/native";

export const CONTROL = /[^ -~]+/g;
export const FRAGMENT = /[^!-~]+|["<>`]/g;
export const QUERY = /[^!-~]+|["#<>]/g;
export const SPECIAL_QUERY = /[^!-~]+|["#<>']/g;
export const PATH = /[^!-~]+|["#<>?^`{}]/g;
export const USERINFO = /[^!-~]+|["#<>?^`{}/:;=@[\\\]|]/g;
export const FORM = /[^\w*. -]+/g;

/** @type {(text: string, set: RegExp) => string} */
export const percentEncode = (text, set) =>
  text.replace(set, (run) => encodeUtf8(run).toHex().toUpperCase().replace(/../g, "%$&"));

/** @type {(text: string) => string} */
export const percentDecode = (text) =>
  text.replace(/(?:%[\da-f]{2})+/gi, (run) => decodeUtf8(Uint8Array.fromHex(run.replaceAll("%", "")), false));
