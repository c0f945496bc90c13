import { FETCH, type FetchResponse, LIST_OFFSETS } from "../../../../../src/kafka/gen/messages.ts";
import { readBatches, type TestRecord } from "../../../../kafka/support/batches.ts";
import { SessionFetcher } from "../../../../kafka/support/session-fetcher.ts";
import type { ActorContext } from "../actor-context.ts";
import { findUncommitted } from "../compare.ts";
import { describe, type Entry, fromWire, type TopicHistory } from "../history.ts";
import { KAFKA_GAP } from "../keys/counts.ts";
import { ErasureFloor } from "../keys/erasure-floor.ts";
import { codeOf, historyOf, type KafkaClient, type Place, RETRIABLE } from "./client.ts";

type Fetched = FetchResponse["responses"][0]["partitions"][0];

export type Isolation = "read_committed" | "read_uncommitted";

const TIMESTAMPS = { start: -2, end: -1 } as const;

/** A consumer's position in a partition. */
export interface Cursor {
  place: Place;
  /** Undefined until it is reset. */
  offset: number | undefined;
  /** The address of the preferred read replica, until a Fetch there fails. */
  replica?: string | undefined;
}

/** Fetches as a consumer does, and compares every response with the history of the partition that it is about. */
export class Reader {
  readonly #client: KafkaClient;
  readonly #world: ActorContext;
  readonly #resetTo: keyof typeof TIMESTAMPS;
  readonly #isCommitted: boolean;
  readonly #rackId: string;
  /** By the address of the server. */
  readonly #fetchers = new Map<string, SessionFetcher>();

  /** @param resetTo as `auto.offset.reset` */
  constructor(
    client: KafkaClient,
    resetTo: keyof typeof TIMESTAMPS,
    isolation: Isolation = "read_committed",
    rackId = "",
  ) {
    this.#rackId = rackId;
    this.#isCommitted = isolation === "read_committed";
    this.#client = client;
    this.#world = client.world;
    this.#resetTo = resetTo;
  }

  /** Sends one Fetch to each leader or preferred replica, and advances the cursors. */
  async poll(cursors: readonly Cursor[], maxWaitMs: number): Promise<void> {
    const unset = cursors.filter(({ offset }) => offset === undefined);
    await Promise.all(unset.map((cursor) => this.#reset(cursor)));
    const ready = cursors.filter(({ offset }) => offset !== undefined);
    await Promise.all(
      Array.from(
        Map.groupBy(ready, ({ place, replica }) => replica ?? place.leader),
        ([leader, some]) => leader && this.#fetch(leader, some, maxWaitMs),
      ),
    );
  }

  /** Asks for the end of a partition, or fetches from its true end. */
  async probe(place: Place): Promise<void> {
    if (this.#world.chance(0.5)) await this.#listOffset(place, "end");
    else await this.poll([{ place, offset: historyOf(this.#world, place)?.now.nextOffset }], 0);
  }

  /** The result must have been true at some time during the request. @returns undefined after an error */
  async #listOffset(place: Place, which: keyof typeof TIMESTAMPS): Promise<number | undefined> {
    const { name, index, leader } = place;
    if (leader === undefined) return undefined;
    const world = this.#world;
    const sinceUs = world.nowUs;
    const partitions = [{ partitionIndex: index, timestamp: TIMESTAMPS[which] }];
    const isolationLevel = Number(this.#isCommitted);
    const request = {
      replicaId: -1,
      isolationLevel,
      topics: [{ name, partitions }],
      timeoutMs: this.#client.policy.serverTimeoutMs,
    };
    const response = await this.#client.call(leader, LIST_OFFSETS, request);
    const found = response?.topics[0]?.partitions[0];
    if (found === undefined) return undefined;
    if (found.errorCode !== 0) {
      this.#client.expect(`ListOffsets of ${name}`, codeOf(found), RETRIABLE);
      return undefined;
    }
    const end = this.#isCommitted ? "nextOffset" : "logEndOffset";
    const field = which === "start" ? "firstOffset" : end;
    const ranges = world.witness
      .named(name, sinceUs)
      .filter(({ partition = 0, isRestoring }) => partition === index && !isRestoring)
      .map((topic) => [topic.before(sinceUs)[field], topic.now[field]] as const);
    if (!ranges.some(([min, max]) => found.offset >= min && found.offset <= max)) {
      world.report(
        `ListOffsets at ${leader} has ${found.offset} as the ${which} of ${name} ${index}, expected ${JSON.stringify(ranges)}`,
      );
    }
    world.count(`Kafka: ${which} offset listed`);
    return found.offset;
  }

  async #reset(cursor: Cursor): Promise<void> {
    cursor.offset = await this.#listOffset(cursor.place, this.#resetTo);
  }

  async #fetch(leader: string, cursors: readonly Cursor[], maxWaitMs: number): Promise<void> {
    const world = this.#world;
    const sinceUs = world.nowUs;
    // Small limits cut responses short, which must not skip records.
    const [maxBytes, partitionMaxBytes] = this.#client.policy.hasSmallFetches
      ? [world.pick([300, 1e6, 1e6]), world.pick([1, 200, 1e6])]
      : [1e6, 1e6];
    const byTopic = [...Map.groupBy(cursors, ({ place }) => place.topicId)];
    const topics = byTopic.map(([topicId, some]) => ({
      topicId,
      partitions: some.map(({ place, offset }) => {
        return { partition: place.index, fetchOffset: offset, partitionMaxBytes };
      }),
    }));
    const isolationLevel = Number(this.#isCommitted);
    const request = { isolationLevel, maxWaitMs, minBytes: world.pick([1, 400]), maxBytes, topics };
    const reportedEnds = cursors.map(({ place }) => historyOf(world, place)?.reportedEnd ?? 0);
    const floors = cursors.map(({ place }) => {
      const topic = historyOf(world, place);
      return topic && new ErasureFloor(world, topic);
    });
    const fetcher =
      this.#fetchers.get(leader) ??
      new SessionFetcher((sent) => this.#client.call(leader, FETCH, sent));
    this.#fetchers.set(leader, fetcher);
    const responses = await fetcher.fetch({ ...request, rackId: this.#rackId });
    if (responses === undefined) {
      for (const cursor of cursors) cursor.replica = undefined;
      return;
    }
    // Fetch does not confirm leadership, so a leader that has lost its peers may not know the end, as in Kafka.
    const mayBeStale = this.#rackId !== "" || world.cluster.wasIsolated(leader, sinceUs);
    for (const [at, cursor] of cursors.entries()) {
      const { name, topicId, index } = cursor.place;
      const fetched = responses
        .find((topic) => topic.topicId === topicId)
        ?.partitions.find(({ partitionIndex }) => partitionIndex === index);
      const what = `A Fetch of ${name} ${index} from offset ${cursor.offset} at ${leader}`;
      const endMin = mayBeStale ? 0 : (reportedEnds[at] ?? 0);
      const problem = fetched
        ? this.#take(cursor, fetched, endMin, sinceUs, floors[at])
        : "has no result";
      if (problem !== undefined) world.report(`${what} ${problem}`);
    }
  }

  /** @returns what is wrong with the result */
  #take(
    cursor: Cursor,
    fetched: Fetched,
    endMin: number,
    sinceUs: number,
    floor: ErasureFloor | undefined,
  ): string | undefined {
    const world = this.#world;
    const code = codeOf(fetched);
    if (code !== "NONE") cursor.replica = undefined;
    else if (fetched.preferredReadReplica >= 0) {
      cursor.replica = this.#client.brokers.get(fetched.preferredReadReplica);
      if (this.#rackId === "") return "redirects a consumer without a rack";
      return fetched.records?.length ? "has both records and a redirection" : undefined;
    }
    if (code !== "NONE" && code !== "OFFSET_OUT_OF_RANGE") {
      this.#client.expect(`Fetch of ${cursor.place.name}`, code, RETRIABLE);
      return undefined;
    }
    const topic = historyOf(world, cursor.place);
    if (topic === undefined || topic.isRestoring) return `got ${code} before the topic was ready`;
    const { offset = 0 } = cursor;
    const [before, { firstOffset, nextOffset, logEndOffset }] = [topic.before(sinceUs), topic.now];
    if (code === "OFFSET_OUT_OF_RANGE") {
      cursor.offset = undefined;
      world.count("Kafka: offset out of range");
      const isInRange = offset >= firstOffset && offset <= before.logEndOffset;
      return isInRange
        ? `is out of range, in offsets ${firstOffset} to ${logEndOffset}`
        : undefined;
    }
    const { records: sent, position = offset } = readBatches(fetched.records);
    // A stored batch is sent whole, and a consumer skips the records before its position.
    const records = sent.filter((record) => record.offset >= offset);
    const { highWatermark, lastStableOffset } = fetched;
    if (topic.mayHaveUnseen(highWatermark - 1)) return undefined;
    if (highWatermark < Math.max(position, endMin) || highWatermark > logEndOffset)
      return `has the high watermark ${highWatermark}, expected ${Math.max(position, endMin)} to ${logEndOffset}`;
    if (lastStableOffset > nextOffset)
      return `has the stable offset ${lastStableOffset}, which is beyond the open record at ${nextOffset}`;
    if (position < offset) return `goes back to offset ${position}`;
    if (topic.showsAppendTime && records.length > 0) {
      const wrong = records.find((one) => one.timeMs !== topic.appendTimeMsAt(one.offset));
      if (wrong !== undefined) return `has a wrong append time at offset ${wrong.offset}`;
      world.count("Kafka: append time fetched");
    }
    cursor.offset = position;
    // A follower may apply an entry before its leader does.
    if (this.#rackId === "") topic.reportedEnd = Math.max(topic.reportedEnd, highWatermark);
    if (records.length > 0 && cursor.replica !== undefined)
      world.count("Kafka: fetched from a preferred replica");
    if (records.length > 0) world.count("Kafka: record fetched", records.length);
    if (topic.readBetween(offset, position).length > records.length)
      world.count("Kafka: compacted records passed");
    const read = records.map(toEntry);
    const returned = floor?.findReturned(read);
    if (returned !== undefined) return returned;
    if (topic.between(offset, position).some((one) => topic.mayBeErased(one)))
      world.count(KAFKA_GAP);
    if (this.#isCommitted)
      return (
        findUncommitted(topic, read, offset, position) ??
        findDifference(topic, read, offset, position)
      );
    const isUncommitted = (one: Entry) =>
      topic.entries.get(one.offset) === undefined &&
      topic.writtenAt(one.offset)?.content === one.content;
    const native = read.find((one) => isUncommitted(one) && topic.nativeOffsets.has(one.offset));
    if (native !== undefined)
      return `has offset ${native.offset}, whose native transaction is not committed`;
    return findDifference(
      topic,
      read.filter((one) => !isUncommitted(one)),
      offset,
      position,
    );
  }
}

/** Unlike the native API, Kafka's protocol cannot tell a reader that it has missed a tombstone. */
function findDifference(
  topic: TopicHistory,
  read: readonly Entry[],
  firstOffset: number,
  endOffset: number,
): string | undefined {
  let at = 0;
  for (const expected of topic.readBetween(firstOffset, endOffset)) {
    const entry = read[at];
    if (entry !== undefined && describe(entry) === describe(expected)) at += 1;
    else if (!topic.mayBeRemoved(expected, topic.now.nextOffset) && !topic.mayBeCanceled(expected))
      return `skips ${describe(expected)}`;
  }
  const extra = read[at];
  return extra && `has ${describe(extra)}, which does not belong there`;
}

export function toEntry({
  offset,
  key,
  value,
  headers,
}: TestRecord & { readonly offset: number }): Entry {
  const bytes = (text: string | null) => Buffer.from(text ?? "", "latin1");
  return fromWire(offset, 0, {
    key: bytes(key),
    value: bytes(value),
    deletion: value === null,
    headers: headers.map(([name, text]) => ({ name, value: bytes(text) })),
  });
}
