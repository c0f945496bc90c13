import assert from "node:assert/strict";
import type { Log } from "proglog";
import { createAdmin } from "proglog/admin";
import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import { ARCHIVE_DIR } from "../archives.ts";
import { collect } from "../collect.ts";
import { proglog } from "../command-line.ts";
import { KEYS } from "../topics.ts";

const PARTITION_COUNT_MAX = 5;

/** Adds partitions to topics while an appender, a tail and a worker use each of them. */
export const GROWTH: Feature = {
  counts: ["topic grown", "grown topic restored"],
  create(world) {
    // The ledger knows only topics with a fixed number of partitions. These actors compare the records themselves.
    world.witness.onAppended = () => {};
    const actors = [1, 2].map((count) => growingTopic(world, count));
    const inAll = (step: "prepare" | "run" | "finish") => async () => {
      await Promise.all(actors.map((actor) => actor[step]?.()));
    };
    return { prepare: inAll("prepare"), run: inAll("run"), finish: inAll("finish") };
  },
};

function growingTopic(world: ActorContext, firstCount: number): Actor {
  const name = `grown-from-${firstCount}`;
  const host = world.cluster.addHost(name);
  const log = host.connect(world.cluster.administratorToken);
  const [admin, topic] = [createAdmin(log), log.topic(name)];
  const stop = new AbortController();
  const { signal } = stop;
  const [acknowledged, refused, followed]: [string[], string[], string[]] = [[], [], []];
  const handled = new Set<string>();
  /** A time at which the topic had each number of partitions. */
  const times = new Map<number, number>();
  let [count, sentCount] = [firstCount, 0];
  const insist = (what: string, call: () => Promise<unknown>) =>
    world.insist(`${what} ${name}`, async () => (await world.attempt(call)).failure?.message);

  const append = async () => {
    sentCount += 1;
    const value = `${sentCount}`;
    const { failure } = await world.attempt(() => topic.append({ key: world.pick(KEYS), value }));
    if (failure === undefined) acknowledged.push(value);
    else if (!failure.mayBeDone) refused.push(value);
  };
  const follow = async () => {
    try {
      for await (const record of topic.read({ follow: true, signal })) followed.push(record.text());
    } catch (thrown) {
      if (!signal.aborted) throw thrown;
    }
  };
  const grow = async () => {
    if (count === PARTITION_COUNT_MAX) return;
    times.set(count, Math.floor(world.nowUs / 1_000));
    count += 1;
    await insist("update", () => admin.updateTopic(name, { maxRecordBytes: 1_024 * count }));
    await insist("add a group to", () =>
      admin.createGroup(name, `g${count}`, { ifExists: "keep", order: "none" }),
    );
    await insist("grow", () => admin.addPartitions(name, count, { partitioning: "client" }));
    world.count("topic grown");
  };
  const checkRestore = async (countThen: number, timeMs: number) => {
    const copy = `${name}-at-${countThen}`;
    // The end of that millisecond, because the library rounds append times down.
    const until = new Date(timeMs).toISOString().replace("Z", "999Z");
    const words = ["restore", ARCHIVE_DIR, name, `--as=${copy}`, `--until=${until}`];
    const { exitCode, messages } = await proglog(world, host, words);
    assert.equal(exitCode, 0, messages);
    assert.equal((await admin.getTopic(copy)).settings.partitions, countThen);
    assert.deepEqual(await valuesOf(log, copy), await valuesOf(log, name, timeMs));
    world.count("grown topic restored");
  };

  return {
    async prepare() {
      await insist("create", () =>
        admin.createTopic(name, { partitions: count, partitioning: "client", ifExists: "keep" }),
      );
      await insist("add a group to", () =>
        admin.createGroup(name, "workers", { ifExists: "keep", maxAttempts: 100, order: "none" }),
      );
      world.spawn(follow());
      world.spawn(
        topic.group("workers").run((record) => void handled.add(record.text()), { signal }),
      );
      await append();
      while (handled.size === 0 || followed.length === 0) await world.sleep(100);
    },
    async run() {
      await Promise.all([world.repeat(100, 1_000, append), world.repeat(2_000, 20_000, grow)]);
    },
    async finish() {
      let stored: string[] = [];
      await insist("read", async () => {
        stored = await valuesOf(log, name);
      });
      await world.insist(`deliver all of ${name}`, async () =>
        stored.find((value) => !handled.has(value) || !followed.includes(value)),
      );
      stop.abort();
      assert.deepEqual(followed.toSorted(), stored);
      assert.equal(new Set(stored).size, stored.length, "A record is stored twice");
      assert.deepEqual(
        acknowledged.filter((value) => !stored.includes(value)),
        [],
      );
      assert.deepEqual(
        refused.filter((value) => stored.includes(value)),
        [],
      );
      const { topics, groups } = host.services(world.cluster.administratorToken);
      const whole = { topic: name };
      const { partitions } = await topics.getTopic(whole);
      assert.equal(partitions.filter(({ settingsDiffer }) => !settingsDiffer).length, count);
      assert.ok((await groups.listGroups(whole)).groups.every(({ incomplete }) => !incomplete));
      times.set(count, Math.floor(world.nowUs / 1_000));
      // Several rounds of the archiver.
      await world.sleep(20_000);
      for (const [countThen, timeMs] of times) await checkRestore(countThen, timeMs);
    },
  };
}

async function valuesOf(
  log: Log,
  topic: string,
  untilMs = Number.POSITIVE_INFINITY,
): Promise<string[]> {
  const records = await collect(log.topic(topic).read());
  return records
    .flatMap((record) => (record.time.getTime() <= untilMs ? record.text() : []))
    .sort();
}
