import assert from "node:assert/strict";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import {
  type ConsumeRequestSchema,
  type ConsumeResponse,
  KeyOrder,
  LogService,
} from "../../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency, ReadDirection } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import { inEachSplitTopic } from "./topics.ts";

const PREFIX = "api/";
const KEYS = Array.from({ length: 10 }, (_, at) => `${PREFIX}${at}`);
const OF_PREFIX = { key: Buffer.from(PREFIX), keyIsPrefix: true };
/** By default, a read ends before the open transaction of a Kafka producer. */
const LINEARIZABLE = { consistency: ReadConsistency.LINEARIZABLE };
const TIMEOUT = { timeoutMs: 10_000 };

/** No fault causes these, so a program that uses only names, keys and cursors must never get one. */
const OF_LAYOUTS: readonly unknown[] = [
  ...["PARTITION_REQUIRED", "WRONG_PARTITION", "TOPIC_REPLACED", "TOPIC_NOT_FOUND"],
  ...["OFFSET_OUT_OF_RANGE", "DELETIONS_MISSED", "FIELD_INVALID"],
];

type Request = Exclude<MessageInitShape<typeof ConsumeRequestSchema>, { $typeName: string }>;
type Selection = Pick<Request, "key" | "keyIsPrefix">;

/** The records of each key have the values 0, 1, 2 and so on. */
interface Seen {
  readonly key: string;
  readonly value: number;
}

function seenIn({ records }: Pick<ConsumeResponse, "records">): Seen[] {
  return records.map(({ record }) => ({
    key: Buffer.from(record?.key ?? []).toString(),
    value: Number(Buffer.from(record?.value ?? []).toString()),
  }));
}

/** The number of records of each key. @throws unless they follow `from` without a gap or a repetition */
function countsOf(what: string, seen: readonly Seen[], from = KEYS.map(() => 0)): number[] {
  const counts = [...from];
  for (const { key, value } of seen) {
    const at = KEYS.indexOf(key);
    assert.equal(value, counts[at], `${what} has the wrong record of ${key}`);
    counts[at] = value + 1;
  }
  return counts;
}

/** Calls a random server each time. */
class Caller {
  readonly #world: ActorContext;
  readonly #clients;

  constructor(world: ActorContext, name: string) {
    const host = world.cluster.addHost(name);
    const { administratorToken } = world.cluster;
    this.#world = world;
    this.#clients = host.urls.map((url) =>
      createClient(LogService, host.connection(url, administratorToken).transport),
    );
  }

  get log() {
    return this.#world.pick(this.#clients);
  }

  /** Repeats a call until it succeeds. */
  async retrying<T>(call: () => Promise<T>): Promise<T> {
    for (; ; await this.#world.sleep(100, 500)) {
      const attempt = await this.#world.attempt(call);
      if (attempt.failure === undefined) return attempt.value;
      assert.ok(!OF_LAYOUTS.includes(attempt.failure.reason), attempt.failure.message);
    }
  }
}

/** Appends with record IDs, and reads, tails and lists with cursors and tokens that it keeps for seconds. */
export const SPLIT_GENERATED_CLIENT = inEachSplitTopic(
  ["split: pages compared", "split: history read backwards", "split: list compared"],
  (world, { name: topic }) => {
    const caller = new Caller(world, `generated-client-of-${topic}`);
    const stop = new AbortController();
    const acknowledged = KEYS.map(() => 0);
    /** What each reader should have at the end, and what it has. */
    const readers: { what: string; keys: string[]; seen: Seen[]; from?: number[] }[] = [];
    const consume = (request: Request) =>
      caller.retrying(() => caller.log.consume({ topic, ...request }, TIMEOUT));

    const append = async (keys: readonly string[]) => {
      const values = keys.map((key) => `${acknowledged[KEYS.indexOf(key)]}`);
      const records = keys.map((key, at) => ({
        key: Buffer.from(key),
        value: Buffer.from(values[at] ?? ""),
      }));
      const recordOptions = values.map((id, index) => ({ id, index }));
      await caller.retrying(() => caller.log.produce({ topic, records, recordOptions }, TIMEOUT));
      for (const [at, key] of keys.entries())
        acknowledged[KEYS.indexOf(key)] = Number(values[at]) + 1;
    };
    const follow = (selection: Selection, seen: Seen[], cursor = "") => {
      const tail = async () => {
        const request = { topic, ...selection, cursor };
        for await (const message of caller.log.consumeStream(request, { signal: stop.signal })) {
          seen.push(...seenIn(message));
          cursor = message.cursor;
        }
      };
      world.spawn(caller.retrying(async () => (stop.signal.aborted ? undefined : await tail())));
    };
    /** @returns a function that reads the next page, and says whether it was the last */
    const pagerOf = (selection: Selection, seen: Seen[]) => {
      let cursor = "";
      return async (maxRecords: number, seconds = 0n) => {
        const page = await consume({ ...selection, cursor, maxRecords, wait: { seconds } });
        seen.push(...seenIn(page));
        cursor = page.cursor;
        return page.atEnd;
      };
    };
    const readAll = async (request: Request, pauseMs = 0) => {
      const seen: Seen[] = [];
      for (let cursor = ""; ; await world.sleep(0, world.isEnding ? 0 : pauseMs)) {
        const page = await consume({ ...OF_PREFIX, ...request, cursor });
        seen.push(...seenIn(page));
        cursor = page.cursor;
        if (page.atEnd) return seen;
      }
    };
    const checkIncludes = (what: string, counts: number[], least: number[]) =>
      assert.ok(
        counts.every((count, at) => count >= (least[at] ?? 0)),
        `${what} lacks acknowledged records: ${counts} < ${least}`,
      );
    const readBackwards = async () => {
      const before = [...acknowledged];
      const seen = await readAll(
        { ...LINEARIZABLE, direction: ReadDirection.NEWEST_FIRST, maxRecords: 20 },
        4_000,
      );
      checkIncludes("A history", countsOf("A history", seen.reverse()), before);
      world.count("split: history read backwards");
    };
    const list = async () => {
      const before = [...acknowledged];
      const order = world.pick([KeyOrder.UNSPECIFIED, KeyOrder.ASCENDING]);
      const request = { ...LINEARIZABLE, topic, keyPrefix: OF_PREFIX.key, order, pageSize: 3 };
      const listed: Seen[] = [];
      let [pageToken, cursor] = ["", ""];
      do {
        const page = await caller.retrying(() =>
          caller.log.listKeys({ ...request, pageToken }, TIMEOUT),
        );
        listed.push(...seenIn(page));
        // The cursor of any page will do.
        if (cursor === "" || world.chance(0.5)) cursor = page.cursor;
        pageToken = page.nextPageToken;
        await world.sleep(0, 4_000);
      } while (pageToken !== "");
      listed.sort((one, other) => one.key.localeCompare(other.key));
      const from = countsOf("A read", await readAll({ end: { case: "endCursor", value: cursor } }));
      checkIncludes("A list", from, before);
      const latest = KEYS.map((key, at) => ({ key, value: (from[at] ?? 0) - 1 }));
      assert.deepEqual(listed, latest, "A list differs from the records before its cursor");
      world.count("split: list compared");
      if (readers.filter((one) => one.from).length >= 2) return;
      const seen: Seen[] = [];
      readers.push({ what: "The tail of a list", keys: KEYS, seen, from });
      follow(OF_PREFIX, seen, cursor);
    };

    const pagers: ReturnType<typeof pagerOf>[] = [];
    return {
      async prepare() {
        await append(KEYS);
        for (const key of [undefined, world.pick(KEYS), world.pick(KEYS)]) {
          const selection = key === undefined ? OF_PREFIX : { key: Buffer.from(key) };
          const keys = key === undefined ? KEYS : [key];
          const [followed, paged]: [Seen[], Seen[]] = [[], []];
          readers.push(
            { what: `The tail of ${key ?? PREFIX}`, keys, seen: followed },
            { what: `The pager of ${key ?? PREFIX}`, keys, seen: paged },
          );
          follow(selection, followed);
          pagers.push(pagerOf(selection, paged));
        }
      },
      async run() {
        await Promise.all([
          world.repeat(100, 2_500, () =>
            append([...new Set([world.pick(KEYS), world.pick(KEYS), world.pick(KEYS)])]),
          ),
          ...pagers.map((next) =>
            world.repeat(0, 6_000, async () => void (await next(world.integer(1, 12), 3n))),
          ),
          world.repeat(0, 8_000, readBackwards),
          world.repeat(0, 6_000, list),
        ]);
      },
      async finish() {
        for (const { what, keys, seen, from } of readers) {
          const wanted = KEYS.map((key, at) => (keys.includes(key) ? acknowledged[at] : 0));
          await world.insist(`finish with ${topic}`, async () => {
            for (const next of pagers) await next(0);
            const counts = countsOf(what, seen, from);
            return `${counts}` === `${wanted}` ? undefined : `${what} has ${counts} of ${wanted}`;
          });
        }
        stop.abort();
        world.count("split: pages compared");
      },
    };
  },
);
