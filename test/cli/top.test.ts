// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Rates } from "../../src/cluster/cluster-view.ts";
import { REPORT } from "../rpc/peer/peer-world.ts";
import { memberAt } from "../support/fake-cluster.ts";
import { runCli } from "../support/in-process/cli.ts";
import { startClusterApi } from "../support/in-process/fake-cluster-api.ts";

const RATES: Rates = {
  appends: 250.4,
  appendedRecords: 2500,
  appendedBytes: 1.5 * 1024 * 1024,
  readRecords: 0,
  readBytes: 0,
  appendP50Seconds: 0.0012,
  appendP99Seconds: 1.5,
};

test("top shows calls, bytes, latency and lag by server and topic, once when it is no terminal", async (t) => {
  const { address, cluster } = await startClusterApi(t, "one");
  cluster.memberList = [memberAt("one", "one:8400"), { ...memberAt("two"), isUp: false }];
  cluster.reports.set("one", {
    ...REPORT,
    load: {
      callsPerSecond: 12.34,
      rates: RATES,
      topics: [{ topic: "orders", rates: RATES, lagEntries: 7 }],
    },
    behind: [{ nodeId: "one", replicas: 1, entries: 9 }],
  });
  const run = async (line: string) => {
    const found = await runCli(line.split(" "), { env: { PROGLOG_SERVER: address } });
    return { ...found, stdout: found.stdout.toString() };
  };
  const { code, stdout } = await run("top");
  assert.equal(code, 0);
  assert.equal(
    stdout,
    `SERVER    HEALTH  CALLS/S  APPENDS/S  IN/S    OUT/S  P50    P99   LAG
one:8400  up      12       250        1.5MiB  0B     1.2ms  1.5s  9
two:8400  down    -        -          -       -      -      -     -

TOPIC   APPENDS/S  IN/S    OUT/S  P50    P99   LAG
orders  250        1.5MiB  0B     1.2ms  1.5s  7
`,
  );
  const json = (await run("top -o json --count 2 --interval 500ms")).stdout.trim().split("\n");
  assert.equal(json.length, 2);
  const { load } = JSON.parse(json[1] ?? "").servers[0];
  const { topics } = load;
  assert.equal(load.callsPerSecond, 12.34);
  assert.deepEqual([topics[0].topic, topics[0].lagEntries], ["orders", "7"]);
  assert.equal((await run("top --topics 0")).code, 2);
});
