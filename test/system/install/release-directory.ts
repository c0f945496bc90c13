import { readFileSync } from "node:fs";
import { resolve } from "node:path";

/** What `npm run release` made. Its archives are for Linux with glibc, as far as tests need them. */
export const RELEASE = resolve("dist/release");

/** Checksums of the release, by the names of its files. */
export function checksums(): ReadonlyMap<string, string> {
  let text: string;
  try {
    text = readFileSync(`${RELEASE}/SHA256SUMS`, "utf8");
  } catch (cause) {
    throw new Error('There is no release: run "npm run release -- --quick" first', { cause });
  }
  return new Map(
    [...text.matchAll(/^(\w{64}) {2}(.+)$/gm)].map(([, sum = "", name = ""]) => [name, sum]),
  );
}
