// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  findQueued,
  type QueuedPage,
  type SearchOptions,
} from "../../src/console/queued-search.ts";
import { type Group, Outcome } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { connect } from "../../src/sdk/node.ts";
import { makeDirectory, removeDirectory, ServerProcess } from "../support/child-process/server.ts";
import { eventually } from "../support/eventually.ts";

describe("the search for queued jobs", () => {
  const dir = makeDirectory("queued");
  let server: ServerProcess;
  before(async () => {
    server = await ServerProcess.start(dir);
  });
  after(async () => {
    await server.kill();
    removeDirectory(dir);
  });

  async function createQueue(topic: string) {
    const clients = server.clients();
    const { log, topics, groups } = clients;
    const queue = { topic, group: "g" };
    const member = { ...queue, member: "worker" };
    await topics.createTopic({ topic });
    await groups.createGroup({ ...queue, settings: { lease: { seconds: 600n } } });
    const status = async () => (await groups.getGroup(queue)).group ?? assert.fail();
    return {
      queue,
      groups,
      status,
      append: (...keys: string[]) =>
        log.produce({ topic, records: keys.map((key) => ({ key: Buffer.from(key) })) }),
      /** Receives jobs, which keep running without an outcome. */
      async work(count: number, outcome?: Outcome, seconds = 0n) {
        for (let left = count; left > 0;) {
          const request = { ...member, maxRecords: left, wait: { seconds: 30n } };
          const { deliveryId, records } = await groups.receive(request);
          const offsets = records.flatMap(({ record }) => record?.offset ?? []);
          const settlement = { deliveryId, offsets, ...(seconds > 0 && { delay: { seconds } }) };
          if (outcome)
            await groups.settle({ ...member, settlements: [{ ...settlement, outcome }] });
          left -= offsets.length;
        }
      },
      /** Appends jobs that are due after some seconds. */
      delay(count: number, seconds = 3_600n) {
        const due = { case: "delay", value: { seconds } } as const;
        const recordOptions = Array.from({ length: count }, (_, index) => ({ index, due }));
        const records = recordOptions.map(({ index }) => ({ key: Buffer.from(`later-${index}`) }));
        return log.produce({ topic, records, recordOptions });
      },
      async page(options: Partial<SearchOptions> = {}, known?: Group) {
        const { signal } = new AbortController();
        const page = await findQueued(clients, known ?? (await status()), { signal, ...options });
        const keys = page.jobs.map(({ record }) => `${Buffer.from(record?.record?.key ?? [])}`);
        return { ...page, keys };
      },
    };
  }

  test("lists each queued job once, and no job in another state", async (t) => {
    const { queue, groups, status, append, work, page } = await createQueue("states");
    const log = connect(`http://${server.address}`);
    t.after(() => log.close());
    const delay = async (key: string) => {
      const { offset } = await log.topic(queue.topic).append({ key, value: "v", delay: "1d" });
      return { ...queue, offset: BigInt(offset) };
    };
    await append("retried", "dead", "done", "retrying", "dead", "running", "running");
    await work(2, Outcome.SET_ASIDE);
    await work(1, Outcome.DONE);
    await work(1, Outcome.FAILED, 3_600n);
    await work(1);
    await groups.retryAside({ ...queue, offsets: [0n] });
    await append("canceled", "new", "retrying");
    await groups.cancelJob({ ...queue, offset: 7n });
    await delay("delayed");
    await groups.cancelJob(await delay("withdrawn"));
    const due = await delay("due");
    await append("before it is due");
    await groups.rescheduleJob({ ...due, due: { case: "delay", value: {} } });
    await eventually("the job is due", async () => (await status()).status?.delayedRecords === 1n);
    const { keys, next, skipped } = await page();
    assert.deepEqual(keys, ["retried", "running", "new", "before it is due", "due"]);
    assert.deepEqual([next, skipped], [undefined, []]);
  });

  test("overtakes workers that have advanced since the group's status was read", async () => {
    const { status, append, work, page } = await createQueue("busy");
    await append(...Array.from({ length: 1_000 }, (_, at) => `job-${at}`));
    const outdated = await status();
    await work(300, Outcome.DONE);
    const { jobs, skipped } = await page({}, outdated);
    assert.equal(jobs.length, 10);
    assert.ok(jobs.every(({ offset }) => offset >= 300n));
    assert.equal(skipped[0]?.endOffset, jobs[0]?.offset);
  });

  test("skips many finished jobs, unless a counted job is missing from a page with room", async () => {
    const { queue, groups, append, work, page } = await createQueue("gap");
    const finish = async (count: number) => {
      await append(...Array.from({ length: count }, (_, at) => `done-${at}`));
      await work(count, Outcome.DONE);
    };
    await append("dead");
    await work(1, Outcome.SET_ASIDE);
    await finish(300);
    await append("in the gap");
    await work(1, Outcome.SET_ASIDE);
    await finish(300);
    await append("new");
    const plain = await page();
    assert.deepEqual([plain.keys, plain.skipped, plain.askedCount], [["new"], [], 1]);

    await groups.retryAside({ ...queue, offsets: [301n] });
    const whole = await page();
    assert.deepEqual([whole.keys, whole.skipped], [["in the gap", "new"], []]);

    await append(...Array.from({ length: 10 }, (_, at) => `more-${at}`));
    const { keys, skipped } = await page();
    assert.equal(keys[0], "new");
    const gap = skipped[0] ?? assert.fail("nothing was skipped");
    assert.ok(gap.offset <= 301n && gap.endOffset > 301n);
    const from = { ...gap, isThorough: true };
    assert.deepEqual((await page({ from })).keys.slice(0, 2), ["in the gap", "new"]);
  });

  test("passes delayed jobs by their records, and lists those that were made due", async () => {
    const { queue, groups, status, append, delay, page } = await createQueue("delayed");
    await delay(2_500);
    await delay(1, 0n);
    await append("a", "b");
    await groups.rescheduleJob({ ...queue, offset: 500n, due: { case: "delay", value: {} } });
    await eventually(
      "the job is due",
      async () => (await status()).status?.delayedRecords === 2_499n,
    );
    await delay(1_000);
    const first = await page();
    assert.deepEqual([first.keys, first.next], [["later-0", "a", "b", "later-500"], undefined]);
    assert.ok(first.askedCount <= 30, `${first.askedCount} calls`);
    const again = await page({ last: first });
    assert.deepEqual(again.keys, first.keys);
    assert.ok(again.examinedCount <= 30, `${again.examinedCount} offsets`);
  });

  test("passes blocked jobs by their key, and finds them once they are unblocked", async () => {
    const { queue, groups, append, work, page } = await createQueue("blocked");
    await append("stuck");
    await work(1, Outcome.SET_ASIDE);
    await append(...Array(500).fill("stuck"), "a", ...Array(500).fill("stuck"), "b");
    const first = await page();
    assert.deepEqual([first.keys, first.skipped], [["a", "b"], []]);
    assert.ok(first.askedCount <= 100, `${first.askedCount} calls`);
    await groups.skipAside({ ...queue, offsets: [0n] });
    assert.deepEqual((await page({ last: first })).keys, Array(10).fill("stuck"));
  });

  test("reports its progress, ends with its signal, and continues where it was", async () => {
    const { append, delay, page } = await createQueue("stopped");
    await delay(2_500);
    await append("new");
    const stop = new AbortController();
    let last: QueuedPage | undefined;
    const onProgress = (partial: QueuedPage) => {
      last = partial;
      stop.abort();
    };
    await assert.rejects(page({ signal: stop.signal, onProgress }));
    const reached = Number(last?.searched[0]?.endOffset);
    assert.ok(reached > 0 && reached < 2_500);
    const rest = await page({ last });
    assert.deepEqual([rest.keys, rest.examinedCount], [["new"], 2_501 - reached]);
  });
});
