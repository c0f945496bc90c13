// @tiers ci
// @runtimes node
// @needs go python
// @schedule real-timers

// Every library's pages and requests grow on the way to a distant server. A transfer that a busy machine slows down rightly
// keeps its window small, so it is repeated.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { ServerForTests } from "../../sdk/support.ts";
import { startDelayingProxy } from "../../support/delaying-proxy.ts";
import { eventually, succeeds } from "../../support/eventually.ts";
import { type Excess, startLimitingProxy } from "../../support/limiting-proxy.ts";
import { startDriver } from "./scenarios/drivers.ts";
import type { Fields } from "./scenarios/scenario.ts";

const RECORD = { value: "r", size: 50_000 };
/** These take 24 round trips of 1 MiB. */
const READ_COUNT = 480;
const ROUND_TRIPS_MAX = 15;
const APPENDED_COUNT = 160;

const READS = /^rpc_server_call_duration_seconds_count\S*\/Consume\S* (\d+)/gm;

for (const language of ["typescript", "python", "go"] as const) {
  test(`${language} on a distant link`, async (t) => {
    const server = await ServerForTests.start();
    const driver = await startDriver(language);
    t.after(async () => {
      driver.kill();
      await server.stop();
    });

    /** A new client with a topic of its own. */
    const connect = async (url: string) => {
      const name = crypto.randomUUID();
      const call = async (request: Fields) => {
        const { error, ok } = await driver.send({ client: name, topic: name, ...request }).result;
        assert.ifError(error);
        return ok as Fields;
      };
      await call({ op: "connect", urls: [url] });
      await call({ op: "createTopic", ifExists: "keep", settings: {} });
      return call;
    };

    /** The offsets would show a record that is lost, repeated or out of order. */
    const appendThrough = async (t: TestContext, excess: Excess) => {
      const proxy = await startLimitingProxy(server.address, language !== "typescript", excess);
      t.after(proxy.close);
      const call = await connect(proxy.url);
      let offset = 0;
      const append = async (records: readonly Fields[] = Array(APPENDED_COUNT).fill(RECORD)) => {
        const { results } = await call({ op: "appendEach", records });
        for (const { error, ok } of results as { error?: unknown; ok?: Fields }[]) {
          assert.ifError(error);
          if (!ok?.["isDuplicate"]) assert.equal(ok?.["offset"] ?? 0, offset++);
        }
        return offset;
      };
      return { append, seen: proxy.seen };
    };

    await t.test("pages grow", async (t) => {
      const proxy = await startDelayingProxy(server.address, 30);
      t.after(proxy.close);
      const call = await connect(proxy.url);
      await call({ op: "appendAll", records: Array(READ_COUNT).fill(RECORD) });
      const countReads = async () => {
        const text = await (await fetch(`${server.address}/metrics`)).text();
        return [...text.matchAll(READS)].reduce((sum, [, count]) => sum + Number(count), 0);
      };
      await eventually(
        "few round trips",
        succeeds(async () => {
          const before = await countReads();
          await call({ op: "read", follow: true, counts: true, limit: READ_COUNT });
          const count = (await countReads()) - before;
          assert.ok(count > 0 && count <= ROUND_TRIPS_MAX, `${count} round trips`);
        }),
      );
    });

    await t.test("requests grow", async (t) => {
      const { append, seen } = await appendThrough(t, "pass");
      await eventually("a large message", () => append().then(() => seen.messageBytesMax > 1.5e6));
    });

    for (const excess of ["refuse", "reset", "lose"] as const) {
      await t.test(
        `records are stored once if a proxy would ${excess} large requests`,
        async (t) => {
          const { append, seen } = await appendThrough(t, excess);
          await eventually("a large request", () => append().then(() => seen.excessCount > 0));
          await append();
        },
      );
    }

    await t.test("repeated IDs are reported although large responses are lost", async (t) => {
      const { append } = await appendThrough(t, "lose");
      const withId = (_: unknown, at: number) => ({ ...RECORD, id: `${Math.floor(at / 2)}` });
      assert.equal(
        await append(Array.from({ length: APPENDED_COUNT }, withId)),
        APPENDED_COUNT / 2,
      );
    });
  });
}
