import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { poisoningPool } from "../../../src/base/buffer-pool.ts";
import { spansOf } from "../../../src/base/bytes.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { MIB, toOffset, toPosition } from "../../../src/base/units.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { readCheckpoint, writeCheckpoint } from "../../../src/storage/checkpoint.ts";
import { diskFull } from "../../../src/storage/errors.ts";
import { joinPath, SPILL_NAME } from "../../../src/storage/layout.ts";
import { Log } from "../../../src/storage/log.ts";
import type { SegmentLimits } from "../../../src/storage/log-types.ts";
import { expandFrames, expandRuns } from "../../../src/storage/peer-frames.ts";
import { HEADER_BYTES } from "../../../src/storage/scan.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import type { CleanerHost } from "../../../src/topics/cleanup/pass.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { KeyFiles } from "../../../src/topics/keys/key-files.ts";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";
import type { RecordRepair } from "../../../src/topics/reading/reader.ts";
import { RecentRecords, RecentRecordsMemory } from "../../../src/topics/reading/recent-records.ts";
import { PartitionMachine } from "../../../src/topics/replica/partition-machine.ts";
import {
  decodeEntry,
  encodeEntry,
  type ProposedCommand,
} from "../../../src/topics/state/commands.ts";
import type { CompactionPoint } from "../../../src/topics/state/partition-data.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { checkedOptions, DIR } from "../../storage/fixture.ts";
import { keptBatch } from "../../support/stored-batches.ts";
import { recordsOf } from "../../support/topic-reads.ts";
import { applyCommand } from "../state/apply-command.ts";

/** The leader's clock before the first entry; it goes on by a microsecond with each. */
const FIRST_US = new SimClock().wallUs();

/** A record as a test writes it; a deletion mark has no value. */
export interface Written {
  readonly key: string;
  readonly value: string | undefined;
}

export function toBody({ key, value }: Written): Uint8Array {
  const isMark = value === undefined;
  const message = create(RecordSchema, {
    key: new TextEncoder().encode(key),
    value: new TextEncoder().encode(value ?? ""),
    deletion: isMark,
  });
  return toBinary(RecordSchema, message);
}

/** Entries of a topic, which all its replicas apply; the first has index 2. */
export class History {
  readonly payloads: Uint8Array[] = [];
  readonly written: Written[] = [];
  /** The entry of each of them. */
  readonly indexes: number[] = [];
  /** After all entries. */
  readonly state = PartitionState.empty({});

  get lastIndex(): number {
    return this.payloads.length + 1;
  }

  /** @param isKept the entry has a Kafka producer's batch */
  append(records: readonly Written[], isKept = false): void {
    this.written.push(...records);
    this.indexes.push(...records.map(() => this.lastIndex + 1));
    const conditions = {
      expectedNextOffset: undefined,
      producer: undefined,
      fencingToken: undefined,
    };
    const headers = [["padding", "-".repeat(4_096)]] as const;
    const batch = isKept
      ? keptBatch(
          records.map(({ key, value = null }, at) => ({
            key: key || null,
            value,
            ...(at === 0 && { headers }),
          })),
          records.length % 2 === 0,
        )
      : { records: spansOf(records.map(toBody)) };
    this.add({ kind: "append", ...batch, ...conditions });
  }

  add(command: ProposedCommand): void {
    const index = this.lastIndex + 1;
    const payload = encodeEntry([command], FIRST_US + index);
    this.payloads.push(payload);
    for (const decoded of decodeEntry(payload).commands) applyCommand(this.state, decoded, index);
  }
}

/**
 * What must be left of `written`, looked up from scratch: below the end the last record of each key, but no deletion
 * mark that has had its time, and all records without a key; everything after it.
 */
export function leftOf(written: readonly Written[], point: CompactionPoint): string[] {
  return written.flatMap(({ key, value }, offset) => {
    const isLater = (other: Written, at: number) =>
      at > offset && at < point.endOffset && other.key === key;
    const isGone =
      key !== "" &&
      offset < point.endOffset &&
      (written.some(isLater) || (value === undefined && offset < point.removedTombstonesEnd));
    return isGone ? [] : [`${offset} ${key}=${value ?? "deleted"}`];
  });
}

/** One replica of a topic on a simulated disk: it applies entries, writes checkpoints, and can lose its power. */
export class Mirror {
  readonly limits: SegmentLimits;
  readonly keyBytesMax: number;
  fs: SimFileSystem;
  appliedIndex = 1;
  featureLevel = Number.POSITIVE_INFINITY;
  #log: Log | undefined;
  #replica: PartitionMachine | undefined;
  #recent: RecentRecords | undefined;
  /** Asked when a damaged record is met. */
  repair: RecordRepair["repair"] = () => Promise.resolve(false);

  constructor(random: () => number, limits: SegmentLimits, keyBytesMax: number) {
    this.fs = new SimFileSystem(random);
    this.limits = limits;
    this.keyBytesMax = keyBytesMax;
  }

  get log(): Log {
    if (this.#log === undefined) throw new Error("The replica is closed");
    return this.#log;
  }

  get replica(): PartitionMachine {
    if (this.#replica === undefined) throw new Error("The replica is closed");
    return this.#replica;
  }

  /** Opens it at its last checkpoint; the history is applied from there on. */
  async open(): Promise<void> {
    const checkpoint = await readCheckpoint(this.fs, DIR).catch((error) => {
      if (hasReason(error, "DISK_FAILED")) return undefined;
      throw error;
    });
    if (checkpoint === "damaged") throw new Error("The checkpoint is damaged");
    const clock = new SimClock();
    const options = checkedOptions(this.fs, { ...this.limits, clock });
    const log = await Log.openAt(options, checkpoint?.extent ?? { segments: [] });
    const state =
      checkpoint === undefined ? PartitionState.empty({}) : PartitionState.decode(checkpoint.state);
    this.appliedIndex = checkpoint?.appliedIndex ?? 1;
    this.#log = log;
    this.#recent = new RecentRecords(new RecentRecordsMemory(MIB), MIB);
    this.#replica = new PartitionMachine({
      hasLevel: (level) => level <= this.featureLevel,
      name: "t",
      log,
      clock,
      state,
      defaults: { ...DEFAULT_TOPIC_SETTINGS, ...segmentsOf(this) },
      buffers: poisoningPool(),
      recent: this.#recent,
      keyFiles: new KeyFiles({ ...options, topic: { id: 1, name: "t" }, memory: new KeyMemory(0) }),
      repair: {
        repair: (offset) => this.repair(offset).catch(() => false),
        quarantineGaps: async () => false,
        close() {},
      },
      onCutOff: () => Promise.resolve(),
      onCheckpointDue: () => {},
    });
  }

  /** The next reads use the files. */
  forgetRecent(): void {
    this.#recent?.clear();
  }

  /** Applies some more entries, by default all. */
  apply({ payloads }: History, count = payloads.length): void {
    const first = this.appliedIndex - 1;
    for (const payload of payloads.slice(first, first + count)) {
      this.appliedIndex += 1;
      this.replica.apply(payload, this.appliedIndex);
    }
  }

  /** As the server does it. */
  async checkpoint(): Promise<void> {
    const { appliedIndex } = this;
    if (!this.replica.canCapture) return;
    const captured = this.replica.capture();
    await this.replica.sync();
    await writeCheckpoint(this.fs, DIR, {
      partitionId: 1,
      replicaId: 1,
      appliedIndex,
      appliedTerm: 1,
      confState: new Uint8Array(0),
      ...captured,
    });
    await this.replica.freeBefore(captured.startOffset);
  }

  /** Compacts and compresses until it is done, or the host rejects. */
  async compact(changes: Partial<CleanerHost> = {}): Promise<void> {
    const { cleaner } = this.replica;
    const host = {
      ...plainHost(this.fs, () => this.checkpoint()),
      segmentBytesMax: this.limits.segmentBytesMax,
      keyBytesMax: this.keyBytesMax,
      ...changes,
    };
    await clean(this.replica, host);
    for (let next = cleaner.nextToShrink(0); next !== undefined; next = cleaner.nextToShrink(0))
      await cleaner.shrink(next, host);
  }

  /** Cuts the power, or kills the process, and opens what is left. */
  async restart(isPowerCut: boolean): Promise<void> {
    if (isPowerCut) this.fs.crash();
    this.#log = undefined;
    this.#replica = undefined;
    this.fs = this.fs.reopen();
    await this.open();
  }

  /** Takes the state of `source`, and the records that are missing here. */
  async copyFrom(source: Mirror, { expandsRuns = false } = {}): Promise<void> {
    const state = source.replica.state.encode();
    const { appliedIndex } = source;
    const captured = await this.replica.prepare(state, {
      signal: new AbortController().signal,
      snapshotIndex: appliedIndex,
      copy(firstOffset, endOffset) {
        const pieces = source.replica.stored({ firstOffset, endOffset });
        return expandsRuns ? expandRuns(pieces) : pieces;
      },
      isSaveDue: () => false,
      save: () => Promise.resolve(),
    });
    await writeCheckpoint(this.fs, DIR, {
      partitionId: 1,
      replicaId: 1,
      appliedIndex,
      appliedTerm: 1,
      confState: new Uint8Array(0),
      ...captured,
    });
    this.replica.adopt(captured);
    this.appliedIndex = appliedIndex;
    await this.replica.freeBefore(captured.startOffset);
  }

  /** Changes a byte of the record at `offset`, if it is in a closed segment. */
  async damage(offset: number): Promise<void> {
    await this.log.written();
    const { base } = this.log.segments().at(-1) ?? { base: 0 };
    if (offset < this.log.firstOffset || offset >= base) return;
    const limits = { bytesMax: 1, recordsMax: 1 };
    const range = await this.log.readFrames(toOffset(offset), limits).catch(() => undefined);
    if (range === undefined) return; // it is damaged already
    const file = await this.fs.open(range.file ?? "", { mode: "write" });
    await file.write([Uint8Array.of(0xee)], toPosition((range.position ?? 0) + HEADER_BYTES));
    await file.close();
  }

  /** Writes what `source` has over a damaged record, or rewrites its segment if that does not fit. */
  async repairFrom(source: Mirror, offset: number): Promise<void> {
    await this.log.written();
    const copy = (firstOffset: number, endOffset: number) =>
      expandFrames(source.replica.stored({ firstOffset, endOffset }));
    try {
      for await (const piece of copy(offset, offset + 1)) await this.log.repair(piece);
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      const mayReplace = () => this.replica.mayReplaceFiles;
      await this.log.repairSegment(toOffset(offset), { copy, mayReplace, neededFrom: 0 });
    }
  }

  /** All records, as {@link leftOf} has them. */
  async read(): Promise<string[]> {
    const { startOffset, nextOffset } = this.replica.state;
    const found: string[] = [];
    for (let at = startOffset; at < nextOffset;) {
      const run = await this.replica.reader.readRun(at, { recordsMax: 7, bytesMax: 500 });
      for (const { offset, body } of recordsOf(run)) found.push(`${offset} ${toText(body)}`);
      at = run.resumeOffset;
    }
    return found;
  }

  /** Offset of the first record that was appended with the entry at `index`, or later; undefined: there is none. */
  async find(index: number): Promise<number | undefined> {
    const { nextOffset } = this.replica.state;
    const start = { at: "time", timeUs: FIRST_US + index } as const;
    for (let next = await this.replica.reader.resolve(start); next < nextOffset;) {
      const run = await this.replica.reader.readRun(next, { recordsMax: 1, bytesMax: 1 });
      if (run.count > 0) return run.offsets[0];
      next = run.resumeOffset;
    }
    return undefined;
  }
}

/** A spill target on a disk that has room for `writeCount` writes. */
export function shortSpill(fs: FileSystem, writeCount: number): CleanerHost["spill"] {
  let left = writeCount;
  return {
    fs,
    path: joinPath(DIR, SPILL_NAME),
    async requireRoom() {
      left -= 1;
      if (left < 0) throw diskFull("spill keys");
    },
  };
}

/** Makes passes until nothing is due. */
export async function clean({ cleaner }: PartitionMachine, host: CleanerHost): Promise<void> {
  while (await cleaner.pass(host));
}

/** A host without limits that joins no segments. */
export function plainHost(fs: FileSystem, save: () => Promise<void>): CleanerHost {
  return {
    segmentBytesMax: 0,
    keyBytesMax: 16 * MIB,
    seed: 1,
    spill: shortSpill(fs, Number.POSITIVE_INFINITY),
    pace: () => Promise.resolve(),
    withRoom: (_bytes, write) => write(),
    requireRoom: () => Promise.resolve(),
    cancelDelayed: () => Promise.resolve(),
    save,
  };
}

function segmentsOf({ limits }: Mirror) {
  const { segmentBytesMax, segmentRecordsMax } = limits;
  return { maxSegmentBytes: segmentBytesMax, maxSegmentRecords: segmentRecordsMax };
}

/** `key=value`. */
export function toText(body: Uint8Array): string {
  const { key, value, deletion } = fromBinary(RecordSchema, body);
  const text = new TextDecoder();
  return `${text.decode(key)}=${deletion ? "deleted" : text.decode(value)}`;
}
