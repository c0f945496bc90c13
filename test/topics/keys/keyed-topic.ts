import { poisoningPool } from "../../../src/base/buffer-pool.ts";
import type { RecordSpans } from "../../../src/base/bytes.ts";
import { type Clock, type Logger, SILENT_LOGGER } from "../../../src/base/environment.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { Log } from "../../../src/storage/log.ts";
import type { LogExtent } from "../../../src/storage/log-types.ts";
import { OpenSegments } from "../../../src/storage/open-segments.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { KeyFiles } from "../../../src/topics/keys/key-files.ts";
import { PartitionKeyedRecords } from "../../../src/topics/keys/keyed-records.ts";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";
import { RecentRecords, RecentRecordsMemory } from "../../../src/topics/reading/recent-records.ts";
import type {
  KeySelector,
  PartitionStatus,
  ReadLimits,
  RecordRun,
  RecordSource,
  StartPlace,
  WaitingReader,
} from "../../../src/topics/records/reads.ts";
import { PartitionUsage } from "../../../src/topics/records/usage.ts";
import { PartitionMachine } from "../../../src/topics/replica/partition-machine.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { Enlistment } from "../../../src/topics/transactions/commands.ts";
import { checkedOptions } from "../../storage/fixture.ts";
import { clean, plainHost } from "../cleanup/mirror.ts";
import { recordsOf } from "./support.ts";

/** What a checkpoint has of a topic. */
export interface Saved {
  readonly extent: LogExtent;
  readonly state: Uint8Array;
}

const EMPTY: Saved = { extent: { segments: [] }, state: PartitionState.empty({}).encode() };

/** Goes on when a topic is opened again. */
let nowUs = 1_767_225_600_000_000;

interface KeyedTopicOptions {
  /** Records of the smallest key files. */
  readonly fileRecords: number;
  readonly segmentRecords?: number;
  /** Default 0: each use drops what was used before. */
  readonly keyBytesMax?: number;
  /** The size at which keys become a partial file. */
  readonly bufferBytesMax?: number | undefined;
  /** That of another topic, in place of these sizes. */
  readonly memory?: KeyMemory;
  readonly clock?: Clock;
  readonly topicId?: number;
  readonly logger?: Logger;
  /** Segments whose files stay open. Default: a few. */
  readonly openSegmentsMax?: number;
}

/** Its time does not pass, but the next turn of the event loop comes. */
export class StoppedClock extends SimClock {
  override schedule(delayMs: number, callback: () => void): () => void {
    if (delayMs > 0) return super.schedule(delayMs, callback);
    const immediate = setImmediate(callback);
    return () => clearImmediate(immediate);
  }
}

/** A topic's replica without Raft. */
export class KeyedTopic implements RecordSource {
  readonly replica: PartitionMachine;
  readonly memory: KeyMemory;
  readonly usage = new PartitionUsage();
  readonly #fs: FileSystem;
  readonly #clock: Clock;
  #index = 1;

  private constructor(
    fs: FileSystem,
    log: Log,
    memory: KeyMemory,
    saved: Saved,
    options: KeyedTopicOptions,
  ) {
    const {
      fileRecords,
      segmentRecords = 150,
      clock,
      topicId = 1,
      logger = SILENT_LOGGER,
    } = options;
    this.memory = memory;
    this.#fs = fs;
    this.#clock = clock ?? new StoppedClock();
    this.replica = new PartitionMachine({
      hasLevel: () => true,
      name: "t",
      log,
      clock: this.#clock,
      state: PartitionState.decode(saved.state),
      defaults: { ...DEFAULT_TOPIC_SETTINGS, maxSegmentRecords: segmentRecords },
      buffers: poisoningPool(),
      recent: new RecentRecords(new RecentRecordsMemory(2_000), 2_000),
      keyFiles: new KeyFiles({
        fs,
        topic: { id: topicId, name: "t" },
        dir: "log",
        memory,
        logger,
        fileRecords,
      }),
      onCutOff: () => Promise.resolve(),
      onCheckpointDue: () => {},
    });
  }

  static async open(
    fs: FileSystem,
    options: KeyedTopicOptions,
    saved = EMPTY,
  ): Promise<KeyedTopic> {
    const openSegments = new OpenSegments(options.openSegmentsMax);
    const memory =
      options.memory ?? new KeyMemory(options.keyBytesMax ?? 0, options.bufferBytesMax);
    const log = await Log.openAt(
      checkedOptions(fs, { openSegments, blockCache: memory.blocks }),
      saved.extent,
    );
    return new KeyedTopic(fs, log, memory, saved, options);
  }

  append(keys: readonly string[]): void {
    this.appendRecords(recordsOf(keys));
  }

  appendRecords(records: RecordSpans, transaction?: Enlistment): void {
    const conditions = {
      expectedNextOffset: undefined,
      producer: undefined,
      fencingToken: undefined,
    };
    this.apply({ kind: "append", records, transaction, ...conditions });
  }

  async trim(beforeOffset: number): Promise<void> {
    this.apply({ kind: "trim", beforeOffset });
    await this.replica.freeBefore(beforeOffset);
  }

  /** Leaves the last record of each key. */
  async compact(): Promise<void> {
    const { nextOffset: endOffset } = this.status();
    this.apply({ kind: "compact", endOffset, cleanOffset: 0, removedTombstonesEnd: 0 });
    await clean(
      this.replica,
      plainHost(this.#fs, async () => void (await this.save())),
    );
  }

  /** As a checkpoint does. */
  async save(): Promise<Saved> {
    await this.replica.written();
    const { extent, state } = this.replica.capture();
    await this.replica.sync();
    return { extent, state };
  }

  /** As the background work of a node does. @returns the number of steps */
  async catchUp(): Promise<number> {
    const { keys } = this.replica;
    let stepCount = 0;
    while ((await keys.catchUp(async () => {})) === "advanced") stepCount += 1;
    await keys.idle();
    return stepCount;
  }

  ofKey(key: string): PartitionKeyedRecords {
    return this.select({ key: Buffer.from(key) });
  }

  select(selector: KeySelector): PartitionKeyedRecords {
    const { reader, keys: index } = this.replica;
    return new PartitionKeyedRecords(this, { reader, index, clock: this.#clock }, selector);
  }

  status(): PartitionStatus {
    return this.replica.status;
  }

  async confirm(): Promise<void> {}

  resolve(start: StartPlace): Promise<number> {
    return this.replica.reader.resolve(start);
  }

  readTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    return this.replica.reader.readTail(offset, limits);
  }

  readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return this.replica.reader.readRun(offset, limits);
  }

  mayHaveFrom(offset: number): boolean {
    return offset < this.status().nextOffset;
  }

  whenAppended(offset: number, reader: WaitingReader): () => void {
    return this.replica.reader.waiting.whenAppended(offset, reader);
  }

  apply(command: Parameters<PartitionMachine["encode"]>[0][number]): void {
    this.#index += 1;
    nowUs += 1000;
    this.replica.apply(this.replica.encode([command], nowUs), this.#index);
  }
}
