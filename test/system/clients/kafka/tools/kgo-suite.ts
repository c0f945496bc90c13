/** franz-go's own integration tests. A known failure that passes is an error too. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { runCommand } from "../../../../support/child-process/server.ts";
import { BUILT, buildGo } from "../install.ts";
import { withServers } from "../servers.ts";
import { checkConcurrently, type Suite } from "../suite.ts";
import { KNOWN_FAILURES, KNOWN_SKIPS, PASSING, RUN_TWICE } from "./kgo-tests.ts";
import { createTopic } from "./requests.ts";

const PROGRAM = join(BUILT, "go", "kgo.test");
const RECORD_COUNT = 2_000;
const TESTS_AT_ONCE = 3;
/** A test that fails may wait forever for records. */
const TIMEOUTS = { passing: "600s", failing: "45s" };

export const KGO_SUITE: Suite = {
  sizes: [1, 3],
  async run(run) {
    await buildKgoTests();
    await withServers("kgo", { size: run.size }, async (cluster, bootstrap) => {
      // The tests of patterns need an internal topic to skip. proglog stores offsets with each partition, and has none.
      await createTopic(bootstrap, "__consumer_offsets", 1);
      const names = [...PASSING, ...Object.keys({ ...KNOWN_FAILURES, ...KNOWN_SKIPS })];
      await checkConcurrently(
        run,
        TESTS_AT_ONCE,
        names.map((name) => [name, () => checkTest(name, cluster, bootstrap)]),
      );
    });
  },
};

export async function buildKgoTests(): Promise<void> {
  await buildGo(basename(PROGRAM), "github.com/twmb/franz-go/pkg/kgo", ["test", "-c", "-vet=off"]);
}

/** Each test has its own process, because a timeout or a panic ends all tests of a process. */
export async function runKgoTest(
  name: string,
  { dir, nodes }: ClusterProcesses,
  bootstrap: string,
  subtests = "",
): Promise<{ code: number; output: string; details: string }> {
  const env = {
    KGO_SEEDS: bootstrap,
    KGO_TEST_RF: `${nodes.length}`,
    KGO_TEST_RECORDS: `${RECORD_COUNT}`,
  };
  const timeout = name in KNOWN_FAILURES ? TIMEOUTS.failing : TIMEOUTS.passing;
  const args = ["-test.v", `-test.run=^${name}$/${subtests}`, `-test.timeout=${timeout}`];
  if (RUN_TWICE.includes(name)) args.push("-test.count=2");
  const { code, stdout, stderr } = await runCommand(args, { command: PROGRAM, env });
  const log = join(dir, `${name}.log`);
  writeFileSync(log, `${stdout}${stderr}`);
  const output = stdout.toString().split(`=== RUN   ${name}\n`).at(-1) ?? "";
  return { code, output, details: `${output.slice(-1_500)}See ${log}` };
}

async function checkTest(
  name: string,
  cluster: ClusterProcesses,
  bootstrap: string,
): Promise<void> {
  const { code, output, details } = await runKgoTest(name, cluster, bootstrap);
  const [failure, skip] = [KNOWN_FAILURES[name], KNOWN_SKIPS[name]];
  // A subtest that skips itself counts as a skip, so that no part of a test is silently left out.
  let result = "passed";
  if (code !== 0) result = "failed";
  else if (/^\s*--- SKIP/m.test(output) || !output.includes(`--- PASS: ${name} `))
    result = "skipped";
  const expected = (failure && "failed") ?? (skip && "skipped") ?? "passed";
  assert.ok(result === expected, `The test ${result}, but should have ${expected}:\n${details}`);
  const known = failure ?? skip;
  if (known === undefined) return;
  assert.ok(
    known.prints.test(output),
    `The cause is not the known one (${known.reason}):\n${details}`,
  );
}
