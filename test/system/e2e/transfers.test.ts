// @tiers release
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { makeRandom } from "../../support/prng.ts";
import { Bank } from "./transfers.ts";

// Goal: conditions over keys are a lock over several entities, also while leaders die. Method: two programs transfer
// money between a few accounts, and the leader is killed again and again; money neither comes nor goes, and each
// transfer that a program was told of is there once. TRANSFERS=10000 makes so many of them.
const TRANSFERS = Number(process.env["TRANSFERS"] ?? 400);
const KILLS = TRANSFERS < 1_000 ? 2 : 5;
/** Of each program. */
const LOOPS = TRANSFERS < 1_000 ? 4 : 20;
const WAIT_MS_MAX = 120_000;

let dir = "";
before(() => {
  dir = makeDirectory("transfers");
});
after(() => removeDirectory(dir));

test("two programs transfer money while leaders are killed, and the sum stays", async (context) => {
  const cluster = await ClusterProcesses.start({ dir: join(dir, "three") });
  let bank: Bank | undefined;
  try {
    const random = makeRandom(1);
    const accounts = 16 * LOOPS; // with fewer, most attempts meet another one
    bank = new Bank({ nodes: () => cluster.nodes, topic: "default", accounts, random });
    const { acknowledged } = bank;
    await bank.open();
    const each = TRANSFERS / 2 / LOOPS;
    const working = Promise.all([bank.run("one", LOOPS, each), bank.run("two", LOOPS, each)]);
    working.catch(() => {}); // it is awaited below, unless the test has failed before
    for (let kill = 1; kill <= KILLS; kill += 1) {
      const wanted = (TRANSFERS * kill) / (KILLS + 1);
      await eventually(
        `transfer ${wanted}`,
        async () => (acknowledged.size >= wanted ? true : undefined),
        { deadlineMs: WAIT_MS_MAX },
      );
      const leader = await cluster.leaderOf();
      await leader.kill();
      await cluster.restart(leader);
      await cluster.whenSettled();
    }
    await working;
    const report = await bank.report();
    context.diagnostic(JSON.stringify(report));
    assert.deepEqual(report.wrong, []);
    assert.equal(report.sum, report.wantedSum);
    assert.equal(report.acknowledged, TRANSFERS);
    assert.ok(report.conflicts > 0);
  } finally {
    bank?.stop();
    await cluster.close();
  }
});

test("without a condition the same programs lose money or make some", async () => {
  const cluster = await ClusterProcesses.start({ dir: join(dir, "one"), size: 1 });
  try {
    const options = { nodes: () => cluster.nodes, topic: "default", accounts: 4 };
    const bank = new Bank({ ...options, random: makeRandom(2), hasConditions: false });
    await bank.open();
    let isRight = true;
    // What one loses another may make, by chance.
    for (let round = 0; isRight && round < 5; round += 1) {
      await Promise.all(["one", "two"].map((name) => bank.run(`${name}-${round}`, 2, 25)));
      const { sum, wantedSum, wrong } = await bank.report();
      assert.deepEqual(wrong, []);
      isRight = sum === wantedSum;
    }
    assert.equal(isRight, false);
  } finally {
    await cluster.close();
  }
});
