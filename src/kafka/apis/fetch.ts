import { elementAt, hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { onDeadline, waitFor } from "../../base/wait.ts";
import { FETCH_PARTITION, type Fetched } from "../../service/kafka/fetch.ts";
import { CONSUME_WAIT_MS_MAX } from "../../service/limits.ts";
import { resolvePartition } from "../addressing.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { READ_CODES } from "../errors.ts";
import type { Source } from "../fetch/source.ts";
import type { SourceSet } from "../fetch/source-set.ts";
import { FETCH, type FetchRequest } from "../gen/messages.ts";
import { encodeFetched, encodeGap, measureBatch } from "../records/encode-batch.ts";
import {
  type Consumer,
  codecsOfLibrary,
  sizeOfStored,
  viewsOfStored,
} from "../records/stored-batches.ts";

/** A Fetch that waits checks this often whether its caller's grants have changed. */
const ACCESS_CHECK_MS = 500;

/** A Fetch that has records and waits for more checks this often whether other calls need its memory. */
const HOLD_CHECK_MS = 100;

/** Partitions of one request whose offsets are checked at the same time. */
const CHECKS_MAX = 64;

/** One response takes at most this part of the budget, so that a few consumers that stop reading cannot fill it. */
const RESPONSE_BYTES_PART = 1 / 8;

/** A Fetch for whose wait there is no memory is answered after this time at most, so that its client polls slowly. */
const POLL_MS = 500;

interface DamagedRead {
  readonly source: Source;
  readonly error: unknown;
  readonly repair: Promise<boolean>;
}

export function fetchApis(): Api[] {
  return [
    api(FETCH, (request, call) =>
      call.session.fetches.serve(request, call, (sources) =>
        new Fetch(request, call, sources).serve(),
      ),
    ),
  ];
}

/**
 * Serves one Fetch. It checks the partitions that have changed, reads those that have records, and waits for more until it
 * has `minBytes`, an error, or no time left. Every check and every read is authorized and routed again.
 */
class Fetch {
  readonly #request: FetchRequest;
  readonly #call: KafkaCall;
  readonly #consumer: Consumer;
  readonly #bytesMax: number;
  readonly #sources: SourceSet;
  readonly #followsRefusal: boolean;
  /** The first partition that has returned records. */
  #first: Source | undefined;
  #byteCount = 0;
  /** The response is sent without waiting for more records. */
  #isDue = false;
  /** The response has no room for more records, so no other partition is read. */
  #isFull = false;
  /** The reads that have met a corrupt record. */
  readonly #damaged: DamagedRead[] = [];

  constructor(request: FetchRequest, call: KafkaCall, sources: SourceSet) {
    this.#sources = sources;
    this.#request = request;
    this.#call = call;
    this.#followsRefusal = call.session.fetches.hasRefused;
    // Older versions of franz-go send ApiVersions on another connection. Their default client ID is their name.
    const codecs = call.session.codecs ?? codecsOfLibrary(call.clientId);
    this.#consumer = { codecs, version: call.version };
    call.responseBuffers = call.borrowBuffers();
    const shareBytes = Math.floor(RESPONSE_BYTES_PART * call.server.limits.answerBytesMax);
    this.#bytesMax = call.responseBytesMax(Math.min(request.maxBytes, shareBytes));
  }

  async serve(): Promise<void> {
    // A request that only closes a session must not wait.
    if (this.#sources.size === 0) return;
    await this.#gather();
    if (this.#first !== undefined)
      this.#call.session.fetchOrder.endTurn(this.#first, this.#sources.size);
  }

  async #gather(): Promise<void> {
    const { maxWaitMs, minBytes } = this.#request;
    const call = this.#call;
    const waitMs = Math.min(Math.max(maxWaitMs, 0), CONSUME_WAIT_MS_MAX);
    // Only a confirmation of leadership or the budget for responses can take longer than the wait.
    call.limitTime(waitMs + CONSUME_WAIT_MS_MAX / 2);
    const dueMs = call.server.clock.monotonicMs() + waitMs;
    await this.#readActive();
    const isComplete = () => this.#isDue || this.#isFull || this.#byteCount >= minBytes;
    if (isComplete() || waitMs === 0) return;
    const refusal = call.items.beginWaiting();
    if (refusal !== undefined) {
      call.session.logDelay(refusal);
      if (this.#byteCount === 0) call.responseDelayMs = Math.min(waitMs, POLL_MS);
      return;
    }
    const { wakeup } = this.#sources;
    const end = () => {
      this.#isDue = true;
      wakeup.wake();
    };
    const { clock, draining } = call.server;
    const leftMs = Math.max(0, dueMs - clock.monotonicMs());
    const cancelDeadline = onDeadline(
      clock,
      leftMs,
      [call, draining, call.session.clientEnded],
      end,
    );
    try {
      while (!isComplete()) {
        const checkMs = this.#byteCount > 0 ? HOLD_CHECK_MS : ACCESS_CHECK_MS;
        const cancel = clock.schedule(checkMs, wakeup.wake);
        await wakeup.wait();
        cancel();
        if (this.#isDue) break;
        this.#sources.expireChecks(this.#request, call);
        await this.#readActive();
      }
    } finally {
      cancelDeadline();
    }
  }

  async #readActive(): Promise<void> {
    const changed = this.#sources.active(({ needsCheck }) => needsCheck);
    if (changed.length > 0) await forEachOf(changed, CHECKS_MAX, (source) => this.#read(source, 0));
    const { fetchOrder } = this.#call.session;
    const available = fetchOrder.sorted(this.#sources.active(({ hasRecords }) => hasRecords));
    if (available.length === 0 && this.#byteCount === 0) return;
    const { share } = this.#call;
    const wanted = available.reduce((sum, { bytesLeft }) => sum + bytesLeft, this.#byteCount);
    const reserved = Math.max(1, Math.min(wanted, this.#bytesMax));
    if (share?.tryTake(reserved) === false) {
      // Sending the records that have been read is what makes room.
      if (this.#byteCount > 0) this.#isFull = true;
      else await share.take(reserved);
    }
    for (let next = 0; next < available.length && !this.#isFull;) {
      const sources = this.#fitting(available, next, reserved);
      next += sources.length;
      await this.#readTogether(sources);
    }
    share?.hold(this.#byteCount);
    if (this.#damaged.length > 0) await this.#awaitRepairs();
  }

  /** Reports the repairs that fail soon. For the others, the client fetches again, so that no other partition waits. */
  async #awaitRepairs(): Promise<void> {
    const { clock } = this.#call.server;
    await Promise.all(
      this.#damaged.splice(0).map(async ({ error, repair, source }) => {
        if ((await waitFor(clock, HOLD_CHECK_MS, repair)) === false) this.#fail(source, error);
      }),
    );
  }

  /** The sources from `first` on that can be read at the same time within `reservedBytes`; at least one. */
  #fitting(sources: readonly Source[], first: number, reservedBytes: number): Source[] {
    // A quota of records is checked between two partitions.
    const hasQuota = Number.isFinite(
      this.#call.meter?.portionOf("records", Number.POSITIVE_INFINITY),
    );
    let freeBytes = hasQuota ? 0 : reservedBytes - this.#byteCount;
    let end = first;
    for (; end < sources.length; end += 1) {
      // A read returns one record whatever its limit.
      const { bytesLeft, recordBytesMax } = elementAt(sources, end);
      freeBytes -= Math.max(bytesLeft, recordBytesMax);
      if (freeBytes < 0) break;
    }
    return sources.slice(first, Math.max(end, first + 1));
  }

  /** Each partition is encoded in its turn, while the later ones are still being read. */
  async #readTogether(sources: readonly Source[]): Promise<void> {
    const reads = sources.map((source) => {
      const bytesLeft = Math.min(source.bytesLeft, this.#bytesMax - this.#byteCount);
      // The first record of a response is returned whatever its size (KIP-74).
      const hasRoom = bytesLeft > 0 || this.#byteCount === 0;
      const bytesMax = Math.max(1, bytesLeft);
      return { source, bytesMax, reading: hasRoom ? this.#read(source, bytesMax) : undefined };
    });
    for (const { bytesMax, reading, source } of reads) {
      const fetched = await reading;
      try {
        if (fetched === undefined) this.#isDue = true;
        else this.#add(source, fetched, bytesMax);
      } catch (thrown) {
        this.#fail(source, thrown);
      }
    }
  }

  /**
   * @param bytesMax 0 only checks the offset, and learns the partition's end
   * @returns undefined after a failure. It never rejects
   */
  async #read(source: Source, bytesMax: number): Promise<Fetched | undefined> {
    const call = this.#call;
    // A batch that only lacks room in this response is left whole for the next one.
    const maySplit =
      this.#byteCount === 0 || (source.batches === undefined && bytesMax === source.bytesLeft);
    let repair: Promise<boolean> | undefined;
    await call.pace();
    try {
      const { topic, topicId } = resolvePartition(call, source.topic, source.index);
      const fetched = await call.run(FETCH_PARTITION, {
        topic,
        topicId,
        offset: source.offset,
        bytesMax,
        maySplit,
        rack: this.#request.rackId,
        isolationLevel: this.#request.isolationLevel,
        decompresses: this.#consumer.codecs.size === 0,
        measure: measureBatch,
        sizeOfBatch: (batch, isZstdTopic) => sizeOfStored(batch, this.#consumer, isZstdTopic),
        onRepair: (started) => {
          repair = started;
        },
      });
      source.note(fetched);
      if (fetched.readReplica !== undefined) {
        source.redirect(fetched.readReplica);
        this.#isDue = true;
      }
      return fetched;
    } catch (thrown) {
      if (repair === undefined) this.#fail(source, thrown);
      else this.#damaged.push({ source, error: thrown, repair });
      return undefined;
    }
  }

  #fail(source: Source, thrown: unknown): void {
    this.#isDue = true;
    source.onChanged();
    // The records that were read are returned. The next request gets the error.
    if (source.batches !== undefined) return;
    const leader = this.#leaderInsteadOf(thrown);
    if (leader !== undefined) source.redirect(leader);
    else source.errorCode = this.#call.report(thrown, READ_CODES).errorCode;
  }

  /**
   * franz-go and KafkaJS stay at their preferred replica after NOT_LEADER_OR_FOLLOWER, and leave only if it names another
   * one. But only the error makes clients refresh their metadata, so the responses alternate between the two.
   */
  #leaderInsteadOf(thrown: unknown): number | undefined {
    if (!this.#request.rackId || !hasReason(thrown, "NOT_LEADER")) return undefined;
    const { service, session } = this.#call;
    session.fetches.hasRefused = !this.#followsRefusal;
    if (!this.#followsRefusal) return undefined;
    return service.kafka.leadingBroker(`${thrown.metadata["topic"]}`, this.#call);
  }

  #add(source: Source, fetched: Fetched, bytesMax: number): void {
    const { responseBuffers, version } = this.#call;
    let views: Uint8Array[] | undefined;
    if (this.#byteCount > 0 && this.#byteCount + fetched.byteLength > this.#bytesMax) {
      this.#isFull = true;
    } else if (fetched.recordCount > 0) {
      views = viewsOfStored(fetched, this.#consumer);
      const parts = views ?? [encodeFetched(fetched, this.#consumer, responseBuffers?.allocate)];
      this.#addParts(source, parts, fetched.resumeOffset);
    } else if (fetched.resumeOffset > source.offset) {
      const gap = { offset: source.offset, endOffset: fetched.resumeOffset };
      const isFirst = source.batches === undefined;
      this.#addParts(source, [encodeGap({ ...gap, version, bytesMax, isFirst })], gap.endOffset);
    }
    if (views === undefined) fetched.giveBack();
    else responseBuffers?.add({ release: () => fetched.giveBack() });
    // A limit has cut the read short, so waiting would add nothing.
    if (source.offset < fetched.endOffset) this.#isDue = true;
  }

  #addParts(source: Source, parts: readonly Uint8Array[], resumeOffset: number): void {
    this.#first ??= source;
    source.offset = resumeOffset;
    source.batches ??= [];
    for (const part of parts) {
      source.batches.push(part);
      source.bytesLeft -= part.length;
      this.#byteCount += part.length;
    }
  }
}
