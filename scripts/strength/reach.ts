/**
 * Measures which sites a test file reaches. The result is cached until the test file or one of the
 * measured sources changes. A change of any other file does not invalidate it.
 */
import { hash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { instrument } from "./rewrite.ts";
import { runUnmutated } from "./run-test.ts";
import type { Site, Source } from "./sources.ts";

export interface Reach {
  readonly test: string;
  readonly durationMs: number;
  readonly sites: ReadonlySet<Site>;
  /** Whether the result is from an earlier run, so that the test may no longer pass. */
  readonly isCached: boolean;
}

interface CacheEntry {
  durationMs: number;
  /** The indexes of the reached sites, by the hash of their source. */
  readonly reached: Record<string, readonly number[]>;
}

/** @throws if the test has to run and does not pass */
export function measureReach(test: string, sources: readonly Source[], cache: string): Reach {
  const path = join(cache, `${hashOf([test, readFileSync(test, "utf8")])}.json`);
  const entry: CacheEntry = existsSync(path)
    ? JSON.parse(readFileSync(path, "utf8"))
    : { durationMs: 0, reached: {} };
  const isCached = sources.every((source) => hashOf(source) in entry.reached);
  if (!isCached) {
    const texts = sources.map((source, index) => ({ ...source, text: instrument(source, index) }));
    const { durationMs, reached } = runUnmutated(test, texts);
    entry.durationMs = durationMs;
    for (const [index, source] of sources.entries())
      entry.reached[hashOf(source)] = reached[index] ?? [];
    mkdirSync(cache, { recursive: true });
    writeFileSync(path, JSON.stringify(entry));
  }
  const sites = sources.flatMap((source) => {
    const indexes = new Set(entry.reached[hashOf(source)]);
    return source.sites.filter((_, index) => indexes.has(index));
  });
  return { test, durationMs: entry.durationMs, sites: new Set(sites), isCached };
}

/** Returns the code that no test executes, without the sites that lie inside of such code. */
export function unexecutedSites(source: Source, reaches: readonly Reach[]): Site[] {
  const result: Site[] = [];
  for (const site of source.sites) {
    if (site.kind === "condition" || site.start < (result.at(-1)?.end ?? 0)) continue;
    if (!reaches.some(({ sites }) => sites.has(site))) result.push(site);
  }
  return result;
}

function hashOf(value: unknown): string {
  return hash("sha256", JSON.stringify(value));
}
