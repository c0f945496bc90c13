/** Runs a server with small budgets, and tells the parent process what it retains. `probed-server.ts` starts it. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { BudgetUse } from "../../../../src/base/budget-table.ts";
import { SILENT_LOGGER } from "../../../../src/base/environment.ts";
import { MIB } from "../../../../src/base/units.ts";
import { resolveSettings } from "../../../../src/server/load-settings.ts";
import { Server } from "../../../../src/server/server.ts";
import { REQUEST_LIMITS } from "../../../../src/service/limits.ts";
import { OMISSIONS, type Omission } from "./omissions.ts";

export type ProbeRequest =
  { readonly collect: "none" | "minor" | "major" } | { readonly omit: Omission | null };

export interface Measurement {
  /** The heap and the buffers outside it. It includes garbage, unless a major collection has just run. */
  readonly retainedBytes: number;
  readonly budgets: readonly BudgetUse[];
  /** The same with the highest use that was seen since the previous measurement. */
  readonly peaks: readonly BudgetUse[];
  /** The server is waiting for the disk. */
  readonly isBusy: boolean;
}

// `--memory-limit 256MiB` takes a quarter of the first and an eighth of the others.
Object.assign(REQUEST_LIMITS, {
  bodyBytesMax: 32 * MIB,
  intakeBytesMax: 8 * MIB,
  answerBytesMax: 32 * MIB,
});

const { settings } = resolveSettings({ flags: JSON.parse(process.argv[2] ?? ""), env: {} });
const server = await Server.open(settings, SILENT_LOGGER, new AbortController().signal, (error) => {
  throw error;
});

let peaks = server.budgets;
function notePeaks(): void {
  peaks = server.budgets.map((now, at) => {
    const peak = peaks[at] ?? now;
    return now.bytes > peak.bytes ? now : peak;
  });
}
setInterval(notePeaks, 20);

async function measure(collect: "none" | "minor" | "major"): Promise<Measurement> {
  await nextTurn();
  if (collect !== "none") globalThis.gc?.({ type: collect });
  const { heapUsed, external } = process.memoryUsage();
  notePeaks();
  const { budgets } = server;
  const isBusy = process.getActiveResourcesInfo().some((name) => name.startsWith("FSReq"));
  const measurement = { retainedBytes: heapUsed + external, budgets, peaks, isBusy };
  peaks = budgets;
  return measurement;
}

let restore = () => {};
process.on("message", async (request: ProbeRequest) => {
  if ("omit" in request) {
    restore();
    restore = request.omit === null ? () => {} : OMISSIONS[request.omit].apply();
  }
  process.send?.(await measure("collect" in request ? request.collect : "none"));
});
process.on("disconnect", () => process.exit());
process.send?.(server.address);
