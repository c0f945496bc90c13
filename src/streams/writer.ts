import { encodeText } from "../base/bytes.ts";
import type { Clock } from "../base/environment.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import { partitionName } from "../base/partitions.ts";
import { MIB } from "../base/units.ts";
import { waitFor } from "../base/wait.ts";
import type { RequestContext, ServerContext } from "../service/context.ts";
import { NUMBER_BYTES, OBJECT_BYTES, type RequestLimits } from "../service/limits.ts";
import { idOfIdempotencyKey } from "../service/log/idempotency-key.ts";
import { heldByTransaction } from "../service/log/stable-offset.ts";
import { afterSomeParts } from "../service/log/sub-batch.ts";
import { fieldError } from "../service/request-errors.ts";
import { idOfRecord } from "../topics/definitions/names.ts";
import type { RecordOptions } from "../topics/records/appends.ts";
import type { RecordFields } from "../topics/records/record.ts";
import { serverHeaderBytes } from "../topics/records/server-headers.ts";
import { DELETED_LABEL, deletionsKeyOf, stateKeyOf } from "../topics/records/stream-keys.ts";
import type { Acknowledgement } from "../topics/topics.ts";
import { CopiedProducers, needsCheck } from "./copied-producers.ts";
import { LateReservation } from "./late-reservation.ts";
import {
  type AppendRequest,
  isJsonType,
  isLinesType,
  JSON_LABEL,
  labelOfJson,
  Messages,
  mediaTypeOf,
  messageCountBound,
  messagesOfJson,
  messagesOfLines,
  type NewStream,
  piecesOfBytes,
  printOffset,
} from "./requests.ts";
import {
  decodeState,
  encodeState,
  evictionOf,
  isClosed,
  type Known,
  lastOf,
  mayBeEvicted,
  mayStartAnywhere,
  needsTouch,
  notFound,
  type ProducerPlace,
  precedesCopy,
  STATE_GROWTH,
  type StateInBatch,
  type StreamPlace,
  type StreamState,
  standingOf,
  startOf,
  tailOf,
  withProducer,
  withUnfinished,
} from "./state.ts";
import type { StreamLog } from "./stream-log.ts";

/** Streams that are remembered as they were after the last write, so that the next one needs no read before it. */
const REMEMBERED_MAX = 1_000;
const REMEMBERED_BYTES_MAX = 4 * MIB;

/** How long a partition is assumed to stay uncompacted, so that most writes need no call to read its settings. */
const UNCOMPACTED_MS = 1_000;

/** Attempts at a write while others write to the same stream. */
const ATTEMPTS_MAX = 100;
/** Attempts that conflict although the topic has not advanced for readers, which means that a transaction is open. */
const STALLED_ATTEMPTS_MAX = 10;

/** After so many records of the topic, or after an hour, an append writes the state of its stream again. */
const STATE_RECORDS_MAX = 100_000;
const STATE_US_MAX = 3_600_000_000;

/** Errors that mean that another write has changed the stream. */
const CONFLICTS: ReadonlySet<string> = new Set([
  "KEY_CHANGED",
  "CONDITION_EXPIRED",
  "TOPIC_REPLACED",
]);

/** Errors that mean that a batch was refused for its size. */
const OVERSIZED: ReadonlySet<string> = new Set(["BATCH_TOO_LARGE", "REQUEST_TOO_LARGE"]);

/** Errors that a request also gets if its first attempt has succeeded. */
const AFTER_SUCCESS: ReadonlySet<string> = new Set(["STREAM_CLOSED", "SEQUENCE_TOO_OLD"]);

/** Messages of one append. The official client ends a batch at 1 MiB of messages, and each has at least one byte. */
export const MESSAGES_MAX = 2 ** 20;

/** Records of a batch beside its data: the mark of the end, an evicted producer and the state. A PUT may have two tombstones instead of the producer. */
const OTHER_RECORDS_MAX = 3;

/** A message in a batch has a view, a record and options. */
const RECORD_OBJECTS = 3;

/** The most bytes that the encoding of a record adds to its key and value. */
const RECORD_OVERHEAD_BYTES = 8;

/** And those that {@link JSON_LABEL} adds. */
const LABEL_BYTES = 4 + JSON_LABEL.length;

/** How long an append of a producer that may be forgotten waits for the producer's first append, and how often it looks. */
const OVERTAKEN_MS = 5_000;
const OVERTAKEN_LOOK_MS = 250;

/** Ends an attempt at an append that {@link CopiedProducers} must check first. */
const CHECK_NEEDED = new Error("The producer of a copied stream must be checked");

/** The most that {@link scoped} adds to an ID. */
const ID_SCOPE_BYTES_MAX = 17;

const CURLS_TYPE = "application/x-www-form-urlencoded";

export interface Written {
  readonly known: Known;
  /** Nothing was written, because the request was served before. */
  readonly isRepeated: boolean;
  /** Set if the request has an ID and data. */
  readonly receipt?: Receipt | undefined;
}

/** What the first request with an ID has appended. */
export interface Receipt {
  /** The offset after its last message. */
  readonly endOffset: number;
  /** That was an earlier request. */
  readonly isReplayed: boolean;
  /** The partition of the offset. Absent unless the topic is partitioned. */
  readonly partition?: number | undefined;
}

/** The records of a write, which are appended all or not at all. */
interface NewBatch extends StateInBatch {
  readonly data: readonly Uint8Array[];
  /** The indexes are those of `data`. */
  readonly options?: readonly RecordOptions[] | undefined;
  /** Absent: the state stays as it is. */
  readonly state?: StreamState;
  /** The data is JSON, and no state says so. */
  readonly isJson?: boolean;
  /** The batch begins with a tombstone of the stream. */
  readonly deletes?: boolean;
  /** It begins with a tombstone of the earlier states, so that they are erased with their stream. */
  readonly deletesStates?: boolean;
  /** An empty record follows the data, and wakes readers: the stream ends here. */
  readonly closes?: boolean;
  /** Nothing may have been appended since the stream was looked at. Otherwise only its state must be the same. */
  readonly isExclusive?: boolean;
  /** It creates a stream or appends to a created one, so a compacted topic must refuse it. */
  readonly needsHistory?: boolean;
}

/** Decides what to write, from the state of the stream. Undefined: the write was made before. */
type Decide = (known: Known) => NewBatch | undefined;

/** The messages of an append that are in one batch. */
interface Span {
  readonly messages: Messages;
  readonly from: number;
  readonly to: number;
}

/** Chooses the end of the batch that begins with message `from`. */
type Cut = (messages: Messages, from: number) => number;

export class StreamWriter {
  readonly #log: StreamLog;
  readonly #clock: Clock;
  readonly #limits: RequestLimits;
  readonly #copiedProducers: CopiedProducers;
  readonly #remembered = new Map<string, Known>();
  #rememberedBytes = 0;
  /** Writes that change the state of one stream wait for each other. */
  readonly #turns = new Map<string, Promise<void>>();
  /** The IDs of the partitions that are known to be uncompacted, and the monotonic time at which all are forgotten. */
  #uncompacted = { ids: new Set<number>(), endMs: 0 };

  constructor(log: StreamLog, { clock, limits }: ServerContext) {
    this.#log = log;
    this.#clock = clock;
    this.#limits = limits;
    this.#copiedProducers = new CopiedProducers(log, clock);
  }

  /** @throws STREAM_DIFFERS, MESSAGE_INVALID, TOPIC_COMPACTED */
  async create(
    place: StreamPlace,
    wanted: NewStream,
    body: Uint8Array,
    call: RequestContext,
  ): Promise<Written> {
    const { expires, isClosed: isMadeClosed, ttl, type } = wanted;
    const hasMessages = isJsonType(type) && body.length > 0;
    const { batchRecordsMax } = this.#limits;
    const memory = new LateReservation(() => this.#reserve(place, type, body, call));
    let data: Uint8Array[] | undefined;
    const decide: Decide = (known) => {
      memory.require();
      data ??= (hasMessages ? messagesOfJson(body, batchRecordsMax) : piecesOfBytes(body)).slice();
      const standing = this.#standing(known);
      if (standing === "created") {
        if (isAsWanted(known.state, wanted)) return undefined;
        throw differs(
          place,
          "it already exists with a different content type, expiry or closed state",
        );
      }
      const { last, state: old } = known;
      // The leader is about to delete such a stream, and would not find it behind the new state.
      const deletes = old?.isTimed === true && old.topicId === known.topicId;
      const hasPredecessor = (old ?? last ?? known.remnant) !== undefined || known.isTrimmed;
      const isPlain = standing === "plain";
      const idScope = isPlain ? known.deletionEnd : hasPredecessor ? known.readOffset : undefined;
      const made = data.length + (isMadeClosed ? 1 : 0);
      return {
        data,
        state: { type, ttl, expires, start: startOf(known), idScope },
        // What was appended before anybody created the stream stays in it.
        ...(!isPlain && { made }),
        endsHere: isMadeClosed,
        closes: isMadeClosed,
        deletes,
        deletesStates: deletes || known.remnant === "state",
        isExclusive: true,
        needsHistory: true,
      };
    };
    return await memory.run(() => this.#inTurn(place, call, decide));
  }

  /**
   * Appends, closes, or does both.
   * @throws STREAM_NOT_FOUND, STREAM_CLOSED, STREAM_DIFFERS, PRODUCER_FENCED, SEQUENCE_GAP, SEQUENCE_TOO_OLD,
   *   PRODUCER_UNKNOWN, FIELD_INVALID, MESSAGE_INVALID, TOPIC_COMPACTED
   */
  async append(
    place: StreamPlace,
    request: AppendRequest,
    body: Uint8Array,
    call: RequestContext,
  ): Promise<Written> {
    const { closes, producer, seq } = request;
    if (body.length === 0 && !closes) throw fieldError("the body", "it is empty");
    const memory = new LateReservation(() => this.#reserve(place, request.type, body, call));
    const keepsState = !closes && producer === undefined && seq === undefined;
    const parse = parserOf(place, request.type, body);
    /** The topic in which the producer was checked, and the one that needs the next check. */
    let [checkedId, uncheckedId] = [-1, -1];
    const write = async (cut: Cut) => {
      for (let done = 0; ;) {
        let [from, end, count] = [0, 0, 0];
        const decide = (known: Known) => {
          memory.require();
          const { state, topicId } = known;
          const isUnchecked = producer && state && topicId !== checkedId;
          if (isUnchecked && needsCheck(state, producer) && this.#standing(known) === "created") {
            uncheckedId = topicId;
            throw CHECK_NEEDED;
          }
          const batch = this.#appended(place, known, request, body.length === 0, () => {
            const messages = parse(known.state);
            count = messages.length;
            from = Math.min(count, Math.max(done, appendedCount(known.state, producer)));
            end = cut(messages, from);
            return { messages, from, to: end };
          });
          if (batch === undefined) return undefined;
          const options = this.#optionsOf(scoped(request, known), from, end);
          return { ...batch, options, needsHistory: state !== undefined };
        };
        const written = await (keepsState
          ? this.#change(place, call, decide)
          : this.#inTurn(place, call, decide, producer?.id));
        if (written.isRepeated || end === count) return written;
        done = end;
        await call.meter?.whenFree(call);
      }
    };
    for (const endMs = this.#clock.monotonicMs() + OVERTAKEN_MS; ;) {
      try {
        return await memory.run(() => this.#inBatches(place, request, call, write));
      } catch (thrown) {
        if (thrown === CHECK_NEEDED && producer !== undefined) {
          const known = await this.#copiedProducers.check(place, producer, parse, call);
          if (known !== undefined) return { known, isRepeated: true };
          checkedId = uncheckedId;
          continue;
        }
        const mayBeRepeat = body.length > 0 && isAmong(thrown, AFTER_SUCCESS);
        const first = mayBeRepeat ? await this.#findFirst(place, request, parse, call) : undefined;
        if (first !== undefined) return first;
        if (producer === undefined || !(await this.#mayBeForgotten(place, thrown, call)))
          throw thrown;
        // Clients answer a gap by sending the request again, for ever if the earlier ones were acknowledged.
        if (this.#clock.monotonicMs() >= endMs) throw forgotten(producer);
        await waitFor(this.#clock, OVERTAKEN_LOOK_MS, call);
      }
    }
  }

  /** Reserves memory for the positions of all messages, and for the records of one batch, which each repeat the key. */
  #reserve(
    { key }: StreamPlace,
    type: string | undefined,
    body: Uint8Array,
    call: RequestContext,
  ): Promise<void> | undefined {
    const mayHaveMany = hasJsonMessages(type) || mediaTypeOf(type ?? "") === CURLS_TYPE;
    const count = mayHaveMany ? Math.min(messageCountBound(body), MESSAGES_MAX) : 1;
    const recordBytes = RECORD_OBJECTS * OBJECT_BYTES + Buffer.byteLength(key);
    const batchBytes = Math.min(count, this.#limits.batchRecordsMax) * recordBytes;
    return call.items.reserve(2 * count * NUMBER_BYTES + batchBytes);
  }

  /** The options of the messages from `from` to below `to`, as one batch. */
  #optionsOf(request: AppendRequest, from: number, to: number): RecordOptions[] | undefined {
    const { id } = request;
    if ((id ?? request.due) === undefined || from === to) return undefined;
    return Array.from({ length: to - from }, (_, index) => ({
      index,
      id: id && idOfRecord(id, from + index),
      ...request.due,
    }));
  }

  /** The result of an earlier request with the same ID, if that has appended all its messages. */
  async #findFirst(
    place: StreamPlace,
    request: AppendRequest,
    parse: (state: StreamState | undefined) => Messages,
    call: RequestContext,
  ): Promise<Written | undefined> {
    if (request.id === undefined) return undefined;
    const known = await this.#log.look(place, call);
    const { id = "" } = scoped(request, known);
    const lastId = idOfRecord(id, parse(known.state).length - 1);
    const offset = await this.#log.findId(place, known.topicId, lastId, call);
    if (offset === undefined) return undefined;
    return { known, isRepeated: true, receipt: { endOffset: offset + 1, isReplayed: true } };
  }

  /** Appends records without a key. @throws MESSAGE_INVALID, and what Produce throws */
  async appendToTopic(
    topic: string,
    request: AppendRequest,
    body: Uint8Array,
    call: RequestContext,
  ): Promise<Receipt | undefined> {
    if (body.length === 0) throw fieldError("the body", "it is empty");
    const place = { topic, key: "", requestId: request.id };
    await this.#reserve(place, request.type, body, call);
    const messages = recordsOf(request.type, body);
    return await this.#inBatches(place, request, call, async (cut) => {
      let receipt: Receipt | undefined;
      for (let from = 0; from < messages.length;) {
        if (from > 0) await call.meter?.whenFree(call);
        const to = cut(messages, from);
        const records = messages.slice(from, to).map((value) => ({ value }));
        const options = this.#optionsOf(request, from, to);
        const done = await this.#log.append(place, records, undefined, [], call, options);
        receipt = receiptOf(done, options);
        from = to;
      }
      return receipt;
    });
  }

  /** Runs `write` with all messages in one batch, or, if that is too large, with as many batches as they need. */
  async #inBatches<T>(
    place: StreamPlace,
    request: AppendRequest,
    call: RequestContext,
    write: (cut: Cut) => Promise<T>,
  ): Promise<T> {
    const { batchBytesMax, batchRecordsMax, requestBytesMax } = this.#limits;
    let all: Messages | undefined;
    try {
      return await write((messages) => {
        all = messages;
        // This spares the encoding of a batch that would be refused.
        if (messages.length <= batchRecordsMax) return messages.length;
        throw new ProglogError("BATCH_TOO_LARGE", "Cannot append these messages as one batch");
      });
    } catch (thrown) {
      if (all === undefined || !isAmong(thrown, OVERSIZED)) throw thrown;
    }
    // A message that the topic refuses must not leave the ones before it appended.
    const { recordBytesMax, isStamped } = await this.#log.describe(place, call);
    const [longest] = this.#optionsOf(request, all.length - 1, all.length) ?? [];
    const headerBytes = serverHeaderBytes(longest, isStamped ? call.writer : undefined);
    const scopeBytes = request.id === undefined || place.key === "" ? 0 : ID_SCOPE_BYTES_MAX;
    const keyBytes = place.key === "" ? 0 : encodeText(place.key).length + LABEL_BYTES;
    const addedBytes = keyBytes + RECORD_OVERHEAD_BYTES + headerBytes + scopeBytes;
    checkSizes(all, recordBytesMax - addedBytes);
    const countMax = Math.max(1, batchRecordsMax - OTHER_RECORDS_MAX);
    // The other half is for the state.
    const bytesMax = Math.min(batchBytesMax, requestBytesMax) / 2;
    return await write((messages, from) => {
      let to = from;
      for (let bytes = 0; to < messages.length && to - from < countMax; to += 1) {
        bytes += messages.sizeAt(to) + addedBytes;
        if (bytes > bytesMax && to > from) break;
      }
      return to;
    });
  }

  /** True when `thrown` says that a producer has appended nothing, although its record may have been removed, or may belong to an earlier stream of this name. */
  async #mayBeForgotten(
    place: StreamPlace,
    thrown: unknown,
    call: RequestContext,
  ): Promise<boolean> {
    if (!(thrown instanceof ProglogError) || thrown.reason !== "SEQUENCE_GAP") return false;
    const { expectedSequence, producerId = "" } = thrown.metadata;
    if (expectedSequence !== "0") return false;
    const { state } = await this.#log.look(place, call);
    if (state === undefined || lastOf(state, producerId) !== undefined) return false;
    if (state.unfinished?.some(({ id }) => id === producerId) === true) return false;
    if (state.idScope !== undefined) return true;
    if (!mayBeEvicted(state, producerId)) return false;
    if (state.keepsAll !== true) return true;
    return (await this.#log.describe(place, call)).firstOffset > state.start;
  }

  /** @throws STREAM_NOT_FOUND, but only after it has deleted what an expired stream has left */
  async delete(place: StreamPlace, call: RequestContext): Promise<void> {
    const exists = await this.#deleteIn(place, call).catch((thrown: unknown) => {
      if (!hasReason(thrown, "PARTITION_REQUIRED")) throw thrown;
      return this.#deleteEverywhere(place, call);
    });
    if (!exists) throw notFound(place);
  }

  /** In a topic that is partitioned by client, any partition may have a stream of this name. */
  async #deleteEverywhere(place: StreamPlace, call: RequestContext): Promise<boolean> {
    let exists = false;
    for (const partition of await this.#log.findPartitions(place, call)) {
      try {
        const topic = partitionName(place.topic, partition);
        exists = (await this.#deleteIn({ ...place, topic }, call)) || exists;
      } catch (thrown) {
        if (!exists || !(thrown instanceof ProglogError)) throw thrown;
        throw afterSomeParts(thrown, "The stream has been deleted in some partitions");
      }
    }
    return exists;
  }

  /** @returns whether the stream existed */
  async #deleteIn(place: StreamPlace, call: RequestContext): Promise<boolean> {
    let exists = false;
    await this.#inTurn(place, call, (known) => {
      const standing = this.#standing(known);
      exists = standing === "created" || standing === "plain";
      if (!exists && !hasRecords(known) && !isExpired(known)) return undefined;
      const state = { type: "", start: startOf(known), isDeleted: true };
      const deletesStates = known.state !== undefined || known.remnant === "state";
      return { data: [], state, deletes: true, deletesStates };
    });
    return exists;
  }

  /** Writes the state of a stream again, so that its time-to-live begins anew. */
  async touch(place: StreamPlace, call: RequestContext): Promise<void> {
    await this.#inTurn(place, call, (known) => {
      const { state } = known;
      const isDue = this.#standing(known) === "created" && needsTouch(known, this.#clock.wallUs());
      return isDue && state ? { data: [], state } : undefined;
    });
  }

  #standing(known: Known) {
    return standingOf(known, this.#clock.wallUs());
  }

  #appended(
    place: StreamPlace,
    known: Known,
    request: AppendRequest,
    isEmpty: boolean,
    nextSpan: () => Span,
  ): NewBatch | undefined {
    const { closes, producer, seq } = request;
    const { state } = known;
    const standing = this.#standing(known);
    if (standing === "ended") throw notFound(place);
    if (state === undefined) {
      // Webhooks and log shippers do not create streams: their records belong to the key.
      if (closes || producer !== undefined || seq !== undefined) throw notFound(place);
      const { messages, from, to } = nextSpan();
      return { data: messages.slice(from, to), isJson: hasJsonMessages(request.type) };
    }
    if (producer !== undefined && isAppended(state, producer)) return undefined;
    if (isClosed(state)) {
      if (closes && isEmpty && producer === undefined) return undefined;
      const { topic, key: stream } = place;
      const metadata = { topic, stream, nextOffset: printOffset(tailOf(known)) };
      const why = `Cannot append to stream "${stream}": it is closed`;
      throw new ProglogError("STREAM_CLOSED", why, { metadata });
    }
    const { messages, from, to } = nextSpan();
    const data = messages.slice(from, to);
    if (seq !== undefined && state.seq !== undefined && seq <= state.seq) {
      const why = `Stream-Seq "${seq}" must be greater than the previous value, "${state.seq}"`;
      const metadata = { producerId: "", sequence: seq };
      throw new ProglogError("SEQUENCE_TOO_OLD", `Cannot append: ${why}`, { metadata });
    }
    const isLast = to === messages.length;
    if (!isLast && producer !== undefined) {
      return { data, state: withUnfinished(state, { ...producer, count: to }) };
    }
    if (!isLast || (!closes && producer === undefined && seq === undefined)) {
      // The topic's retention may soon remove the state, though the stream has newer data.
      const isOld =
        known.readOffset - known.stateOffset > STATE_RECORDS_MAX ||
        this.#clock.wallUs() - known.stateTimeUs > STATE_US_MAX;
      return isOld ? { data, state } : { data };
    }
    const next: StreamState = {
      ...(producer ? withProducer(state, producer) : state),
      seq: seq ?? state.seq,
      ...(closes && { tail: tailOf(known), closedBy: producer }),
    };
    return { data, state: next, closes, isExclusive: closes, endsHere: closes && data.length > 0 };
  }

  async #inTurn(
    place: StreamPlace,
    call: RequestContext,
    decide: Decide,
    producerId?: string,
  ): Promise<Written> {
    const id = idOf(place);
    const before = this.#turns.get(id);
    const turn = Promise.withResolvers<void>();
    this.#turns.set(id, turn.promise);
    try {
      await before;
      if (call.reason !== undefined) throw call.reason;
      return await this.#change(place, call, decide, producerId);
    } finally {
      turn.resolve();
      if (this.#turns.get(id) === turn.promise) this.#turns.delete(id);
    }
  }

  /**
   * Reads the state, decides and writes. Repeats this when another write has changed the stream meanwhile.
   * @param producerId the producer that `decide` has to find in the state, if it has ever appended
   */
  async #change(
    place: StreamPlace,
    call: RequestContext,
    decide: Decide,
    producerId?: string,
  ): Promise<Written> {
    const id = idOf(place);
    const remembered = this.#remembered.get(id);
    const { state } = remembered ?? {};
    const needsRecall = state && producerId !== undefined && mayBeEvicted(state, producerId);
    const early = remembered && !needsRecall ? attempt(decide, remembered) : undefined;
    // Only a write shows whether the remembered state is current.
    let known = early && remembered;
    let batch = early;
    let [stalledOffset, stalledCount] = [-1, 0];
    for (let attempts = 1; ; attempts += 1) {
      if (known === undefined || batch === undefined) {
        known = await this.#log.look(place, call);
        if (producerId !== undefined)
          known = await this.#log.recall(place, known, producerId, call);
        batch = decide(known);
        if (batch === undefined) return { known, isRepeated: true };
      }
      if (batch.needsHistory && (await this.#isCompacted(place, known.topicId, call))) {
        this.#forget(id);
        if (known !== remembered) throw compacted(place);
        // The remembered stream may belong to an earlier topic of this name.
        known = undefined;
        continue;
      }
      try {
        const { isDuplicate, ...written } = await this.#write(place, known, batch, call);
        // The conditions of a duplicate are not checked, so it does not show that `known` is current.
        if (written.receipt?.isReplayed === true) this.#forget(id);
        else this.#remember(id, written.known);
        // It may repeat a request to a stream that was deleted meanwhile.
        if (!isDuplicate || known !== remembered) return written;
        batch = undefined;
      } catch (thrown) {
        this.#forget(id);
        if (!isAmong(thrown, CONFLICTS) || attempts >= ATTEMPTS_MAX) throw thrown;
        stalledCount = known.readOffset === stalledOffset ? stalledCount + 1 : 1;
        stalledOffset = known.readOffset;
        if (stalledCount === STALLED_ATTEMPTS_MAX)
          throw heldByTransaction(`write to stream "${place.key}"`, place.topic, stalledOffset);
        known = undefined;
      }
    }
  }

  async #isCompacted(place: StreamPlace, topicId: number, call: RequestContext): Promise<boolean> {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#uncompacted.endMs)
      this.#uncompacted = { ids: new Set(), endMs: nowMs + UNCOMPACTED_MS };
    const { ids } = this.#uncompacted;
    if (ids.has(topicId)) return false;
    const { isCompacted } = await this.#log.describe(place, call, "replica");
    if (!isCompacted) ids.add(topicId);
    return isCompacted;
  }

  async #write(
    place: StreamPlace,
    known: Known,
    batch: NewBatch,
    call: RequestContext,
  ): Promise<Written & { readonly isDuplicate: boolean }> {
    const { closes, data, deletes, deletesStates, isExclusive, isJson, state } = batch;
    const key = encodeText(place.key);
    const stateKey = stateKeyOf(key);
    // A state locates the start and the end of its stream by counting back, so these records come first.
    const records: RecordFields[] = [];
    if (deletesStates) records.push({ key: stateKey, label: DELETED_LABEL, isTombstone: true });
    if (deletes) records.push({ key, label: DELETED_LABEL, isTombstone: true });
    const eviction = state && evictionOf(place, state);
    if (eviction !== undefined) records.push(eviction);
    const skipped = records.length;
    for (const value of data)
      records.push({ key, value, label: isJson ? labelOfJson(value) : undefined });
    if (closes) records.push({ key, label: "stream-closed" });
    const isTimed = (state?.ttl ?? state?.expires) !== undefined;
    const stored = state && encodeState({ ...state, isTimed, topicId: known.topicId }, batch);
    if (stored !== undefined) records.push({ key: stateKey, value: stored });
    const unchanged = [stateKey, isExclusive ? key : deletionsKeyOf(key)];
    const options = batch.options?.map((one) => ({ ...one, index: one.index + skipped }));
    const done = await this.#log.append(place, records, known, unchanged, call, options);
    const { firstOffset, lastOffset, appendTimeUs: writeTimeUs } = done;
    const receipt = receiptOf(done, options);
    const dataEnd = receipt?.endOffset ?? firstOffset + skipped + data.length;
    const last = { offset: dataEnd - 1, isDeletion: data.length === 0 };
    const next = stored && {
      state: decodeState(stored, lastOffset),
      stateBytes: stored.length,
      stateOffset: lastOffset,
      stateTimeUs: writeTimeUs,
      remnant: undefined,
    };
    const written = {
      ...known,
      ...next,
      readOffset: lastOffset + 1,
      last: data.length > 0 || deletes ? last : known.last,
      writeTimeUs,
    };
    return { known: written, isRepeated: false, receipt, isDuplicate: done.duplicate };
  }

  #remember(id: string, known: Known): void {
    this.#forget(id);
    // Reads write to streams with a time-to-live, too, maybe at other servers.
    if (known.state?.ttl !== undefined) return;
    this.#remembered.set(id, known);
    this.#rememberedBytes += STATE_GROWTH * (known.stateBytes ?? 0);
    while (this.#remembered.size > REMEMBERED_MAX || this.#rememberedBytes > REMEMBERED_BYTES_MAX) {
      const [oldest = id] = this.#remembered.keys();
      this.#forget(oldest);
    }
  }

  #forget(id: string): void {
    this.#rememberedBytes -= STATE_GROWTH * (this.#remembered.get(id)?.stateBytes ?? 0);
    this.#remembered.delete(id);
  }
}

/** Describes the last record that has options; undefined if that has no ID. */
function receiptOf(
  { firstOffset, duplicates = [], partition }: Acknowledgement,
  options: readonly RecordOptions[] | undefined,
): Receipt | undefined {
  const last = options?.at(-1);
  if (last?.id === undefined) return undefined;
  const repeated = duplicates.at(-1);
  if (repeated?.index === last.index)
    return { endOffset: repeated.offset + 1, isReplayed: true, partition };
  return {
    endOffset: firstOffset + last.index - duplicates.length + 1,
    isReplayed: false,
    partition,
  };
}

/** The request with the ID that it has in this stream. An ID outlasts its record, and must not count in a later stream. */
function scoped(request: AppendRequest, { deletionEnd, state }: Known): AppendRequest {
  const scope = state === undefined ? deletionEnd : state.idScope;
  if (request.id === undefined || scope === undefined) return request;
  return { ...request, id: idOfIdempotencyKey(`${request.id}@${scope}`) };
}

/** Whether the key has records that an erasing tombstone would remove. */
function hasRecords({ last }: Known): boolean {
  return last?.isDeletion === false || last?.keepsHistory === true;
}

/** For a stream that has ended: whether no tombstone has deleted it yet. */
function isExpired({ state }: Known): boolean {
  return state !== undefined && state.isDeleted !== true;
}

function hasJsonMessages(type: string | undefined): boolean {
  return type !== undefined && (isJsonType(type) || isLinesType(type));
}

function isAmong(thrown: unknown, reasons: ReadonlySet<string>): boolean {
  return thrown instanceof ProglogError && reasons.has(thrown.reason);
}

function idOf({ topic, key }: StreamPlace): string {
  return `${topic}/${key}`;
}

/** The batch to write; undefined also when the write is refused. */
function attempt(decide: Decide, known: Known): NewBatch | undefined {
  try {
    return decide(known);
  } catch {
    return undefined;
  }
}

function isAsWanted(state: StreamState | undefined, wanted: NewStream): boolean {
  return (
    state !== undefined &&
    mediaTypeOf(state.type) === mediaTypeOf(wanted.type) &&
    state.ttl === wanted.ttl &&
    state.expires === wanted.expires &&
    isClosed(state) === wanted.isClosed
  );
}

/**
 * True when the producer's append was made already. In a copied stream, it is known to repeat none of the copied ones.
 * @throws PRODUCER_FENCED, SEQUENCE_GAP, FIELD_INVALID, PRODUCER_UNKNOWN
 */
function isAppended(state: StreamState, producer: ProducerPlace): boolean {
  const { id, epoch, seq } = producer;
  const last = lastOf(state, id);
  const { closedBy } = state;
  if (last !== undefined && epoch < last.epoch) {
    throw new ProglogError(
      "PRODUCER_FENCED",
      `Cannot append: producer "${id}" is fenced; its current epoch is ${last.epoch}, but the request has epoch ${epoch}`,
      { metadata: { producerId: id, epoch, currentEpoch: last.epoch } },
    );
  }
  const hasClosed = closedBy?.id === id && closedBy.epoch === epoch && closedBy.seq === seq;
  if (isClosed(state)) return hasClosed && !precedesCopy(state, producer);
  if (mayStartAnywhere(state, producer)) return false;
  if (precedesCopy(state, producer)) throw forgotten(producer);
  if (last !== undefined && epoch > last.epoch && seq !== 0) {
    throw fieldError("Producer-Seq", `expected 0 for the first append of an epoch, got ${seq}`);
  }
  const expected = last?.epoch === epoch ? last.seq + 1 : 0;
  if (seq < expected) return true;
  if (seq === expected) return false;
  throw new ProglogError(
    "SEQUENCE_GAP",
    `Cannot append: expected sequence number ${expected} from producer "${id}", got ${seq}`,
    { metadata: { producerId: id, sequence: seq, expectedSequence: expected } },
  );
}

/** The number of messages that earlier attempts at a producer's append have written. */
function appendedCount(
  state: StreamState | undefined,
  producer: ProducerPlace | undefined,
): number {
  const found = state?.unfinished?.find(({ id }) => id === producer?.id);
  return found && found.epoch === producer?.epoch && found.seq === producer.seq ? found.count : 0;
}

function forgotten({ id, seq }: ProducerPlace): ProglogError {
  return new ProglogError(
    "PRODUCER_UNKNOWN",
    `Cannot append sequence number ${seq} of producer "${id}": the stream has no record of its earlier appends. Start a new epoch`,
    { metadata: { producerId: id } },
  );
}

/** @throws RECORD_TOO_LARGE */
function checkSizes(messages: Messages, bytesMax: number): void {
  for (let at = 0; at < messages.length; at += 1) {
    const bytes = messages.sizeAt(at);
    if (bytes <= bytesMax) continue;
    throw new ProglogError(
      "RECORD_TOO_LARGE",
      `Cannot append message ${at}: it has ${bytes} bytes, and the limit is ${bytesMax}`,
      { metadata: { recordNumber: at, recordBytes: bytes, recordBytesMax: bytesMax } },
    );
  }
}

/** Returns the messages of a body for a stream with a given state. It parses again only when the type differs. */
function parserOf(place: StreamPlace, type: string | undefined, body: Uint8Array) {
  let last: { readonly type: string | undefined; readonly messages: Messages } | undefined;
  return (state: StreamState | undefined): Messages => {
    if (body.length === 0) return new Messages(body);
    if (last === undefined || last.type !== state?.type) {
      const messages = state ? dataOf(place, state, type, body) : recordsOf(type, body);
      last = { type: state?.type, messages };
    }
    return last.messages;
  };
}

/** Values of records for a stream that nobody has created. */
function recordsOf(type: string | undefined, body: Uint8Array): Messages {
  if (type !== undefined && isJsonType(type)) return filled(messagesOfJson(body, MESSAGES_MAX));
  if (type !== undefined && isLinesType(type)) return filled(messagesOfLines(body, MESSAGES_MAX));
  return new Messages(body).add(body);
}

/** @throws FIELD_INVALID without a type, STREAM_DIFFERS when it is another one than the stream's, MESSAGE_INVALID */
function dataOf(
  place: StreamPlace,
  state: StreamState,
  type: string | undefined,
  body: Uint8Array,
): Messages {
  if (type === undefined) throw fieldError("Content-Type", "the header is missing");
  const isJson = isJsonType(state.type);
  if (isJson && isLinesType(type)) return filled(messagesOfLines(body, MESSAGES_MAX));
  if (mediaTypeOf(type) !== mediaTypeOf(state.type) && mediaTypeOf(type) !== CURLS_TYPE) {
    throw differs(place, `its content type is ${state.type}`);
  }
  return isJson ? filled(messagesOfJson(body, MESSAGES_MAX)) : piecesOfBytes(body);
}

function filled(messages: Messages): Messages {
  if (messages.length > 0) return messages;
  throw fieldError("the body", "it has no messages");
}

function compacted({ topic, key }: StreamPlace): ProglogError {
  return new ProglogError(
    "TOPIC_COMPACTED",
    `Cannot write stream "${key}": topic "${topic}" is compacted, so it keeps only the latest record of each key. Use a topic without compaction`,
    { metadata: { topic } },
  );
}

function differs({ topic, key }: StreamPlace, why: string): ProglogError {
  return new ProglogError("STREAM_DIFFERS", `Cannot use stream "${key}" as requested: ${why}`, {
    metadata: { topic, stream: key },
  });
}
