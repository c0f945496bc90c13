// @tiers release
// @runtimes node
// @needs root
// @schedule real-timers

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { MIB } from "../../../src/base/units.ts";
import { CappedServer, LIMIT_BYTES } from "./matrix/capped-server.ts";
import { faultsOfOutcomes } from "./matrix/outcomes.ts";
import { type Caller, type Flood, MANNERS, type Manner, type Row } from "./matrix/row.ts";
import { SELECTED_ROWS } from "./matrix/rows.ts";
import { STRANGER } from "./matrix/scene.ts";

// The rows of the limits matrix at their full size, against the executable with `--memory-limit 256MiB`. Each row gets a
// new server, and all callers with grants send together.

/** Each caller sends this many times the requests of CI, and at least the number below. */
const COUNT_FACTOR = 10;
const COUNT_MIN = 200;

/** These rows run again with this many connections for each caller, which together nearly reach `--connections-max`. */
const CROWDED_ROWS = ["kafka/Fetch that waits", "kafka/DeleteShareGroupOffsets"];
const CROWDED_COUNT = 1_300;

/** A flood ends after this time, or when it has not moved for the time below. */
const FLOOD_MS = 3_000;
const STILL_MS = 250;

async function untilStill(floods: readonly Flood[]): Promise<void> {
  let last = "";
  for (const endMs = performance.now() + FLOOD_MS; performance.now() < endMs;) {
    await pause(STILL_MS);
    const now = `${floods.map(({ progress }) => progress)}`;
    if (now === last) return;
    last = now;
  }
}

async function checkRow(row: Row, server: CappedServer, count: number) {
  const { scene } = server;
  const sender = await row.prepare(scene);
  const faults: string[] = [];
  let bystanderMs = 0;
  const flood = async (callers: readonly Caller[], manner: Manner) => {
    const floods = await Promise.all(callers.map((caller) => sender.send(caller, manner, count)));
    await untilStill(floods);
    const startMs = performance.now();
    await scene.serveBystander().catch((error) => faults.push(`${manner}: bystander: ${error}`));
    bystanderMs = Math.max(bystanderMs, performance.now() - startMs);
    for (const [at, one] of floods.entries()) {
      faults.push(...faultsOfOutcomes(row, callers[at] as Caller, one));
      one.close();
    }
  };
  await scene.serveBystander();
  for (const callers of [[STRANGER], await scene.callers()]) {
    await scene.setAnonymousAccess(!callers.includes(STRANGER));
    for (const manner of MANNERS) {
      await flood(callers, manner);
      if (server.peakBytes !== undefined) continue;
      assert.fail(`The server was killed by: ${callers.map(({ name }) => name)}, ${manner}`);
    }
  }
  return { faults, bystanderMs };
}

const skip = process.platform !== "linux" && "It reads the server's memory from /proc";

const cases = SELECTED_ROWS.flatMap((row) => [
  { row, name: row.name, count: Math.max(COUNT_MIN, COUNT_FACTOR * (row.count ?? 0)) },
  ...(CROWDED_ROWS.includes(row.name)
    ? [{ row, name: `${row.name} on thousands of connections`, count: CROWDED_COUNT }]
    : []),
]);

for (const { count, name, row } of cases) {
  test(`${name} stays within the memory limit`, { skip }, async (t) => {
    const server = await CappedServer.start();
    t.after(() => server.stop());
    const { faults, bystanderMs } = await checkRow(row, server, count);
    const { peakBytes = Number.POSITIVE_INFINITY, whyUncapped } = server;
    const peak = `peak RSS ${Math.round(peakBytes / MIB)} MiB`;
    const cap =
      whyUncapped === undefined
        ? "under a cgroup limit"
        : `WITHOUT a cap (${whyUncapped}), so only the peak RSS is checked`;
    const waited = `another caller waited up to ${Math.round(bystanderMs)} ms`;
    t.diagnostic(`${peak} ${cap}; ${server.majorFaultCount} major faults; ${waited}`);
    assert.deepEqual(faults, []);
    // The release tier does not accept the weaker check.
    if (process.env["TEST_TIER"] !== undefined) assert.equal(whyUncapped, undefined);
    // Under a cap, the kernel may count pages of the executable for another group, so survival is the test there.
    assert.ok(whyUncapped === undefined || peakBytes <= LIMIT_BYTES, peak);
  });
}
