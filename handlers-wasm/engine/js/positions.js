// Finds the author's file and line in a stack trace. A bundle's positions are translated by its inline source map.

import { decodeUtf8, findOrigin, scriptName, scriptSource } from "picored:engine/native";

const MAP_COMMENT = "\n//# sourceMappingURL=data:application/json;base64,";

/** @type {{ sources: string[], mappings: string } | null | undefined} */
let sourceMap;

function readSourceMap() {
  const source = scriptSource();
  const start = source.lastIndexOf(MAP_COMMENT);
  if (start < 0) return null;
  try {
    const bytes = Uint8Array.fromBase64(source.slice(start + MAP_COMMENT.length));
    const { sources, mappings } = JSON.parse(decodeUtf8(bytes, false));
    return Array.isArray(sources) && typeof mappings === "string" ? { sources, mappings } : null;
  } catch {
    // A broken map must not hide the error that is being reported.
    return null;
  }
}

/**
 * A position in the script as `FILE:LINE`. Both numbers count from 1.
 * @param {number} line
 * @param {number} column
 */
export function position(line, column) {
  if (sourceMap === undefined) sourceMap = readSourceMap();
  const origin = sourceMap && findOrigin(sourceMap.mappings, line - 1, Math.max(column - 1, 0));
  if (!sourceMap || !origin) return `${scriptName}:${line}`;
  // The paths are relative to the bundle, which is in a folder of the project.
  return `${String(sourceMap.sources[origin[0]]).replace(/^(\.\.\/)+/, "")}:${origin[1] + 1}`;
}

/**
 * The script's frames in the stack of an error, innermost first. Those of the engine are left out.
 * @param {any} error
 * @returns {Generator<{ name: string, place: string }>}
 */
export function* frames(error) {
  for (const frame of typeof error?.stack === "string" ? error.stack.split("\n") : []) {
    const [, before, line, column] = /^(.*):(\d+):(\d+)\)?$/.exec(frame) ?? [];
    if (!before?.endsWith(scriptName)) continue;
    const name = /^\s*at (.*?) \(/.exec(before)?.[1] ?? "<anonymous>";
    yield { name, place: position(Number(line), Number(column)) };
  }
}

/**
 * Where an error was created: the innermost position outside of libraries, or else the innermost one.
 * @param {any} error
 * @returns {string | undefined}
 */
export function origin(error) {
  let inLibrary;
  for (const { place } of frames(error)) {
    if (!place.includes("node_modules/")) return place;
    inLibrary ??= place;
  }
  return inLibrary;
}
