import { readFileSync } from "node:fs";
import type { MetricSource, MetricTable } from "../base/environment.ts";
import { FORMAT_VERSION } from "../storage/node-file.ts";

// Set by `bun build --define`; absent when the sources run unbuilt.
declare const PROGLOG_VERSION: string | undefined;
declare const PROGLOG_REVISION: string | undefined;

export function versionInfo() {
  return {
    version: typeof PROGLOG_VERSION === "undefined" ? fromManifest("version") : PROGLOG_VERSION,
    /** Commit that it was built from; `unknown` when it runs from its sources. */
    revision: typeof PROGLOG_REVISION === "undefined" ? fromManifest("revision") : PROGLOG_REVISION,
    runtime: runtime(),
    /** Version of everything in a data directory: see docs/internals/formats.md. */
    formatVersion: FORMAT_VERSION,
    platform: `${process.platform}-${process.arch}`,
  };
}

function runtime(): string {
  const { bun, deno, node } = process.versions;
  if (bun !== undefined) return `Bun ${bun}`;
  if (deno !== undefined) return `Deno ${deno}`;
  return `Node.js ${node}`;
}

/** The npm package has the commit in its manifest; a checkout does not. */
function fromManifest(field: "version" | "revision"): string {
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  return new RegExp(`"${field}": "([^"]+)"`).exec(manifest)?.[1] ?? "unknown";
}

export const BUILD_METRICS = {
  proglog_build_info: {
    kind: "gauge",
    help: "Always 1. The labels identify the version, revision and runtime of the server.",
    labels: ["version", "revision", "runtime"],
  },
} as const satisfies MetricTable;

export function buildMetrics(): MetricSource {
  const { version, revision, runtime } = versionInfo();
  const labels = { version, revision, runtime };
  return {
    table: BUILD_METRICS,
    read: () => [{ name: "proglog_build_info", value: 1, labels }],
  };
}
