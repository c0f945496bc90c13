// @ts-check
// Finds the files of npm/gen that a package needs.
import { readFileSync } from "node:fs";
import { posix } from "node:path";

/** A relative import or re-export, static or dynamic. The first group ends before the quote. */
export const IMPORT = /(\bfrom |\bimport\(|^import )"(\.{1,2}\/[^"]+)\.[jt]s"/gm;

/**
 * @param {Readonly<Record<string, string | Readonly<Record<string, string>>>>} exports of a package.json
 * @returns {string[]} the files of all entries, under all conditions
 */
export function exportedFiles(exports) {
  return Object.values(exports)
    .flatMap((target) => (typeof target === "string" ? target : Object.values(target)))
    .map((path) => posix.normalize(path));
}

/**
 * @param {string} importer a module or a declaration file, which imports files of its own kind
 * @param {string} path the second group of {@link IMPORT}
 */
export function importedFile(importer, path) {
  return posix.join(posix.dirname(importer), path + (importer.endsWith(".js") ? ".js" : ".d.ts"));
}

/**
 * @param {readonly string[]} entries
 * @returns {string[]} the entries and all files that they import, directly or indirectly
 */
export function withImports(entries) {
  const files = new Set(entries);
  // The set grows while it is iterated.
  for (const file of files) {
    for (const [, , path = ""] of readFileSync(file, "utf8").matchAll(IMPORT)) {
      files.add(importedFile(file, path));
    }
  }
  return [...files];
}
