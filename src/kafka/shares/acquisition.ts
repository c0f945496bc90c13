import { onAbort } from "../../base/abortable.ts";
import type { ProglogError } from "../../base/errors.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { pause } from "../../base/pause.ts";
import { Wakeup } from "../../base/wakeup.ts";
import {
  ACQUIRE,
  type AcquireLimits,
  INSPECT,
  type SharedPartition,
} from "../../service/kafka/shares/records.ts";
import {
  CONSUME_BYTES_MAX,
  CONSUME_WAIT_MS_MAX,
  RECEIVE_RECORDS_MAX,
} from "../../service/limits.ts";
import type { BorrowedBuffers } from "../borrowed-buffers.ts";
import type { ShareFetchRequest } from "../gen/messages.ts";
import { encodeAcquired } from "../records/encode-acquired.ts";
import type { ShareRequest } from "./share-request.ts";
import type { SessionPartition } from "./share-session.ts";

/** One response has the records of at most this many partitions, which share a sync. */
const PARTITIONS_MAX = 8;

/**
 * Clients fetch ahead, and cannot acknowledge while their ShareFetch waits, although the next record of a key waits for
 * that acknowledgement. So a member that holds records waits only for this part of the time for which it has had them.
 */
const HOLDING_WAIT_PART = 1 / 4;

/** A request for whose wait there is no memory is answered after this time at most, so that its client polls slowly. */
const POLL_MS = 500;

interface Source {
  readonly partition: SessionPartition;
  readonly state: SharedPartition;
}

/** Gets the records of one ShareFetch. Each round looks at all partitions of the session, and reads some of those that are ready. */
export class Acquisition {
  readonly #share: ShareRequest;
  readonly #limits: AcquireLimits;
  readonly #waitMs: number;
  readonly #buffers: BorrowedBuffers;
  readonly #onStopped: (error: ProglogError) => void;
  /** The partitions that have not failed. */
  readonly #partitions: Set<SessionPartition>;
  /** Each passes this member's turn at one partition on. */
  #turns: (() => void)[] = [];
  #byteCount = 0;
  /** The response is sent without waiting any longer. */
  #isDue = false;

  /** @param onStopped is told of a consumer group that delivers nothing until an operator acts */
  constructor(
    share: ShareRequest,
    request: ShareFetchRequest,
    onStopped: (error: ProglogError) => void,
  ) {
    const { call, session } = share;
    const recordsMax = Math.min(request.maxRecords, RECEIVE_RECORDS_MAX);
    this.#share = share;
    this.#onStopped = onStopped;
    this.#limits = {
      recordsMax: Math.max(1, call.meter?.portionOf("records", recordsMax) ?? recordsMax),
      bytesMax: Math.max(1, call.responseBytesMax(Math.min(request.maxBytes, CONSUME_BYTES_MAX))),
    };
    this.#waitMs = Math.min(Math.max(request.maxWaitMs, 0), CONSUME_WAIT_MS_MAX);
    this.#partitions = new Set([...session.partitions()].filter(({ isWanted }) => isWanted));
    this.#buffers = call.borrowBuffers();
    call.responseBuffers = this.#buffers;
  }

  /** @param acknowledged resolves when the request's acknowledgements are settled */
  async run(acknowledged: Promise<void>): Promise<void> {
    const { call, session } = this.#share;
    const { clock } = call.server;
    call.limitTime(this.#waitMs + CONSUME_WAIT_MS_MAX / 2);
    // Acknowledgements that are not applied yet may already free keys.
    await this.#read((await this.#inspect()).filter(({ state }) => state.isReady || state.isHeld));
    await acknowledged;
    if (this.#isDue || this.#waitMs === 0) return;
    const sources = await this.#inspect();
    const holdingMs = Math.ceil((clock.monotonicMs() - session.acquiredMs) * HOLDING_WAIT_PART);
    const isHolding = sources.some(({ state }) => state.isHeld);
    const waitMs = isHolding ? Math.min(this.#waitMs, Math.max(1, holdingMs)) : this.#waitMs;
    const refusal = call.items.beginWaiting();
    if (refusal === undefined) return await this.#wait(sources, waitMs);
    call.session.logDelay(refusal);
    call.responseDelayMs = Math.min(waitMs, POLL_MS);
  }

  async #wait(first: readonly Source[], waitMs: number): Promise<void> {
    const { call } = this.#share;
    const { clock, draining } = call.server;
    const wakeup = new Wakeup();
    const end = () => {
      this.#isDue = true;
      wakeup.wake();
    };
    const cancels = [clock.schedule(waitMs, end), call.whenAborted(end), onAbort(draining, end)];
    try {
      for (let sources = first; !this.#isDue; ) {
        const working = sources.filter(({ partition }) => this.#partitions.has(partition));
        this.#turns = working.map(({ state }) => state.waitInTurn(wakeup.wake));
        await wakeup.wait();
        if (this.#isDue) break;
        sources = await this.#inspect();
        await this.#read(sources.filter(({ state }) => state.isReady));
        this.#passTurns();
        // A round without records needs no I/O, so such rounds must not follow each other directly.
        if (!this.#isDue) await pause(clock, 1);
      }
    } finally {
      this.#passTurns();
      for (const cancel of cancels) cancel();
    }
  }

  #passTurns(): void {
    for (const pass of this.#turns.splice(0)) pass();
  }

  /** Every round authorizes each partition again. */
  async #inspect(): Promise<Source[]> {
    const share = this.#share;
    const sources: Source[] = [];
    for (const partition of this.#partitions) {
      await share.call.pace();
      try {
        const state = await share.call.run(INSPECT, share.address(partition));
        partition.mayBeHeld = state.isHeld;
        share.noteLease(state.leaseMs);
        sources.push({ partition, state });
      } catch (thrown) {
        this.#fail(partition, thrown);
      }
    }
    return sources;
  }

  async #read(ready: readonly Source[]): Promise<void> {
    const { call } = this.#share;
    const sources = this.#fitting(ready);
    if (sources.length === 0) return;
    const limits = {
      recordsMax: Math.floor(this.#limits.recordsMax / sources.length),
      bytesMax: Math.ceil(this.#limits.bytesMax / sources.length),
    };
    const usualBytes = sources.reduce((sum, { state }) => sum + state.usualBytes(limits), 1);
    const bytes = call.isUntrusted ? this.#limits.bytesMax : usualBytes;
    if (call.share?.tryTake(bytes) === false) {
      // Members of other callers may have memory.
      this.#passTurns();
      await call.share.take(bytes);
    }
    await Promise.all(sources.map(({ partition }) => this.#readFrom(partition, limits)));
    call.share?.hold(this.#byteCount);
  }

  /** The first sources that one response has room for. Each returns one record whatever its size. */
  #fitting(sources: readonly Source[]): Source[] {
    const { bytesMax, recordsMax } = this.#limits;
    const countMax = this.#share.call.isUntrusted ? 1 : Math.min(PARTITIONS_MAX, recordsMax);
    let bytes = 0;
    return sources.slice(0, countMax).filter(({ state }, at) => {
      bytes += state.usualBytes({ recordsMax: 1, bytesMax });
      return at === 0 || bytes <= bytesMax;
    });
  }

  async #readFrom(partition: SessionPartition, limits: AcquireLimits): Promise<void> {
    const share = this.#share;
    share.session.endTurn(partition);
    try {
      const records = await share.call.run(ACQUIRE, { ...share.address(partition), ...limits });
      if (records.parts.length === 0) return;
      const acquired = encodeAcquired(records, this.#buffers.allocate);
      share.resultOf(partition).acquired = acquired;
      share.session.acquiredMs = share.call.server.clock.monotonicMs();
      partition.mayBeHeld = true;
      this.#byteCount += acquired.records.length;
      this.#isDue = true;
    } catch (thrown) {
      this.#fail(partition, thrown);
    }
  }

  #fail(partition: SessionPartition, thrown: unknown): void {
    const share = this.#share;
    const error = share.call.toError(thrown);
    let fields = share.report(error);
    // Java's consumer would fail. The records of a delivery with an unknown outcome come back when their lease ends.
    if (fields.errorCode === KAFKA_CODES.REQUEST_TIMED_OUT)
      fields = { ...fields, errorCode: KAFKA_CODES.NOT_LEADER_OR_FOLLOWER };
    share.resultOf(partition).fetchError = fields;
    this.#partitions.delete(partition);
    // A client repeats its request at once, so a lasting error does not end the wait.
    if (fields.errorCode === KAFKA_CODES.UNKNOWN_SERVER_ERROR) this.#onStopped(error);
    else this.#isDue = true;
  }
}
