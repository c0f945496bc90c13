/**
 * Is preloaded into each server of a soak test, and keeps its memory figures in `probe-PID.json` in the directory of the
 * run. If the file `snapshot-PID` appears there, it writes a heap snapshot.
 */
import { existsSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { writeHeapSnapshot } from "node:v8";

const { Bun: bun } = globalThis as unknown as { Bun: { gc(isSynchronous: boolean): void } };
const heapStats: () => Record<string, unknown> = createRequire(import.meta.url)(
  "bun:jsc",
).heapStats;
const pathOf = (name: string) => `${process.env["SOAK_DIR"]}/${name}-${process.pid}`;

function measure(): void {
  if (existsSync(pathOf("collect"))) bun.gc(true);
  const { heapSize, extraMemorySize, objectCount, objectTypeCounts } = heapStats();
  const figures = { heapSize, extraMemorySize, objectCount, objectTypeCounts };
  writeFileSync(pathOf("probe"), JSON.stringify(figures));
  renameSync(pathOf("probe"), `${pathOf("probe")}.json`);
  if (!existsSync(pathOf("snapshot"))) return;
  rmSync(pathOf("snapshot"));
  writeHeapSnapshot(`${pathOf("heap")}-${Math.round(process.uptime())}s.heapsnapshot`);
}

measure();
setInterval(measure, Number(process.env["SOAK_SAMPLE_MS"])).unref();
