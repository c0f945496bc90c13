import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import type { Fetch } from "../../src/sdk/transport/fetch-calls.ts";
import { useServer } from "./support.ts";

const REFUSALS_MAX = 8;

let address: string;
useServer((_, server) => {
  address = server.address;
});

test("a worker retries once it has reached the server", async (t) => {
  const stop = new AbortController();
  let receiveCount = 0;
  const answerOnlyFirst: Fetch = async (url) => {
    if (url.endsWith("/Receive")) {
      receiveCount += 1;
      if (receiveCount === 1)
        return new Response("", { headers: { "content-type": "application/proto" } });
      if (receiveCount > REFUSALS_MAX) stop.abort();
    }
    throw new TypeError("ECONNREFUSED");
  };
  const log = connect("http://127.0.0.1:8400", {}, answerOnlyFirst);
  t.after(() => log.close());
  const group = log.topic("orders").group("mailer");
  await group.run(() => {}, { concurrency: 2, signal: stop.signal });
  assert.ok(receiveCount > REFUSALS_MAX);
});

for (const method of ["CreateGroup", "Receive"]) {
  test(`a worker that has looked up its group retries its first ${method}`, async (t) => {
    let refusalCount = 0;
    const refuseThrice: Fetch = async (url, init) => {
      if (!url.endsWith(`/${method}`) || refusalCount === 3) return await fetch(url, init);
      refusalCount += 1;
      throw new TypeError("ECONNREFUSED");
    };
    const log = connect(address, {}, refuseThrice);
    t.after(() => log.close());
    const topic = await log.createTopic(method);
    await topic.append("job");
    const stop = new AbortController();
    await topic.group("mailer").run(() => stop.abort(), { from: "start", signal: stop.signal });
    assert.equal(refusalCount, 3);
  });
}

test("a worker that starts at an offset of a partitioned topic is told to move the group in each partition", async (t) => {
  const log = connect(address);
  t.after(() => log.close());
  const topic = await log.createTopic("wide", { partitions: 2 });
  await assert.rejects(
    topic.group("mailer").run(() => {}, { from: 0 }),
    {
      reason: "PARTITION_REQUIRED",
      message: /move the consumer group in each partition, from "wide~0" to "wide~1"$/,
    },
  );
});
