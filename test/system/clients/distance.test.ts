// @tiers ci
// @runtimes node
// @needs go python
// @schedule real-timers

// Every library needs fewer round trips to a distant server than its first window would. A transfer that a busy machine
// slows down rightly keeps its window small, so it is repeated.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ServerForTests } from "../../sdk/support.ts";
import { startDelayingProxy } from "../../support/delaying-proxy.ts";
import { eventually, succeeds } from "../../support/eventually.ts";
import { startDriver } from "./scenarios/drivers.ts";
import type { Fields } from "./scenarios/scenario.ts";

/** These take 24 round trips of 1 MiB. */
const RECORDS = Array(480).fill({ value: "r", size: 50_000 });
const ROUND_TRIPS_MAX = 15;

const BATCHES = /^proglog_log_append_batches_total\S* (\d+)/gm;
const READS = /^rpc_server_call_duration_seconds_count\S*\/Consume\S* (\d+)/gm;

for (const language of ["typescript", "python", "go"] as const) {
  test(`${language}: pages and batches grow on a distant link`, async (t) => {
    const server = await ServerForTests.start();
    const proxy = await startDelayingProxy(server.address, 30);
    const driver = await startDriver(language);
    t.after(async () => {
      driver.kill();
      await proxy.close();
      await server.stop();
    });
    const call = async (request: Fields) =>
      assert.ifError(
        (await driver.send({ client: "main", topic: "default", ...request }).result).error,
      );
    const countOf = async (metric: RegExp) => {
      const text = await (await fetch(`${server.address}/metrics`)).text();
      return [...text.matchAll(metric)].reduce((sum, [, count]) => sum + Number(count), 0);
    };
    const expectFew = (metric: RegExp, request: Fields) =>
      eventually(
        `few round trips of ${request["op"]}`,
        succeeds(async () => {
          const before = await countOf(metric);
          await call(request);
          const count = (await countOf(metric)) - before;
          assert.ok(count > 0 && count <= ROUND_TRIPS_MAX, `${count} round trips`);
        }),
      );
    await call({ op: "connect", urls: [proxy.url] });
    await expectFew(BATCHES, { op: "appendEach", records: RECORDS });
    await expectFew(READS, { op: "read", follow: true, counts: true, limit: RECORDS.length });
  });
}
