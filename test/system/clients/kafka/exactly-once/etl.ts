/** Runs franz-go's `TestTxnEtl` with a fault. The test checks its own output, and stops some of its members itself. */
import assert from "node:assert/strict";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { eventually } from "../../../../support/eventually.ts";
import type { Relays } from "../relay.ts";
import { buildKgoTests, runKgoTest } from "../tools/kgo-suite.ts";
import { type Fault, killServer, stalledServer } from "./faults.ts";

const CLIENT_ID = "kgo";
/** One for each protocol of groups. */
const SUBTESTS = ["range", "range/848"];
const ATTEMPTS_MAX = 5;
const PATIENCE = { deadlineMs: 240_000 };

/**
 * franz-go reports this, and then continues, if its coordinator dies while it joins or fetches its offsets. The test
 * stops at any report, so it is repeated.
 */
const INTERRUPTED_JOIN = /poll got unexpected errs.*unable to join group session/;

export async function checkEtl(
  fault: Fault,
  cluster: ClusterProcesses,
  relays: Relays,
): Promise<void> {
  await buildKgoTests();
  for (let attempt = 1, left = SUBTESTS; left.length > 0; attempt += 1) {
    const running = runKgoTest("TestTxnEtl", cluster, relays.addresses.join(","), "^range$");
    await inject(fault, cluster, relays).finally(() => running);
    const { output, details } = await running;
    const failed = SUBTESTS.filter((name) => !output.includes(`--- PASS: TestTxnEtl/${name} `));
    const interruptions = output
      .split("\n")
      .filter((line) => line.includes("_test.go:") && INTERRUPTED_JOIN.test(line));
    assert.ok(failed.length <= interruptions.length, `After ${fault.name}: ${details}`);
    left = left.filter((name) => failed.includes(name));
    assert.ok(
      left.length === 0 || attempt < ATTEMPTS_MAX,
      `${left} never ran to its end: ${details}`,
    );
  }
}

async function inject(fault: Fault, cluster: ClusterProcesses, relays: Relays): Promise<void> {
  const commitCount = () => relays.requests(CLIENT_ID, "TxnOffsetCommit").length;
  const before = commitCount();
  // The test has created its topics by then.
  await eventually("the first offsets", () => commitCount() > before, PATIENCE);
  const stall = relays.stall(fault, "");
  await eventually(`the step at which ${fault.name}`, () => stall.server, PATIENCE);
  // franz-go keeps a dead coordinator as long as its relay accepts connections, so the server must return.
  await killServer(cluster, stalledServer(cluster, stall), async () => {});
}
