import { elementAt, ProglogError } from "../../../base/errors.ts";
import { forEachOf } from "../../../base/for-each.ts";
import { allPartitions, partitionOfKey } from "../../../base/partitions.ts";
import { KIB } from "../../../base/units.ts";
import { CAUSE_EXPIRY, causeOf } from "../../../topics/records/deletion-cause.ts";
import {
  metadataOf,
  offsetNeedsPartition,
  type PartitionedTopic,
} from "../../../topics/records/partitioning.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";
import { isTombstone } from "../../../topics/records/record.ts";
import { OBJECT_BYTES, toCount } from "../../limits.ts";
import { type ChosenPartition, partitionOfKeys } from "../../routing/partition-choice.ts";
import type { WholeOperation, WholeTopic } from "../../whole-topic.ts";
import { checkNoEmptyKey, type LatestRequest, type LatestResult, READ_LATEST } from "../latest.ts";
import { checkLookUp } from "../moved-keys.ts";
import { emptySlice, PARTITION_FIELD_BYTES } from "../slices.ts";
import { type HeldRecord, HeldRecords } from "./held-records.ts";

/** Each response that another server is sending has at least one record, whatever its size. */
const PARTS_AT_ONCE = 16;
/** A partition is first asked for its share of the response, but for at least this much. */
const FIRST_BYTES_MIN = 64 * KIB;
/** The partitions whose records have exceeded their share are asked again, each for a whole response. */
const LARGE_PARTS_AT_ONCE = 2;

const NO_RECORD = emptySlice(0, 0);

/** The state of one partition that a look-up has read. */
export interface PartitionSnapshot {
  readonly partition: number;
  readonly topicId: number;
  readonly readOffset: number;
  /** The indexes of the keys that were looked up there. It is empty in a topic that is partitioned by client. */
  readonly keyNumbers: readonly number[];
}

export interface WholeLatestResult extends LatestResult {
  /** Absent if the request has selected one partition. */
  readonly whole?: {
    /** The records of the slices, with their partitions. */
    readonly records: readonly (HeldRecord | undefined)[];
    readonly snapshots: readonly PartitionSnapshot[];
  };
}

/** {@link READ_LATEST} for the keys of any partitions (ADR 106). */
export const GET_LATEST: WholeOperation<LatestRequest, WholeLatestResult> = {
  ...READ_LATEST,
  partitionOf: partitionOfLookUp,
  serve(node, request, context, need) {
    checkNoEmptyKey(request.keys);
    const read = () => READ_LATEST.serve(node, request, context, need);
    if (request.readOffset !== undefined) return read();
    return checkLookUp(node, request, request.keys, context)?.then(read) ?? read();
  },
  async serveWhole(whole, request) {
    checkNoEmptyKey(request.keys);
    if (request.readOffset !== undefined) {
      if (whole.topic.isByKey) partitionOfLookUp(request, whole.topic);
      throw offsetNeedsPartition(whole.topic);
    }
    const { isByKey, partitionCount } = whole.topic;
    const count = isByKey ? Math.min(partitionCount, request.keys.length) : partitionCount;
    const keysPerPart = request.keys.length / (isByKey ? Math.max(1, count) : 1);
    return await whole.reserving(count, () => new WholeLookUp(whole, request).run(), keysPerPart);
  },
};

/**
 * A response from several snapshots has the `read_offset` 0. A caller that passes it on for the remaining keys would find no
 * records if they happen to share a partition.
 * @throws KEYS_SPAN_PARTITIONS, PARTITION_REQUIRED
 */
function partitionOfLookUp(
  { keys, readOffset, topicId }: LatestRequest,
  topic: PartitionedTopic,
): ChosenPartition {
  const partition = partitionOfKeys(keys, topic);
  if (Number(readOffset) !== 0 || (topicId && topicId !== topic.id)) return partition;
  throw new ProglogError(
    "KEYS_SPAN_PARTITIONS",
    `Cannot read keys of topic "${topic.name}" as of offset 0: a look-up in several partitions has no common snapshot. ` +
      "Omit read_offset, or pass the read_offset and topic_id of one partition's snapshot",
    { metadata: metadataOf(topic) },
  );
}

interface Part {
  readonly partition: number;
  /** In ascending order. */
  readonly keyNumbers: readonly number[];
}

class WholeLookUp {
  readonly #whole: WholeTopic;
  readonly #request: LatestRequest;
  readonly #bytesMax: number;
  readonly #held: HeldRecords;
  /** The newest record so far of each key that may still fit into the response. The list only becomes shorter. */
  readonly #records: (HeldRecord | undefined)[];
  /** The bytes of all records that were ever held. While these fit into the response, all keys do. */
  #seenBytes = 0;
  readonly #snapshots: PartitionSnapshot[] = [];

  constructor(whole: WholeTopic, request: LatestRequest) {
    const max = whole.context.responseBytesMax(request.sizes.answerBytesMax);
    this.#whole = whole;
    this.#request = request;
    this.#bytesMax = toCount(request.bytesMax, { fallback: max, max });
    this.#held = new HeldRecords(whole.context, request.sizes);
    this.#records = request.keys.map(() => undefined);
  }

  async run(): Promise<WholeLatestResult> {
    const { topic } = this.#whole;
    const parts = this.#parts();
    this.#held.count(2 * OBJECT_BYTES * parts.length);
    const share = Math.max(FIRST_BYTES_MIN, Math.floor(this.#bytesMax / parts.length));
    const firstBytes = Math.min(this.#bytesMax, share);
    const isDone = await forEachOf(parts, PARTS_AT_ONCE, (part) => this.#read(part, firstBytes));
    const large = parts.filter((_, at) => !isDone[at]);
    await forEachOf(large, LARGE_PARTS_AT_ONCE, (part) => this.#read(part, this.#bytesMax));
    const records = this.#records;
    const slices = records.map((one) => {
      if (one === undefined) return NO_RECORD;
      return { ...NO_RECORD, runs: [one], recordCount: 1, byteLength: one.measure.byteLength };
    });
    const snapshots = this.#snapshots
      .map((one) => ({ ...one, keyNumbers: this.#remaining(one.keyNumbers) }))
      .filter(({ keyNumbers }) => !topic.isByKey || keyNumbers.length > 0)
      .sort((one, other) => one.partition - other.partition);
    return { slices, readOffset: 0, topicId: topic.id, whole: { records, snapshots } };
  }

  /** In the order of their first keys, so that the last ones are not read if the response is full. */
  #parts(): Part[] {
    const { isByKey, partitionCount } = this.#whole.topic;
    const { keys } = this.#request;
    const all = [...keys.keys()];
    if (!isByKey)
      return allPartitions(partitionCount).map((partition) => ({ partition, keyNumbers: all }));
    const groups = Map.groupBy(all, (at) => partitionOfKey(elementAt(keys, at), partitionCount));
    return Array.from(groups, ([partition = 0, keyNumbers]) => ({ partition, keyNumbers }));
  }

  #remaining(keyNumbers: readonly number[]): number[] {
    return keyNumbers.filter((at) => at < this.#records.length);
  }

  /** @returns false if the partition must be read again with more room. All its keys are read from one snapshot */
  async #read({ partition, keyNumbers }: Part, bytesMax: number): Promise<boolean> {
    const [whole, records] = [this.#whole, this.#records];
    const asked = this.#remaining(keyNumbers);
    if (asked.length === 0) return true;
    const keys = asked.map((at) => elementAt(this.#request.keys, at));
    const { slices, topicId, readOffset } = await whole.run(
      READ_LATEST,
      partition,
      { ...this.#request, keys, bytesMax },
      (attempt, part) => whole.remote.readLatest(attempt, part),
    );
    const firstUnread = asked[slices.length] ?? records.length;
    if (firstUnread < records.length && bytesMax < this.#bytesMax) return false;
    for (const [index, { runs }] of slices.entries()) {
      const [at, run] = [elementAt(asked, index), runs[0]?.run];
      if (run === undefined || at >= records.length || !isNewer(run, partition, records[at]))
        continue;
      this.#held.drop(records[at]);
      const record = this.#held.hold(run, 0, partition);
      records[at] = record;
      this.#seenBytes += record.measure.byteLength + PARTITION_FIELD_BYTES;
    }
    this.#shorten(firstUnread);
    const named = whole.topic.isByKey ? asked : [];
    this.#snapshots.push({ partition, topicId, readOffset, keyNumbers: named });
    return true;
  }

  /** Drops the keys that do not fit into the response, and those from `countMax` on. */
  #shorten(countMax: number): void {
    if (countMax >= this.#records.length && this.#seenBytes <= this.#bytesMax) return;
    let byteLength = 0;
    const end = this.#records.findIndex((record, at) => {
      byteLength += record ? record.measure.byteLength + PARTITION_FIELD_BYTES : 0;
      return at >= countMax || (at > 0 && byteLength > this.#bytesMax);
    });
    if (end >= 0) for (const record of this.#records.splice(end)) this.#held.drop(record);
  }
}

/**
 * Whether the first record of `run` replaces another partition's record of the same key. Of equal append times, a record wins
 * over the copy of a tombstone, and then the higher partition wins. The tombstone of an expiry comes last, because it ends only
 * the records of its own partition, and the others may be newer than those.
 */
export function isNewer(run: RecordRun, partition: number, other: HeldRecord | undefined): boolean {
  if (other === undefined) return true;
  const lead =
    Number(beginsWithExpiry(other.run)) - Number(beginsWithExpiry(run)) ||
    elementAt(run.appendTimesUs, 0) - other.timeUs ||
    Number(beginsWithTombstone(other.run)) - Number(beginsWithTombstone(run)) ||
    partition - other.partition;
  return lead > 0;
}

function beginsWithExpiry({ bytes, starts, ends }: RecordRun): boolean {
  return causeOf(bytes, starts[0], ends[0]) === CAUSE_EXPIRY;
}

function beginsWithTombstone({ bytes, starts, ends }: RecordRun): boolean {
  return isTombstone(bytes.subarray(starts[0], ends[0]));
}
