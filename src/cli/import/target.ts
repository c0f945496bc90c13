import { fromBinary } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { EMPTY_BYTES, encodeText } from "../../base/bytes.ts";
import { STREAM_RECORDS_HEADER } from "../../base/routing-headers.ts";
import { KIB, MIB } from "../../base/units.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import { BatchEncoder, encodeFrame } from "../../client-core/records.ts";
import { type GetLatestResponse, LogService } from "../../gen/proglog/v1/log_service_pb.ts";
import { RecordSchema } from "../../gen/proglog/v1/record_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { KEY_BYTES_MAX } from "../../streams/requests.ts";
import type { StreamState } from "../../streams/state.ts";
import { decodeState } from "../../streams/state.ts";
import { withMark } from "../../topics/records/erasing-mark.ts";
import { withoutServerHeaders } from "../../topics/records/record.ts";
import { failureOf } from "../client/failure.ts";
import { PipelinedWriter, RETRY_MS } from "../client/pipelined-writer.ts";
import { newProducerId, openProducer } from "../client/producers.ts";
import { BatchOptions } from "../produce/batch-options.ts";
import type { CopiedHeaders } from "../produce/copied-headers.ts";
import { STREAMS_MAX } from "../produce/topic-writer.ts";
import { type ServerConnection, withLimits } from "../server-connection.ts";
import { ImportPositions } from "./positions.ts";
import { hidesRecords, ImportedStreams, stateKeyOf } from "./streams.ts";

const BATCH_LIMITS = { recordsMax: 10_000, bytesMax: 256 * KIB };

/** The open batches of all partitions of a topic share this memory. */
const BATCHES_BYTES_MAX = 16 * MIB;

/** Of one call of GetLatest. */
const KEYS_MAX = 1_000;

/** A record of the imported log: a serialized `proglog.v1.Record`, or only the value of one. */
export type ImportedRecord =
  { readonly body: Uint8Array; readonly appendTimeUs: number } | { readonly value: Uint8Array };

const NO_KEY = encodeFrame({ key: EMPTY_BYTES, headers: [] });

/** What the target was before the import. */
interface FoundTarget {
  readonly topicId: bigint;
  readonly isCompacted: boolean;
  readonly erasesKeys: boolean | "auto";
  readonly nextOffset: number;
  /** Of its topic. */
  readonly partitionCount: number;
}

/** The topic or the partition that an import appends to. Its methods throw what {@link PipelinedWriter} throws. */
export class ImportTarget {
  readonly topic: string;
  readonly isCompacted: boolean;
  readonly erasesKeys: boolean | "auto";
  readonly positions = new ImportPositions();
  readonly streams: ImportedStreams;
  readonly writer: PipelinedWriter;
  /** The topic had streams with these names, and imported ones have replaced them. */
  readonly replacedStreams = new Set<string>();
  /** Why it is unknown whether streams were replaced or hide imported records. */
  lookupFailure: string | undefined;
  readonly #endedKeys = new Set<string>();
  readonly #server: ServerConnection;
  readonly #topicId: bigint;
  readonly #firstOffset: number;
  readonly #headers: CopiedHeaders;
  readonly #encoder: BatchEncoder;
  readonly #batch: BatchOptions;

  /** @param signal abandons the batches in flight */
  constructor(
    server: ServerConnection,
    topic: string,
    found: FoundTarget,
    headers: CopiedHeaders,
    signal: AbortSignal,
  ) {
    this.#server = server;
    this.topic = topic;
    this.#topicId = found.topicId;
    this.isCompacted = found.isCompacted;
    this.erasesKeys = found.erasesKeys;
    this.#firstOffset = found.nextOffset;
    this.#headers = headers;
    const share = Math.floor(BATCHES_BYTES_MAX / found.partitionCount);
    this.#encoder = new BatchEncoder({
      ...BATCH_LIMITS,
      bytesMax: Math.min(BATCH_LIMITS.bytesMax, share),
    });
    this.#batch = new BatchOptions(this.#encoder);
    this.streams = new ImportedStreams(this.positions, this.#firstOffset);
    this.writer = new PipelinedWriter({
      ...server.toWrite(topic),
      clock: new SystemClock(),
      random: WEB_RANDOM,
      topic,
      topicId: Number(this.#topicId),
      answerMs: server.callOptions.timeoutMs,
      retryMs: RETRY_MS,
      headers: { [STREAM_RECORDS_HEADER]: "true" },
      // An import does not reopen its producer, so it takes none that the server may reuse.
      openLater: () => openProducer(server, topic, newProducerId(false)),
      endsIdleStream: found.partitionCount > STREAMS_MAX,
      signal,
    });
  }

  /** True when others have appended meanwhile, so that the records did not get the offsets that streams refer to. */
  get isInterleaved(): boolean {
    const { records, lastOffset } = this.writer.summary;
    return records > 0 && lastOffset !== this.#firstOffset + records - 1;
  }

  /** Imported keys without a stream state, whose streams in the topic are closed, deleted or expired. */
  get hiddenKeys(): readonly string[] {
    return [...this.#endedKeys].filter((key) => !this.streams.has(key));
  }

  /**
   * Adds the record that has `offset` in the imported log to the batch.
   * @returns false when the batch is full: {@link send} it, and add the record again
   */
  add(offset: number, record: ImportedRecord): boolean {
    const isAdded =
      "value" in record
        ? this.#encoder.add(NO_KEY, record.value, 0, record.value.length)
        : this.#addStored(record.body, offset, record.appendTimeUs);
    if (isAdded) this.positions.add(offset);
    return isAdded;
  }

  #addStored(body: Uint8Array, offset: number, appendTimeUs: number): boolean {
    const sent = withoutServerHeaders(body);
    if (!this.#encoder.addEncoded(this.streams.translate(this.#asCopy(sent), offset, appendTimeUs)))
      return false;
    if (sent.length === body.length) return true;
    const { headers } = fromBinary(RecordSchema, body.subarray(sent.length));
    this.#batch.set(this.#headers.split(headers).options);
    return true;
  }

  /** A topic with the default setting would take an unmarked tombstone for a new deletion. */
  #asCopy(record: Uint8Array): Uint8Array {
    return this.erasesKeys === "auto" ? withMark(record, false) : record;
  }

  /**
   * Resolves when all records are acknowledged.
   * @param nowUs undefined: the log was not read to its end, so the last use of a stream is unknown
   * @returns the number of records that were added to delete expired streams
   */
  async finish(nowUs: number | undefined): Promise<number> {
    const expirations = nowUs === undefined ? [] : this.streams.expirations(nowUs);
    for (const expiration of expirations) {
      // It may erase only what the import has brought.
      const record = this.#firstOffset === 0 ? expiration : this.#asCopy(expiration);
      while (!this.#encoder.addEncoded(record)) await this.send();
    }
    if (this.#encoder.recordCount > 0) await this.send();
    await this.writer.finish();
    return expirations.length;
  }

  /** Sends the batch, and resolves when there is room for another one. */
  async send(): Promise<void> {
    const { names, keys } = this.streams.takeNew();
    if (this.#firstOffset > 0 && this.lookupFailure === undefined) {
      // The caller may have the right to append only. The records are imported in any case.
      await this.#findConflicts(names, keys).catch((thrown) => {
        this.lookupFailure = failureOf(thrown).message;
      });
    }
    await this.writer.send(this.#batch.take());
  }

  /** Compares imported streams and keys with the streams that the topic had before the import. */
  async #findConflicts(names: readonly string[], keys: readonly string[]): Promise<void> {
    const plain: string[] = [];
    for await (const [name, stored] of this.#latest(names, stateKeyOf)) {
      const state = stateIn(stored);
      if (state === undefined) plain.push(name);
      else if (state.isDeleted !== true) this.replacedStreams.add(name);
    }
    for await (const [name, stored] of this.#latest(plain, encodeText)) {
      if (stored?.record?.deletion === false) this.replacedStreams.add(name);
    }
    // Longer keys cannot be the names of streams.
    const possible = keys.filter((key) => encodeText(key).length <= KEY_BYTES_MAX);
    for await (const [key, stored] of this.#latest(possible, stateKeyOf)) {
      const state = stateIn(stored);
      if (state !== undefined && hidesRecords(state, Date.now() * 1_000)) this.#endedKeys.add(key);
    }
  }

  /** For each name, the last record that its key had before the import. */
  async *#latest(
    names: readonly string[],
    keyOf: (name: string) => Uint8Array,
  ): AsyncGenerator<readonly [string, Stored], void, void> {
    const { transport, callOptions } = this.#server;
    const log = createClient(LogService, withLimits(transport, callOptions));
    const before = {
      topic: this.topic,
      topicId: this.#topicId,
      readOffset: BigInt(this.#firstOffset),
    };
    for (let from = 0; from < names.length;) {
      const asked = names.slice(from, from + KEYS_MAX);
      const { results } = await log.getLatest({ ...before, keys: asked.map(keyOf) });
      for (const [at, { record }] of results.entries()) yield [asked[at] ?? "", record];
      from += Math.max(1, results.length);
    }
  }
}

type Stored = GetLatestResponse["results"][number]["record"];

function stateIn(stored: Stored): StreamState | undefined {
  return stored?.record && decodeState(stored.record.value, Number(stored.offset));
}
