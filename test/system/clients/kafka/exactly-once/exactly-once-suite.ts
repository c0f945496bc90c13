/** Transactional applications run while servers and they themselves are killed. Their committed output must be exact. */

import assert from "node:assert/strict";
import type { Relays } from "../relay.ts";
import { withRelays } from "../servers.ts";
import { type Check, checkConcurrently, type Suite } from "../suite.ts";
import { JavaPrograms } from "../tools/java.ts";
import type { RecipeRun } from "../tools/recipe-suite.ts";
import { APPLICATIONS, type Application, LIBRDKAFKA_WITH_DEFAULTS } from "./applications.ts";
import { checkEtl } from "./etl.ts";
import { COORDINATOR, GROUP_COORDINATOR, killServer, LEADER, stalledServer } from "./faults.ts";

const KEYS = [..."abcdefgh"];
/** The inputs that each key gets in a round. */
const ROUND_LENGTH = 4;
/** Each has its own servers, and mostly waits for elections and for the session of a killed member to expire. */
const APPLICATIONS_AT_ONCE = 3;

export const EXACTLY_ONCE_SUITE: Suite = {
  sizes: [1, 3],
  async run(run) {
    const checkOf = (name: string, use: Parameters<typeof withRelays>[2]): Check => [
      name,
      () => withRelays(`exactly-once-${name.replaceAll(" ", "-")}`, { size: run.size }, use),
    ];
    const checkOfApplication = (application: Application) =>
      checkOf(application.name, (cluster, relays) => {
        const places = { dir: cluster.dir, proglog: relays.addresses.join(",") };
        return JavaPrograms.during(cluster.dir, (programs) =>
          processUnderFaults(application, { ...places, cluster, programs }, relays),
        );
      });
    const ofApplications = APPLICATIONS.map(checkOfApplication);
    if (run.size === 1) {
      const [name, check] = checkOfApplication(LIBRDKAFKA_WITH_DEFAULTS);
      ofApplications.unshift([name, check, /^Waited \d+ ms for the (output after|step at which) /]);
    }
    await checkConcurrently(run, APPLICATIONS_AT_ONCE, ofApplications);
    // This test keeps the processors busy, and fails if a request times out.
    for (const [at, fault] of [LEADER, GROUP_COORDINATOR, ...COORDINATOR].entries())
      await run.check(
        ...checkOf(`TestTxnEtl ${at + 1}`, (cluster, relays) => checkEtl(fault, cluster, relays)),
      );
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
