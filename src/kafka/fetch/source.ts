import { EMPTY_BYTES } from "../../base/bytes.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import type { Fetched } from "../../service/kafka/fetch.ts";
import type { ChangeWatcher, PartitionChanges } from "../../topics/replica/changes.ts";
import type { FetchRequest } from "../gen/messages.ts";

const NO_REPLICA = -1;

/** A topic as a request has named it. It need not exist. */
export interface SourceTopic {
  /** The name or the ID, whichever the request's version has. */
  readonly key: string;
  readonly name: string;
  readonly topicId: string;
  readonly sources: Map<number, Source>;
}

interface SourceOwner {
  activate(source: Source): void;
}

/** One partition that a connection fetches, and what is known about it. There can be thousands, so it is kept small. */
export class Source implements ChangeWatcher {
  readonly topic: SourceTopic;
  readonly index: number;
  /** The number of the last request that listed it. */
  listedIn = 0;
  /** The next offset to read. */
  offset = -1;
  /** What the partition's own limit still allows. */
  bytesLeft = 0;
  batches: Uint8Array[] | undefined;
  errorCode: number = KAFKA_CODES.NONE;
  /** What the last read has found may be out of date, or there has been none. */
  needsCheck = true;
  /** The client has not been told the present offsets of the partition. */
  hasNews = true;
  /** These five are from the last read. */
  recordBytesMax = 0;
  #firstOffset = -1;
  #endOffset = -1;
  #stableOffset = -1;
  #highWatermark = -1;
  /** These two are from the last request that listed the partition. */
  #fetchOffset = -1;
  #bytesMax = 0;
  #readReplica = NO_REPLICA;
  #changes: PartitionChanges | undefined;
  readonly #owner: SourceOwner;

  constructor(topic: SourceTopic, index: number, owner: SourceOwner) {
    this.topic = topic;
    this.index = index;
    this.#owner = owner;
  }

  get hasFailed(): boolean {
    return this.errorCode !== KAFKA_CODES.NONE;
  }

  get hasRecords(): boolean {
    return !this.hasFailed && this.#readReplica === NO_REPLICA && this.offset < this.#endOffset;
  }

  /** Whether an incremental response must include it. */
  get isReported(): boolean {
    return this.hasNews || this.hasFailed || this.batches !== undefined;
  }

  want({ fetchOffset, partitionMaxBytes }: FetchRequest["topics"][0]["partitions"][0]): void {
    if (fetchOffset !== this.#fetchOffset && fetchOffset !== this.#endOffset) this.onChanged();
    this.#fetchOffset = fetchOffset;
    this.#bytesMax = Math.max(0, partitionMaxBytes);
    this.offset = fetchOffset;
    this.bytesLeft = this.#bytesMax;
  }

  /** Keeps what a read has found, until the partition changes. */
  note({ changes, endOffset, recordBytesMax, revision, status }: Fetched): void {
    this.hasNews ||=
      status.firstOffset !== this.#firstOffset ||
      status.nextOffset !== this.#stableOffset ||
      status.logEndOffset !== this.#highWatermark;
    this.#firstOffset = status.firstOffset;
    this.#stableOffset = status.nextOffset;
    this.#highWatermark = status.logEndOffset;
    this.#endOffset = endOffset;
    this.recordBytesMax = recordBytesMax;
    this.needsCheck = false;
    if (changes !== this.#changes) this.unwatch();
    this.#changes = changes;
    changes.watch(revision, this);
  }

  /** Sends the consumer to another broker. Clients expect no records with that, so after some it is left to the next request. */
  redirect(brokerId: number): void {
    if (this.batches === undefined) this.#readReplica = brokerId;
    this.hasNews = true;
    this.onChanged();
  }

  onChanged(): void {
    this.needsCheck = true;
    this.#owner.activate(this);
  }

  unwatch(): void {
    this.#changes?.unwatch(this);
  }

  /** Its part of a response. The server has omitted aborted records, so the list of aborted transactions stays empty. */
  fields() {
    const { batches, errorCode, index: partitionIndex } = this;
    if (this.hasFailed) return { partitionIndex, errorCode, highWatermark: -1 };
    return {
      partitionIndex,
      highWatermark: this.#highWatermark,
      lastStableOffset: this.#stableOffset,
      logStartOffset: this.#firstOffset,
      preferredReadReplica: this.#readReplica,
      records: batches ?? EMPTY_BYTES,
    };
  }

  /** Call it after a response. Only the client advances the offset, because it may discard the records. */
  rewind(): void {
    this.hasNews = this.hasFailed;
    this.errorCode = KAFKA_CODES.NONE;
    this.batches = undefined;
    this.#readReplica = NO_REPLICA;
    this.offset = this.#fetchOffset;
    this.bytesLeft = this.#bytesMax;
  }
}
