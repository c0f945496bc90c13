import assert from "node:assert/strict";
import { fromBinary } from "@bufbuild/protobuf";
import type { Abortable } from "../../src/base/abortable.ts";
import { bytesEqual, concat } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { FreshnessState } from "../../src/base/freshness.ts";
import { RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import type { CompactionProgress } from "../../src/topics/cleanup/progress.ts";
import { checkProducerId } from "../../src/topics/definitions/names.ts";
import {
  DEFAULT_TOPIC_SETTINGS,
  effectiveSettings,
  type TopicSettings,
} from "../../src/topics/definitions/settings.ts";
import type {
  KeyedRecords,
  KeySelector,
  PartitionStatus,
  ReadLimits,
  RecordRun,
  StartPlace,
  Waiting,
  WaitingReader,
} from "../../src/topics/records/reads.ts";
import { PartitionUsage } from "../../src/topics/records/usage.ts";
import { PartitionChanges } from "../../src/topics/replica/changes.ts";
import type {
  Acknowledgement,
  Partition,
  PartitionGroups,
  ProduceBatch,
  TopicInfo,
} from "../../src/topics/topics.ts";
import { TransactionTable } from "../../src/topics/transactions/table.ts";
import { listOf } from "./spans.ts";
import type { ReadRecords, StoredRecord } from "./topic-reads.ts";

/** Append times of records: a second apart. */
const START_US = 1_767_225_600_000_000;

/** As a true topic says it. */
export function notFound(topic: string): ProglogError {
  return new ProglogError("TOPIC_NOT_FOUND", `There is no topic "${topic}"`, {
    metadata: { topic },
  });
}

/** A topic in memory: see fake-topics.ts. */
export class FakeTopic implements Partition {
  readonly freshness = new FreshnessState();
  readonly changes = new PartitionChanges();
  readonly deduplication = undefined;
  readonly expiry = { pass: () => undefined };
  info: TopicInfo;
  readonly usage = new PartitionUsage();
  /** How often it was read (but for `readTail`) and followed: for tests of back-pressure and of polling. */
  readCount = 0;
  waitCount = 0;
  /** How often `readTail` gave something. */
  tailCount = 0;
  /** Records from here on are in memory, as {@link readTail} sees it. */
  tailFrom = 0;
  #lastTail: { readonly key: string; readonly run: RecordRun } | undefined;
  /** Waits that have not ended. */
  get openWaits(): number {
    return this.#waiters.size;
  }
  /** When set, batches are journalled but not acknowledged until it resolves. */
  hold: Promise<void> | undefined;
  /** How often somebody wanted to be sure of the end. */
  confirmCount = 0;
  /** What is to be done before {@link confirm} resolves: a follower catches up, a leader is deposed. */
  onConfirm: (() => void | Promise<void>) | undefined;
  /** Batches that were taken, in order. */
  readonly batches: ProduceBatch[] = [];
  /** When set, the next batch is refused with it. */
  refuseNext: unknown;
  readonly damaged = new Set<number>();
  readonly #records: (StoredRecord | undefined)[] = [];
  #firstOffset = 0;
  #isDeleted = false;
  #fencingToken = 0;
  #epoch = 0;
  readonly #waiters = new Set<{ readonly offset: number; readonly reader: WaitingReader }>();

  /** It checks no conditions over keys. */
  readonly lastTombstoneOf = async () => undefined;
  readonly findConflict = async () => "unknown" as const;

  constructor(name: string, id: number, settings: TopicSettings) {
    this.info = {
      name,
      id,
      createTimeUs: START_US,
      settings,
      effectiveSettings: effectiveSettings(settings, DEFAULT_TOPIC_SETTINGS),
    };
  }

  get schedules(): never {
    throw new Error("A fake topic has no schedules");
  }

  get delays(): never {
    throw new Error("A fake topic has no delayed records");
  }

  get jobs(): never {
    throw new Error("A fake topic has no jobs");
  }

  get groups(): PartitionGroups {
    return { list: () => [] } as Pick<PartitionGroups, "list"> as PartitionGroups;
  }

  get nextOffset(): number {
    return this.#records.length;
  }

  /** What {@link marks} says: compaction removes nothing here. */
  tombstoneBounds = { cleanOffset: 0, removedTombstonesEnd: 0 };
  compaction: CompactionProgress | undefined;

  readonly outcomes = new TransactionTable();

  get uncommitted(): this {
    return this;
  }

  get withKafkaOpen(): this {
    return this;
  }

  status(): PartitionStatus {
    this.#checkThere();
    return {
      firstOffset: this.#firstOffset,
      nextOffset: this.nextOffset,
      logEndOffset: this.nextOffset,
      diskBytes: 0,
      decodedBytes: 0,
      lastAppendTimeUs: this.#records.at(-1)?.appendTimeUs,
    };
  }

  async produce(batch: ProduceBatch, { caller }: Waiting = {}): Promise<Acknowledgement> {
    this.#checkThere();
    if (caller?.reason !== undefined) throw caller.reason;
    this.batches.push(batch);
    if (this.hold !== undefined) await this.#wait(this.hold, caller);
    this.#checkConditions(batch); // as the true ones: when its turn has come
    const firstOffset = this.nextOffset;
    this.append(...listOf(batch.records));
    return {
      firstOffset,
      lastOffset: this.nextOffset - 1,
      appendTimeUs: this.#records.at(-1)?.appendTimeUs ?? 0,
      durability: "synced-one",
      duplicate: false,
    };
  }

  /** Appends without conditions. */
  append(...bodies: readonly Uint8Array[]): void {
    for (const body of bodies) {
      const offset = this.nextOffset;
      this.#records.push({ offset, appendTimeUs: START_US + offset * 1_000_000, body });
    }
    this.#wakeAll();
  }

  /** As compaction does: the offset stays, the record is gone. */
  remove(offset: number): void {
    this.#records[offset] = undefined;
  }

  ofKey(key: Uint8Array): KeyedRecords {
    return new FakeKeyedRecords(this, key);
  }

  async readLast(): Promise<RecordRun[]> {
    return [];
  }

  readonly walkKeys = () => ({ next: async () => ({ records: [], through: undefined }) });
  readonly erasedKeysOffset = 0;
  readonly mayHideHistories = false;
  readonly deferrableFrom = Number.POSITIVE_INFINITY;
  readonly deletions = { begin() {}, end() {}, leaveToErasure() {} };
  readonly noteDeletion = async () => {};
  readonly findDeletedSince = async (keys: readonly Uint8Array[]) => keys.map(() => false);

  select({ key, isPrefix }: KeySelector): KeyedRecords {
    if (isPrefix) throw new Error("A fake topic has no prefixes");
    return this.ofKey(key);
  }

  async openProducer(producerId: string): Promise<{ epoch: number; maxInFlight: number }> {
    this.#checkThere();
    checkProducerId(producerId);
    this.#epoch += 1;
    return { epoch: this.#epoch, maxInFlight: 5 };
  }

  async confirm({ caller }: Waiting = {}): Promise<void> {
    this.#checkThere();
    if (caller?.reason !== undefined) throw caller.reason;
    this.confirmCount += 1;
    await this.onConfirm?.();
  }

  async trim(beforeOffset: number) {
    if (beforeOffset > this.nextOffset) throw this.#outOfRange(beforeOffset);
    this.#firstOffset = Math.max(this.#firstOffset, beforeOffset);
    return await this.previewTrim();
  }

  async previewTrim() {
    return { firstOffset: this.#firstOffset, droppedJobs: 0 };
  }

  async resolve(start: StartPlace): Promise<number> {
    this.#checkThere();
    if (start.at === "first") return this.#firstOffset;
    if (start.at === "last") return Math.max(this.#firstOffset, this.nextOffset - start.count);
    if (start.at === "offset") {
      this.#checkRange(start.offset);
      return start.offset;
    }
    const found = this.#records.find(
      (record) =>
        record !== undefined &&
        record.offset >= this.#firstOffset &&
        record.appendTimeUs >= start.timeUs,
    );
    return found?.offset ?? this.nextOffset;
  }

  readTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    this.#checkThere();
    if (offset < Math.max(this.tailFrom, this.#firstOffset) || offset >= this.nextOffset)
      return undefined;
    const key = `${offset} ${this.nextOffset} ${JSON.stringify({ ...limits, waiter: undefined })}`;
    if (this.#lastTail?.key !== key) {
      this.#lastTail = { key, run: runOf(this.#read(offset, limits)) };
    }
    this.tailCount += 1;
    return this.#lastTail.run;
  }

  async readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    this.readCount += 1;
    return runOf(this.#read(offset, limits));
  }

  readStored(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return this.readRun(offset, limits);
  }

  #read(offset: number, limits: ReadLimits): ReadRecords {
    this.#checkThere();
    this.#checkRange(offset);
    const end = Math.min(this.nextOffset, limits.endOffset ?? this.nextOffset);
    const records: StoredRecord[] = [];
    let bytes = 0;
    let next = offset;
    for (; next < end && records.length < limits.recordsMax; next += 1) {
      const record = this.#records[next];
      if (this.damaged.has(next)) {
        if (records.length > 0) break;
        throw new ProglogError("STORE_CORRUPT", `Record ${next} is damaged`, {
          metadata: { topic: this.info.name, offset: `${next}` },
        });
      }
      bytes += record?.body.length ?? 0;
      if (bytes > limits.bytesMax && records.length > 0) break;
      if (record !== undefined) records.push(record);
    }
    return { records, resumeOffset: next };
  }

  async readBatches() {
    return { frames: [] };
  }

  mayHaveFrom(offset: number): boolean {
    return offset < this.nextOffset;
  }

  whenAppended(offset: number, reader: WaitingReader): () => void {
    this.waitCount += 1;
    const waiter = { offset, reader };
    this.#waiters.add(waiter);
    if (this.#isDeleted || this.nextOffset > offset) this.#wakeAll();
    return () => {
      this.#waiters.delete(waiter);
    };
  }

  change(settings: TopicSettings): void {
    const effective = effectiveSettings(settings, DEFAULT_TOPIC_SETTINGS);
    this.info = { ...this.info, settings, effectiveSettings: effective };
  }

  /** The topic was deleted. */
  end(): void {
    this.#isDeleted = true;
    this.#wakeAll();
  }

  #checkConditions(batch: ProduceBatch): void {
    const { expectedNextOffset, fencingToken, producer } = batch;
    const refusal = this.refuseNext;
    this.refuseNext = undefined;
    if (refusal !== undefined) throw refusal;
    if (fencingToken !== undefined) {
      if (fencingToken < this.#fencingToken) {
        throw new ProglogError("FENCED", "A higher fencing token was used", {
          metadata: {
            fencingToken: `${fencingToken}`,
            currentFencingToken: `${this.#fencingToken}`,
          },
        });
      }
      this.#fencingToken = fencingToken;
    }
    if (producer !== undefined && producer.epoch !== this.#epoch) {
      throw new ProglogError("PRODUCER_UNKNOWN", `Producer "${producer.id}" was never opened`, {
        metadata: { producerId: producer.id },
      });
    }
    if (expectedNextOffset !== undefined && expectedNextOffset !== this.nextOffset) {
      throw new ProglogError("OFFSET_MISMATCH", "The next offset is another", {
        metadata: {
          expectedNextOffset: `${expectedNextOffset}`,
          nextOffset: `${this.nextOffset}`,
        },
      });
    }
  }

  /** After the journal has a batch, an abort only stops waiting for it. */
  #wait(held: Promise<void>, caller: Abortable | undefined): Promise<void> {
    if (caller === undefined) return held;
    return new Promise((resolve, reject) => {
      held.then(resolve, reject);
      caller.whenAborted(() => reject(withOutcomeUnknown(caller.reason)));
    });
  }

  #wakeAll(): void {
    for (const waiter of this.#waiters) {
      if (!this.#isDeleted && waiter.offset >= this.nextOffset) continue;
      this.#waiters.delete(waiter);
      if (this.#isDeleted) waiter.reader.fail(notFound(this.info.name));
      else waiter.reader.wake();
    }
  }

  #checkThere(): void {
    if (this.#isDeleted) throw notFound(this.info.name);
  }

  #checkRange(offset: number): void {
    if (offset < this.#firstOffset || offset > this.nextOffset) throw this.#outOfRange(offset);
  }

  #outOfRange(offset: number): ProglogError {
    return new ProglogError("OFFSET_OUT_OF_RANGE", `Offset ${offset} is out of range`, {
      metadata: {
        offset: `${offset}`,
        firstOffset: `${this.#firstOffset}`,
        nextOffset: `${this.nextOffset}`,
      },
    });
  }
}

/** Reads all records, and drops those with another key. */
class FakeKeyedRecords implements KeyedRecords {
  readonly #topic: FakeTopic;
  readonly #key: Uint8Array;

  constructor(topic: FakeTopic, key: Uint8Array) {
    this.#topic = topic;
    this.#key = key;
  }

  get usage(): PartitionUsage {
    return this.#topic.usage;
  }

  readonly outcomes = new TransactionTable();

  get uncommitted(): this {
    return this;
  }

  get withKafkaOpen(): this {
    return this;
  }

  status(): PartitionStatus {
    return this.#topic.status();
  }

  confirm(options?: Waiting): Promise<void> {
    return this.#topic.confirm(options);
  }

  async resolve(start: StartPlace): Promise<number> {
    if (start.at !== "last") return await this.#topic.resolve(start);
    const limits = { recordsMax: start.count, bytesMax: Number.POSITIVE_INFINITY };
    const { nextOffset } = this.status();
    if (start.count === 0) return nextOffset;
    const run = await this.readBack(nextOffset, limits);
    return run.offsets[run.count - 1] ?? nextOffset;
  }

  readTail(): undefined {
    return undefined;
  }

  async readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    const all = { ...limits, recordsMax: Number.POSITIVE_INFINITY };
    const wanted = await this.#wanted(offset, all);
    const records = wanted.slice(0, limits.recordsMax);
    const isAll = records.length === wanted.length;
    const end = Math.min(limits.endOffset ?? Number.POSITIVE_INFINITY, this.#topic.nextOffset);
    return runOf({ records, resumeOffset: isAll ? end : (records.at(-1)?.offset ?? 0) + 1 });
  }

  async readBack(before: number, limits: ReadLimits): Promise<RecordRun> {
    const { firstOffset } = this.status();
    const all = { recordsMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };
    const from = Math.max(firstOffset, limits.endOffset ?? 0);
    const wanted = await this.#wanted(from, { ...all, endOffset: before });
    const records = wanted.reverse().slice(0, limits.recordsMax);
    const isAll = records.length === wanted.length;
    return runOf({ records, resumeOffset: isAll ? 0 : (records.at(-1)?.offset ?? 0) });
  }

  mayHaveFrom(offset: number): boolean {
    return this.#topic.mayHaveFrom(offset);
  }

  whenAppended(offset: number, reader: WaitingReader): () => void {
    return this.#topic.whenAppended(offset, reader);
  }

  async #wanted(offset: number, limits: ReadLimits): Promise<StoredRecord[]> {
    const { bytes, starts, ends, offsets, appendTimesUs, count } = await this.#topic.readRun(
      offset,
      limits,
    );
    const records = Array.from({ length: count }, (_, at) => ({
      offset: offsets[at] ?? 0,
      appendTimeUs: appendTimesUs[at] ?? 0,
      body: bytes.subarray(starts[at], ends[at]),
    }));
    const isWanted = ({ body }: StoredRecord) =>
      this.#key.length === 0 || bytesEqual(fromBinary(RecordSchema, body).key, this.#key);
    return records.filter(isWanted);
  }
}

function withOutcomeUnknown(reason: ProglogError | undefined): ProglogError {
  assert.ok(reason !== undefined, "given up without a reason");
  const metadata = { ...reason.metadata, outcome: "unknown" };
  return new ProglogError(reason.reason, reason.message, { metadata });
}

function runOf({ records, resumeOffset }: ReadRecords): RecordRun {
  const ends: number[] = [];
  let size = 0;
  for (const { body } of records) {
    size += body.length;
    ends.push(size);
  }
  return {
    count: records.length,
    bytes: concat(records.map(({ body }) => body)),
    starts: Uint32Array.from(ends, (end, at) => end - (records[at]?.body.length ?? 0)),
    ends: Uint32Array.from(ends),
    offsets: Float64Array.from(records, ({ offset }) => offset),
    appendTimesUs: Float64Array.from(records, ({ appendTimeUs }) => appendTimeUs),
    resumeOffset,
  };
}
