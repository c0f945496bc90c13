/**
 * Selects the tests that are related to a change. The directories of `test/` mirror those of `src/`, and `test/scripts/`
 * mirrors `scripts/`. For a change of `src/topics/delivery/dispatcher.ts`, the tests run in this order:
 *
 * 1. test files that changed themselves;
 * 2. tests in `test/topics/delivery/`, first those that import the changed file or are named after it;
 * 3. other tests in `test/topics/` that are named after the changed file, and tests anywhere that import it;
 * 4. the remaining tests in `test/topics/`, by their distance from `test/topics/delivery/`.
 */
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import type { TestFile } from "./files.ts";

/** @param changed paths from the root of the repository */
export function relatedTests(
  changed: readonly string[],
  files: readonly TestFile[],
  readText = (path: string) => readFileSync(path, "utf8"),
): TestFile[] {
  return files
    .map((file) => {
      const imports = importsOf(file.path, readText(file.path));
      return { file, rank: Math.min(...changed.map((path) => rankOf(file.path, imports, path))) };
    })
    .filter(({ rank }) => rank < Infinity)
    .toSorted((one, other) => one.rank - other.rank)
    .map(({ file }) => file);
}

/** Returns a lower number for a test that is closer to the changed file, and infinity for an unrelated test. */
function rankOf(test: string, imports: readonly string[], changed: string): number {
  if (test === changed) return 0;
  const steps = distance(mirroredDirectory(test), mirroredDirectory(changed));
  const isNamedAfter = steps < Infinity && posix.basename(test).includes(posix.parse(changed).name);
  const isDirect = isNamedAfter || imports.includes(changed);
  if (steps === 0) return isDirect ? 1 : 2;
  return isDirect ? 3 : 3 + steps;
}

/** Returns the names of the directories of a file below `src/` or `test/`. */
function mirroredDirectory(path: string): string[] {
  const names = path.split("/").slice(0, -1);
  if (names[0] === "src" || names[0] === "test") return names.slice(1);
  return names[0] === "scripts" ? names : [];
}

/** Counts the steps up and down from one directory to another. It is infinite if their top directories differ. */
function distance(one: readonly string[], other: readonly string[]): number {
  let common = 0;
  while (common < one.length && one[common] === other[common]) common += 1;
  return common === 0 ? Infinity : one.length + other.length - 2 * common;
}

function importsOf(path: string, text: string): string[] {
  return [...text.matchAll(/ from "(\.[^"]+)"/g)].map(([, specifier = ""]) =>
    posix.join(posix.dirname(path), specifier),
  );
}
