// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeText } from "../../../src/base/bytes.ts";
import { ReadConsistency, ReadDirection } from "../../../src/gen/proglog/v1/record_pb.ts";
import { STABLE_WAIT_MS } from "../../../src/service/log/stable-offset.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { TopicHandle } from "../../../src/topics/topic.ts";
import { eventually } from "../../support/eventually.ts";
import { failsWith } from "../../support/in-process/api.ts";
import { offsetsOf, serveTopics } from "../../topics/transactions/served-topic.ts";

// The clock of the service stands still, so a request that waits by mistake never ends.

const consistency = ReadConsistency.LINEARIZABLE;
const keysOf = (letters: string) => [...letters].map(encodeText);

test("requests behind an open transaction", async (t) => {
  const clock = new SimClock();
  const { address, create, groups, log, topics } = await serveTopics(t, { clock });
  const waits = t.mock.method(TopicHandle.prototype, "whenAppended").mock;
  /** Runs `action` each time that the request has begun to wait, `count` times. */
  const whileWaiting = async <T>(
    request: Promise<T>,
    action: () => Promise<unknown>,
    count = 1,
  ) => {
    const before = waits.callCount();
    const act = async () => {
      for (let done = 0; done < count; done += 1) {
        await eventually("the request waits", () => waits.callCount() > before + done);
        await action();
      }
    };
    return (await Promise.all([request, act()]))[0];
  };
  const expire = () => clock.advance(STABLE_WAIT_MS);
  const failsLater = (request: Promise<unknown>) =>
    whileWaiting(failsWith(request, "TRANSACTION_PENDING"), expire);

  await t.test("a linearizable read waits only for committed records of its keys", async () => {
    const { abort, append, commit, topic } = await create("strict");
    await Promise.all([
      append("a"),
      append("a", 1),
      append("a", 2),
      append("b", 3),
      append("a", 4),
    ]);
    await abort(2);
    assert.deepEqual(offsetsOf(await log.consume({ topic, consistency })), [0]);
    await commit(3);
    assert.equal((await log.getLatest({ topic, keys: keysOf("ac") })).readOffset, 1n);
    assert.deepEqual(
      offsetsOf(await log.consume({ topic, consistency, key: encodeText("a") })),
      [0],
    );
    await failsLater(log.consume({ topic, consistency }));
    await failsLater(log.getLatest({ topic, keys: keysOf("ab") }));
    const { results } = await whileWaiting(log.getLatest({ topic, keys: keysOf("ab") }), () =>
      abort(1),
    );
    assert.deepEqual(
      results.map(({ record }) => record?.offset),
      [0n, 3n],
    );
  });

  await t.test(
    "the end of the topic waits for a short transaction, and not for a long one",
    async (t) => {
      const { append, commit, handle, topic } = await create("lenient");
      await Promise.all([append("a", 1), append("b")]);
      let ageUs = 0;
      const wall = t.mock.method(clock, "wallUs", () => handle.outcomes.firstOpenUs + ageUs);
      const last = () =>
        log.consume({ topic, start: { case: "lastRecords", value: 1n } }).then(offsetsOf);
      assert.deepEqual(await whileWaiting(last(), expire), []);
      assert.deepEqual(await whileWaiting(last(), () => commit(1)), [1]);
      await Promise.all([append("a", 2), append("b")]);
      ageUs = STABLE_WAIT_MS * 1_000;
      assert.deepEqual(await last(), [1]);
      assert.equal((await topics.getTopic({ topic })).status?.nextOffset, 2n);
      const { group } = await groups.createGroup({
        topic,
        group: "g",
        start: { case: "lastRecords", value: 0n },
      });
      assert.equal(group?.status?.position, 2n);
      wall.mock.restore();
    },
  );

  await t.test(
    "a read that goes back from above the stable offset skips no open record",
    async () => {
      const { append, commit, topic } = await create("back");
      await append("a", 1);
      assert.equal(
        (await log.getLatest({ topic, keys: keysOf("b"), readOffset: 1n })).readOffset,
        1n,
      );
      await failsLater(log.getLatest({ topic, keys: keysOf("a"), readOffset: 1n }));
      const reading = log.consume({
        topic,
        direction: ReadDirection.NEWEST_FIRST,
        start: { case: "offset", value: 1n },
      });
      assert.deepEqual(offsetsOf(await whileWaiting(reading, () => commit(1))), [0]);
    },
  );

  await t.test("a conflict with an open record is reported after a wait", async () => {
    const { abort, append, handle, topic } = await create("conflict");
    await append("a", 1);
    const batch = {
      topic,
      topicId: BigInt(handle.info.id),
      records: [{}],
      unchangedKeys: keysOf("a"),
      unchangedSince: 0n,
    };
    await whileWaiting(failsWith(log.produce(batch), "KEY_CHANGED"), expire);
    const put = () => fetch(`http://${address}/streams/${topic}/a`, { method: "PUT" });
    assert.equal((await whileWaiting(put(), expire, 10)).status, 503);
    assert.equal((await whileWaiting(put(), () => abort(1))).status, 201);
  });

  await t.test("an HTTP stream is not up to date without an acknowledged append", async () => {
    const { abort, append, topic } = await create("stream");
    await Promise.all([append("a"), append("a", 1)]);
    const get = () => fetch(`http://${address}/streams/${topic}/a`);
    assert.equal(await (await get()).text(), "a");
    await append("a");
    assert.equal((await whileWaiting(get(), expire)).status, 503);
    assert.equal(await (await whileWaiting(get(), () => abort(1))).text(), "aa");
  });
});
