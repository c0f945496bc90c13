import { createClient } from "@connectrpc/connect";
import { STREAM_STATE_PREFIX } from "../../../../../src/base/partitions.ts";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { KeyOrder, LogService } from "../../../../../src/gen/proglog/v1/log_service_pb.ts";
import {
  type ConsumedRecord,
  ReadConsistency,
  ReadDirection,
} from "../../../../../src/gen/proglog/v1/record_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import type { Host } from "../cluster.ts";
import { findDifference, findUncommitted, isSame, latestByKey } from "../compare.ts";
import {
  describe,
  type Entry,
  fromWire,
  isStreamRecord,
  RECORD_IDS,
  type TopicHistory,
} from "../history.ts";
import { findOverdueInList } from "./deadlines.ts";
import { ErasureFloor } from "./erasure-floor.ts";
import { pickPrefix } from "./names.ts";

export const READER_COUNTS = [
  ...["prefix read forwards", "prefix read backwards", "prefix read across erased records"],
  ...["read began with the tombstone", "read passed an aborted tombstone"],
  ...["read kept the history before a null value"],
  ...["listed", "listed in several pages", "listed without a deleted key"],
  ...["listed although a key has changed meanwhile", "record tailed after a list"],
].map((name) => `keys: ${name}`);

const UNSTABLE = "the topic has changed during the read";

const TAIL_MS = 2_000;
/** A tail gets a record within this time after its server has applied it. */
const DELIVERY_MS = 700;

const toEntry = (one: ConsumedRecord) => fromWire(one.offset, one.appendTimeUnixUs, one.record);
const addressOf = ({ name, id }: TopicHistory) => ({ topic: name, topicId: BigInt(id) });

type Selection =
  | { readonly key: string; readonly prefix?: undefined }
  | { readonly key?: undefined; readonly prefix: string };

/** Reads by key and by prefix, lists keys, and compares the results with the history. Each check returns why it could not judge. */
export class KeyReader {
  readonly #world: ActorContext;
  readonly #host: Host;
  readonly #log: ServerConnection["log"];

  constructor(world: ActorContext, host: Host) {
    this.#world = world;
    this.#host = host;
    this.#log = host.services(world.cluster.administratorToken).log;
  }

  /** Runs each check once. @param isHealed no fault is active, so each must succeed */
  async inspect(topic: TopicHistory, isHealed: boolean): Promise<void> {
    const checks = [
      () => this.readPrefix(topic),
      () => this.readKey(topic),
      () => this.list(topic),
    ];
    for (const check of checks) {
      if (isHealed) await this.#world.insist(`read the keys of ${topic}`, check, true);
      else await check();
    }
  }

  /** Keys with recent records are picked more often. */
  #pickKey(topic: TopicHistory): string {
    const world = this.#world;
    const keys = topic.entries.all.slice(-20).flatMap(({ key }) => key || []);
    return world.pick(keys.length > 0 && world.chance(0.8) ? keys : world.keys);
  }

  /** A client of any one server. */
  #direct(url = this.#world.pick(this.#host.urls)) {
    const { cluster } = this.#world;
    const connection = this.#host.connection(url, cluster.administratorToken);
    return createClient(LogService, connection.transport);
  }

  async readPrefix(topic: TopicHistory): Promise<string | undefined> {
    const world = this.#world;
    const prefix = pickPrefix(world, this.#pickKey(topic));
    const read = await this.#read(topic, { prefix }, world.chance(0.5));
    if (typeof read === "string") return read;
    const { records, isBackwards, range } = read;
    if (records.length === 0) return undefined;
    world.count(`keys: prefix read ${isBackwards ? "backwards" : "forwards"}`);
    const written = topic.between(range.firstOffset, range.endOffset);
    if (written.some((one) => one.key.startsWith(prefix) && topic.mayBeErased(one)))
      world.count("keys: prefix read across erased records");
    return undefined;
  }

  /** The read names no consistency, and must begin with the last tombstone that was committed before it, or with a later one. */
  async readKey(topic: TopicHistory, key = this.#pickKey(topic)): Promise<string | undefined> {
    const world = this.#world;
    if (!topic.mayHold(key.replace(STREAM_STATE_PREFIX, ""))) return undefined;
    const isTombstone = (one: Entry) => one.key === key && one.isDeletion;
    const read = await this.#read(topic, { key }, false);
    if (typeof read === "string") return read;
    const [first] = read.records;
    if (!topic.now.erasesKeys || first === undefined) return undefined;
    if (first.offset === read.floor.lastHiding(key)?.offset)
      world.count("keys: read began with the tombstone");
    if (topic.hasErasedKeys && read.records.slice(1).some((one) => one.isDeletion && !one.erases))
      world.count("keys: read kept the history before a null value");
    const isPassed = (one: Entry) => isTombstone(one) && one.offset > first.offset;
    if ([...topic.aborted.values()].some(isPassed))
      world.count("keys: read passed an aborted tombstone");
    return undefined;
  }

  /** Reads all selected records in either direction. Each page may come from another server. */
  async #read(topic: TopicHistory, selection: Selection, isLinearizable: boolean) {
    const world = this.#world;
    const { firstOffset, nextOffset } = topic.now;
    const isBackwards = world.chance(0.5);
    const request = {
      ...addressOf(topic),
      key: Buffer.from(selection.key ?? selection.prefix),
      keyIsPrefix: selection.prefix !== undefined,
      direction: isBackwards ? ReadDirection.NEWEST_FIRST : ReadDirection.OLDEST_FIRST,
      consistency: isLinearizable ? ReadConsistency.LINEARIZABLE : ReadConsistency.UNSPECIFIED,
      maxRecords: world.pick([5, 20, 1_000]),
    };
    const floor = new ErasureFloor(world, topic, isLinearizable);
    const all: Entry[] = [];
    let offset = isBackwards ? nextOffset : firstOffset;
    const readAll = async () => {
      for (let cleanOffset = 0n; isBackwards ? offset > 0 : offset < nextOffset;) {
        const start = { case: "offset", value: BigInt(offset) } as const;
        const response = await this.#direct().consume({ ...request, start, cleanOffset });
        if (request.keyIsPrefix && response.filteredByPrefix !== true)
          world.report(`A read of ${topic} does not confirm its prefix`);
        all.push(...response.records.map(toEntry));
        // A replica that is behind has nothing more yet.
        if (Number(response.resumeOffset) === offset) await world.sleep(200);
        [offset, cleanOffset] = [Number(response.resumeOffset), response.cleanOffset];
      }
    };
    const result = await world.whileStable([topic], () => world.attempt(readAll));
    if (result === undefined || result.failure) return result?.failure.message ?? UNSTABLE;
    // A replica may not have applied the last trim.
    const records = (isBackwards ? all.toReversed() : all).filter(
      (one) => one.offset >= firstOffset,
    );
    const endOffset = isBackwards ? nextOffset : offset;
    const range = { firstOffset, endOffset, compactedTo: topic.now.nextOffset, ...selection };
    const deleted = request.key.length > 0 ? floor.findDeleted(records) : undefined;
    const problem = findDifference(topic, records, range) ?? deleted ?? floor.findReturned(records);
    const what = `${isBackwards ? "backwards" : "forwards"} with ${JSON.stringify(selection)}`;
    if (problem !== undefined) world.report(`A read of ${topic} ${what} is wrong: ${problem}`);
    return { records, isBackwards, range, floor };
  }

  /** Lists a prefix with pauses between the pages. @param tails it then tails the prefix from the offset of the list */
  async list(topic: TopicHistory, tails = false): Promise<string | undefined> {
    const world = this.#world;
    const prefix = world.chance(0.25) ? "" : pickPrefix(world, this.#pickKey(topic));
    const { firstOffset, nextOffset } = topic.now;
    const keyCount = latestByKey(topic.between(firstOffset, nextOffset)).size;
    const request = {
      ...addressOf(topic),
      keyPrefix: Buffer.from(prefix),
      pageSize: world.pick([1, 2, 100]) * Math.ceil(keyCount / 10),
      omitValues: world.chance(0.2),
      order: world.pick([KeyOrder.UNSPECIFIED, KeyOrder.UNSPECIFIED, KeyOrder.ASCENDING]),
    };
    const floor = new ErasureFloor(world, topic, true);
    const all: Entry[] = [];
    const readOffsets: number[] = [];
    const sinceUs = world.nowUs;
    let cleanOffset = 0n;
    const listAll = async () => {
      let pageToken = "";
      do {
        const log = pageToken === "" ? this.#log : this.#direct();
        const response = await log.listKeys({ ...request, pageToken });
        all.push(...response.records.map(toEntry));
        readOffsets.push(Number(response.readOffset));
        cleanOffset ||= response.cleanOffset;
        pageToken = response.nextPageToken;
        if (tails && pageToken !== "") await world.sleep(0, 600);
      } while (pageToken !== "");
    };
    const result = await world.whileStable([topic], () => world.attempt(listAll));
    if (result === undefined) return UNSTABLE;
    const what = `A list of "${prefix}" in ${topic} as of offset ${readOffsets[0]}`;
    const [readOffset = nextOffset] = readOffsets;
    if (result.failure?.reason === "OFFSET_OUT_OF_RANGE" && topic.now.compactedTo <= readOffset)
      world.report(`${what} is refused: ${result.failure.message}`);
    if (result.failure !== undefined) return result.failure.message;
    if (readOffset < nextOffset || readOffsets.some((one) => one !== readOffset))
      world.report(`${what} has pages as of ${readOffsets}, and began after offset ${nextOffset}`);

    const listed = all.filter(({ offset }) => offset >= firstOffset);
    const isAscending = request.order === KeyOrder.ASCENDING;
    if (isAscending && all.some(({ key }, at) => at > 0 && key <= (all[at - 1]?.key ?? "")))
      world.report(`${what} is not in the order of the keys`);
    // A closed stream is listed with its last data, at the place of its closing mark.
    if (isAscending || topic.between(firstOffset, readOffset).some(isStreamRecord))
      listed.sort((left, right) => right.offset - left.offset);
    const written = topic
      .readBetween(firstOffset, readOffset, prefix)
      .filter(({ key }) => key !== "" && key.startsWith(prefix));
    const latest = [...latestByKey(written).values()].sort(
      (left, right) => right.offset - left.offset,
    );
    const live = latest.filter((one) => !one.isDeletion);
    const problem =
      findUncommitted(topic, listed, firstOffset, readOffset) ??
      findListDifference(topic, listed, live, request.omitValues) ??
      findOverdueInList(topic, listed, sinceUs) ??
      floor.findDeleted(listed) ??
      floor.findReturned(listed);
    if (problem !== undefined) world.report(`${what} ${problem}`);
    if (listed.length > 0) world.count("keys: listed");
    if (listed.length > 1 && readOffsets.length > 1) world.count("keys: listed in several pages");
    if (live.length < latest.length) world.count("keys: listed without a deleted key");
    const changed = latestByKey(topic.between(readOffset, topic.now.nextOffset));
    if (readOffsets.length > 1 && listed.some(({ key }) => changed.has(key)))
      world.count("keys: listed although a key has changed meanwhile");
    if (tails) await this.#tail(topic, prefix, readOffset);
    if (cleanOffset > 0n)
      await this.#checkTrimNoticed(topic, prefix, listed, readOffset, cleanOffset);
    if (request.omitValues && prefix !== "") await this.#checkDeletionCount(topic, prefix, listed);
    return undefined;
  }

  /** A read that continues a list fails once one of its keys has been trimmed. */
  async #checkTrimNoticed(
    topic: TopicHistory,
    prefix: string,
    listed: readonly Entry[],
    from: number,
    cleanOffset: bigint,
  ): Promise<void> {
    const world = this.#world;
    const gone = listed.find((one) => one.offset < topic.now.firstOffset);
    if (gone === undefined) return;
    const request = {
      ...addressOf(topic),
      key: Buffer.from(prefix),
      keyIsPrefix: prefix !== "",
      start: { case: "offset", value: BigInt(from) },
      consistency: ReadConsistency.LINEARIZABLE,
      cleanOffset,
    } as const;
    const result = await world.whileStable([topic], () =>
      world.attempt(() => this.#log.consume(request)),
    );
    if (result !== undefined && !result.failure && isUnchanged(topic, gone))
      world.report(`A list of "${prefix}" in ${topic} is continued without ${describe(gone)}`);
  }

  /** A deletion of the prefix would cover all listed keys. */
  async #checkDeletionCount(
    topic: TopicHistory,
    prefix: string,
    listed: readonly Entry[],
  ): Promise<void> {
    const world = this.#world;
    const request = { ...addressOf(topic), keyPrefix: Buffer.from(prefix), validateOnly: true };
    let keyCount = 0n;
    const count = async () => {
      ({ keyCount } = await this.#log.deleteKeys(request));
    };
    const result = await world.whileStable([topic], () => world.attempt(count));
    if (result === undefined || result.failure) return;
    const kept = listed.filter(
      (one) =>
        one.offset >= topic.now.firstOffset && isUnchanged(topic, one) && !isStreamRecord(one),
    );
    if (keyCount < kept.length)
      world.report(
        `A deletion of "${prefix}" in ${topic} counts ${keyCount} of ${kept.length} keys`,
      );
  }

  async #tail(topic: TopicHistory, prefix: string, from: number): Promise<void> {
    const world = this.#world;
    const stop = new AbortController();
    const { cluster } = world;
    const server = world.pick(cluster.machines);
    const replicaNow = () => cluster.nodeOf(server)?.work.replicas.get(topic.id);
    const replica = replicaNow();
    const request = {
      ...addressOf(topic),
      key: Buffer.from(prefix),
      keyIsPrefix: prefix !== "",
      start: { case: "offset", value: BigInt(from) },
    } as const;
    const floor = new ErasureFloor(world, topic);
    let firstOffset = from;
    let isOpen = false;
    const tailing = world.attempt(async () => {
      const log = this.#direct(`http://${server.address}`);
      for await (const message of log.consumeStream(request, { signal: stop.signal })) {
        isOpen = true;
        const [records, endOffset] = [message.records.map(toEntry), Number(message.resumeOffset)];
        if (topic.mayHaveUnseen(endOffset - 1)) return;
        const range = { firstOffset, endOffset, prefix, compactedTo: topic.now.nextOffset };
        const deleted = prefix === "" ? undefined : floor.findDeleted(records);
        const problem =
          findDifference(topic, records, range) ?? deleted ?? floor.findReturned(records);
        if (problem !== undefined || endOffset < firstOffset)
          world.report(`A tail of "${prefix}" in ${topic} is wrong: ${problem ?? "it goes back"}`);
        if (records.length > 0) world.count("keys: record tailed after a list");
        firstOffset = endOffset;
      }
    });
    void tailing.finally(() => {
      isOpen = false;
    });
    await world.sleep(TAIL_MS);
    const appliedEnd = isOpen ? (replica?.machine.state.stableOffset ?? 0) : 0;
    await world.sleep(DELIVERY_MS);
    if (isOpen && replica === replicaNow() && !topic.isDeleting) {
      const late = topic
        .readBetween(Math.max(firstOffset, topic.now.firstOffset), appliedEnd, prefix)
        .filter((one) => prefix === "" || !topic.mayBeHidden(one))
        .find(
          (one) => one.key.startsWith(prefix) && !topic.mayBeRemoved(one, topic.now.nextOffset),
        );
      if (late !== undefined)
        world.report(
          `A tail of "${prefix}" in ${topic} at ${server.name} does not get ${describe(late)}`,
        );
    }
    stop.abort();
    await tailing;
  }
}

/** Whether the key certainly has no later record. */
function isUnchanged(topic: TopicHistory, { key, offset }: Entry): boolean {
  const { logEndOffset } = topic.now;
  if (topic.mayHaveUnseen(logEndOffset - 1)) return false;
  return topic.between(offset + 1, logEndOffset).every((one) => one.key !== key);
}

/** A record may be missing only if a later tombstone has erased it during the list. @param live newest first */
function findListDifference(
  topic: TopicHistory,
  listed: readonly Entry[],
  live: readonly Entry[],
  omitsValues: boolean,
): string | undefined {
  let at = 0;
  for (const expected of live) {
    const entry = listed[at];
    if (entry?.offset === expected.offset) {
      const hasValue = entry.content.match(RECORD_IDS) !== null;
      if (omitsValues ? hasValue || entry.key !== expected.key : !isSame(entry, expected))
        return `has ${describe(entry)}, expected ${describe(expected)}`;
      at += 1;
    } else if (entry !== undefined && entry.offset > expected.offset) break;
    else if (!topic.mayBeErased(expected) && !topic.mayBeHidden(expected))
      return `lacks ${describe(expected)}`;
  }
  const extra = listed[at];
  return extra && `has ${describe(extra)}, which is not the next live key`;
}
