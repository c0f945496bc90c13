import assert from "node:assert/strict";
import type { LogRecord } from "proglog";
import { collect } from "../collect.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const PREFIX = "library/";
const KEYS = Array.from({ length: 12 }, (_, at) => `${PREFIX}${at}`);

interface Seen {
  readonly key: string;
  readonly value: number;
}

/** The values of each key, in the order in which they were seen. */
function byKey(records: readonly Seen[]): number[][] {
  return KEYS.map((key) => records.filter((one) => one.key === key).map(({ value }) => value));
}

/** Appends with the library without waiting, while a tail and a reader with a saved cursor follow. All keep the order of each key. */
export const SPLIT_LIBRARY = inEachSplitTopic(["split: tail compared"], (world, { name }) => {
  const host = world.cluster.addHost(`library-of-${name}`);
  const topic = host.connect(world.cluster.administratorToken).topic(name);
  const stop = new AbortController();
  const { signal } = stop;
  const followed: Seen[] = [];
  const resumed: Seen[] = [];
  const acknowledged: number[] = [];
  const refused: number[] = [];
  const appends: Promise<void>[] = [];
  let cursor: string | undefined;

  const ownOf = (record: LogRecord): Seen[] => {
    const key = Buffer.from(record.key).toString();
    return key.startsWith(PREFIX) ? [{ key, value: Number(record.text()) }] : [];
  };
  const append = async (value: number) => {
    const record = { key: world.pick(KEYS), value: `${value}` };
    const { failure } = await world.attempt(() => topic.append(record));
    if (failure === undefined) acknowledged.push(value);
    else if (!failure.mayBeDone) refused.push(value);
  };
  const follow = async () => {
    try {
      for await (const record of topic.read({ follow: true, signal }))
        followed.push(...ownOf(record));
    } catch (thrown) {
      if (!signal.aborted) throw thrown;
    }
  };
  const resume = async () => {
    for await (const record of topic.read(cursor === undefined ? {} : { from: cursor })) {
      resumed.push(...ownOf(record));
      cursor = record.cursor;
    }
  };

  return {
    async prepare() {
      world.spawn(follow());
      await append(-1);
    },
    async run() {
      await Promise.all([
        world.repeat(20, 600, async () => {
          for (let left = world.integer(1, 3); left > 0; left -= 1)
            appends.push(append(appends.length));
        }),
        world.repeat(2_000, 25_000, async () => void (await world.attempt(resume))),
      ]);
      await Promise.all(appends);
    },
    async finish() {
      let stored: Seen[] = [];
      await insistOn(world, `read ${name}`, async () => {
        stored = (await collect(topic.read())).flatMap(ownOf);
      });
      await insistOn(world, `resume ${name}`, resume);
      await world.insist(`follow all of ${name}`, async () =>
        followed.length < stored.length ? `${followed.length} of ${stored.length}` : undefined,
      );
      stop.abort();
      const values = new Set(stored.map(({ value }) => value));
      assert.equal(values.size, stored.length, "A record is stored twice");
      assert.deepEqual(
        acknowledged.filter((value) => !values.has(value)),
        [],
        "Acknowledged records are lost",
      );
      assert.deepEqual(
        refused.filter((value) => values.has(value)),
        [],
        "Refused records are stored",
      );
      for (const ofKey of byKey(stored.filter(({ value }) => acknowledged.includes(value))))
        assert.deepEqual(
          ofKey,
          ofKey.toSorted((left, right) => left - right),
          "A key is out of order",
        );
      assert.deepEqual(byKey(followed), byKey(stored), "The tail differs");
      assert.deepEqual(byKey(resumed), byKey(stored), "The reader with a saved cursor differs");
      world.count("split: tail compared");
    },
  };
});
