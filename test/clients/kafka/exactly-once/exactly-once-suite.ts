/** Transactional applications run while servers and they themselves are killed. Their committed output must be exact. */
import assert from "node:assert/strict";
import type { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";
import { eventually } from "../../../support/eventually.ts";
import { installKcat } from "../install.ts";
import type { Relays } from "../relay.ts";
import { withRelays } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { JavaPrograms } from "../tools/java.ts";
import { buildKgoTests, runKgoTest } from "../tools/kgo-suite.ts";
import type { RecipeRun } from "../tools/recipe-suite.ts";
import { APPLICATIONS, type Application } from "./applications.ts";
import {
  COORDINATOR,
  type Fault,
  GROUP_COORDINATOR,
  killServer,
  LEADER,
  stalledServer,
} from "./faults.ts";

const KEYS = [..."abcdefgh"];
/** The inputs that each key gets in a round. */
const ROUND_LENGTH = 4;

export const EXACTLY_ONCE_SUITE: Suite = {
  name: "exactly-once",
  sizes: [1, 3],
  async run(run) {
    installKcat();
    const check = async (
      name: string,
      tools: readonly string[],
      use: Parameters<typeof withRelays>[2],
    ) => {
      if (!run.isSelected(name) || !run.hasTools(name, tools)) return;
      await run.check(name, () =>
        withRelays(`exactly-once-${name.replaceAll(" ", "-")}`, { size: run.size }, use),
      );
    };
    for (const application of APPLICATIONS) {
      await check(application.name, [...application.tools, "kcat"], (cluster, relays) => {
        const places = { dir: cluster.dir, proglog: relays.addresses.join(",") };
        return JavaPrograms.during(cluster.dir, (programs) =>
          processUnderFaults(application, { ...places, cluster, programs }, relays),
        );
      });
    }
    await check("TestTxnEtl", ["go"], runEtlUnderFaults);
  },
};

async function processUnderFaults(
  { faults, idPrefix, start }: Application,
  run: RecipeRun,
  relays: Relays,
): Promise<void> {
  const { cluster, programs } = run;
  const { process, feed, read } = await start(run);
  const expected: string[] = [];
  const feedRound = () => {
    const first = expected.length / KEYS.length + 1;
    const inputs = KEYS.flatMap((key) =>
      Array.from({ length: ROUND_LENGTH }, (_, at) => ({ key, number: first + at })),
    );
    expected.push(...inputs.map(({ key, number }) => `${key} ${number}`));
    return feed(inputs);
  };
  const checkOutput = async (when: string) => {
    let lines: string[] = [];
    await programs.eventually(`the output ${when}`, async () => {
      lines = await read();
      assert.ok(
        lines.length >= expected.length,
        `It has ${lines.length} of ${expected.length} lines`,
      );
    });
    assert.deepEqual({ when, lines: byKey(lines) }, { when, lines: byKey(expected) });
  };

  await feedRound();
  await checkOutput("before the faults");
  for (const fault of faults) {
    const stall = relays.stall(fault, idPrefix);
    await feedRound();
    await programs.eventually(`the step at which ${fault.name}`, async () =>
      stalledServer(cluster, stall),
    );
    // A stalled commit may be visible already, so only further input shows that the application has recovered.
    await feedRound();
    const recovery = () => checkOutput(`after ${fault.name}`);
    if (fault.victim === "server") {
      await killServer(cluster, stalledServer(cluster, stall), recovery);
    } else {
      await process.kill();
      process.launch();
      await recovery();
    }
  }
  // A late duplicate would precede these lines.
  await feedRound();
  await checkOutput("after all faults");
}

function byKey(lines: readonly string[]) {
  return Map.groupBy(lines, (line) => line.split(" ")[0]);
}

/** The test checks its own output, and stops some of its members. It repeats a stalled request after a timeout, so it may end before the later faults. */
async function runEtlUnderFaults(cluster: ClusterProcesses, relays: Relays): Promise<void> {
  await buildKgoTests();
  let hasEnded = false;
  const stallAt = async (fault: Fault) => {
    const stall = relays.stall(fault, "");
    await eventually(`the step at which ${fault.name}`, () => hasEnded || stall.server, {
      deadlineMs: 240_000,
    });
    return stall.server === undefined ? undefined : stalledServer(cluster, stall);
  };
  // franz-go keeps a dead coordinator as long as its relay accepts connections, so the server must return.
  const restart = (node: ClusterNode | undefined) =>
    node && killServer(cluster, node, async () => {});
  const injectFaults = async () => {
    // The test has created its topics when it commits its first offsets.
    let victim = await stallAt(GROUP_COORDINATOR);
    assert.notEqual(victim, undefined, "The test ended before the first fault");
    for (const fault of [LEADER, ...COORDINATOR]) {
      const next = stallAt(fault);
      [victim] = await Promise.all([next, restart(victim)]);
    }
    await restart(victim);
  };
  const test = checkEtl(cluster, relays.addresses.join(",")).finally(() => {
    hasEnded = true;
  });
  for (const result of await Promise.allSettled([test, injectFaults()])) {
    if (result.status === "rejected") throw result.reason;
  }
}

/**
 * Runs one subtest for each protocol of groups. The classic one may stop early, because it treats a failed attempt to
 * join as fatal, and a join fails if the coordinator dies during it.
 */
async function checkEtl(cluster: ClusterProcesses, bootstrap: string): Promise<void> {
  const { code, output, details } = await runKgoTest("TestTxnEtl", cluster, bootstrap, "^range$");
  assert.ok(output.includes("--- PASS: TestTxnEtl/range/848 "), details);
  assert.ok(
    code === 0 || /poll got unexpected errs.*unable to join group session/.test(output),
    details,
  );
}
