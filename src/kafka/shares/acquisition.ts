import type { ProglogError } from "../../base/errors.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { pause } from "../../base/pause.ts";
import { onDeadline } from "../../base/wait.ts";
import { Wakeup } from "../../base/wakeup.ts";
import { DeliveryReservation } from "../../service/admission/delivery-reservation.ts";
import {
  ABANDON,
  ACQUIRE,
  type Acquired,
  type AcquireLimits,
  INSPECT,
  type SharedPartition,
} from "../../service/kafka/shares/records.ts";
import type { ShareLease } from "../../service/kafka/shares/share-lease.ts";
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
 * The same applies to a client that asks the servers in turn, after it has got records of a backlog from another one.
 */
const HOLDING_WAIT_PART = 1 / 4;

/** A request for whose wait there is no memory is answered after this time at most, so that its client polls slowly. */
const POLL_MS = 500;

/** `share.acquire.mode=record_limit`, with which clients ask one server at a time. */
const RECORD_LIMIT_MODE = 1;
/** An earlier request cannot tell how its client asks. librdkafka sends those, and also asks one server at a time. */
const VERSION_WITH_MODE = 2;

interface Source {
  readonly partition: SessionPartition;
  readonly state: SharedPartition;
}

interface Delivery {
  readonly partition: SessionPartition;
  readonly records: Acquired;
}

/** Gets the records of one ShareFetch. It looks at all partitions of the session once, and later only at those that wake it. */
export class Acquisition {
  readonly #share: ShareRequest;
  readonly #limits: AcquireLimits;
  readonly #waitMs: number;
  /** The client may ask no other server while this request waits. */
  readonly #isInTurn: boolean;
  readonly #buffers: BorrowedBuffers;
  readonly #onStopped: (error: ProglogError) => void;
  /** The partitions that have not failed, as they were last inspected. */
  readonly #states = new Map<SessionPartition, SharedPartition>();
  /** Each passes this member's turn at one partition on. */
  readonly #turns = new Map<SessionPartition, () => void>();
  /** The deliveries in the response. */
  readonly #leases: ShareLease[] = [];
  #byteCount = 0;
  /** The response is sent without waiting any longer. */
  #isDue = false;

  /** @param onStopped is told of a consumer group that delivers nothing until an operator acts */
  constructor(
    share: ShareRequest,
    request: ShareFetchRequest,
    onStopped: (error: ProglogError) => void,
  ) {
    const { call } = share;
    const recordsMax = Math.min(request.maxRecords, RECEIVE_RECORDS_MAX);
    this.#share = share;
    this.#onStopped = onStopped;
    this.#limits = {
      recordsMax: Math.max(1, call.meter?.portionOf("records", recordsMax) ?? recordsMax),
      bytesMax: Math.max(1, call.responseBytesMax(Math.min(request.maxBytes, CONSUME_BYTES_MAX))),
    };
    this.#waitMs = Math.min(Math.max(request.maxWaitMs, 0), CONSUME_WAIT_MS_MAX);
    this.#isInTurn =
      call.version < VERSION_WITH_MODE || request.shareAcquireMode === RECORD_LIMIT_MODE;
    this.#buffers = call.borrowBuffers();
    call.responseBuffers = this.#buffers;
    call.onUnsent = givingBack(this.#leases);
  }

  /** @param acknowledged resolves when the request's acknowledgements are settled */
  async run(acknowledged: Promise<void>): Promise<void> {
    const { call, session } = this.#share;
    const wanted = [...session.partitions()].filter(({ isWanted }) => isWanted);
    call.limitTime(this.#waitMs + CONSUME_WAIT_MS_MAX / 2);
    // Records must not be acquired for a member that may be gone.
    call.cancelIfClientEnds();
    if (session.lastAttempt !== undefined) {
      await acknowledged;
      if (session.lastAttempt.isHeld) {
        call.responseDelayMs = this.#waitMsFor(true);
        return;
      }
      session.lastAttempt = undefined;
    }
    // Acknowledgements that are not applied yet may already free keys.
    const promising = (await this.#inspect(wanted)).filter(
      ({ state }) => state.isReady || state.isHeld,
    );
    await this.#read(promising);
    await acknowledged;
    if (this.#isDue || this.#waitMs === 0) return;
    const sources = await this.#inspect(
      promising.map(({ partition }) => partition).filter((one) => this.#states.has(one)),
    );
    const waitMs = this.#waitMsFor(sources.some(({ state }) => state.isHeld));
    const refusal = call.items.beginWaiting();
    if (refusal === undefined) return await this.#wait(waitMs);
    call.session.logDelay(refusal);
    call.responseDelayMs = Math.min(waitMs, POLL_MS);
  }

  #waitMsFor(isHolding: boolean): number {
    const { call, session } = this.#share;
    const nowMs = call.server.clock.monotonicMs();
    if (this.#isInTurn && this.#states.size > 0) {
      const progress = call.service.kafka.backlogProgress(session.group, session.member);
      if (progress !== session.backlog.progress) session.backlog = { progress, sinceMs: nowMs };
    }
    const { acquiredMs, backlog } = session;
    const sinceMs = isHolding ? Math.max(acquiredMs, backlog.sinceMs) : backlog.sinceMs;
    return Math.min(this.#waitMs, Math.max(1, Math.ceil((nowMs - sinceMs) * HOLDING_WAIT_PART)));
  }

  async #wait(waitMs: number): Promise<void> {
    const { call } = this.#share;
    const { clock, draining } = call.server;
    const wakeup = new Wakeup();
    const woken = new Set<SessionPartition>();
    const end = () => {
      this.#isDue = true;
      wakeup.wake();
    };
    const cancelDeadline = onDeadline(clock, waitMs, [call, draining], end);
    try {
      while (!this.#isDue) {
        for (const [partition, state] of this.#states) {
          if (this.#turns.has(partition)) continue;
          const listener = () => {
            woken.add(partition);
            wakeup.wake();
          };
          this.#turns.set(partition, state.waitInTurn(listener));
        }
        if (woken.size === 0) await wakeup.wait();
        if (this.#isDue) break;
        const round = [...woken];
        woken.clear();
        await this.#read((await this.#inspect(round)).filter(({ state }) => state.isReady));
        this.#passTurns(round);
        // A round without records needs no I/O, so such rounds must not follow each other directly.
        if (!this.#isDue) await pause(clock, 1);
      }
    } finally {
      this.#passTurns();
      cancelDeadline();
    }
  }

  #passTurns(partitions: Iterable<SessionPartition> = this.#turns.keys()): void {
    for (const partition of partitions) {
      this.#turns.get(partition)?.();
      this.#turns.delete(partition);
    }
  }

  async #inspect(partitions: readonly SessionPartition[]): Promise<Source[]> {
    const share = this.#share;
    const sources: Source[] = [];
    for (const partition of partitions) {
      await share.call.pace();
      try {
        const state = await share.call.run(INSPECT, share.address(partition));
        if (!state.isHeld) partition.lease = undefined;
        else if (!partition.mayBeHeld) await share.call.run(ABANDON, share.address(partition));
        partition.mayBeHeld = state.isHeld;
        share.noteLease(state.leaseMs);
        this.#states.set(partition, state);
        sources.push({ partition, state });
      } catch (thrown) {
        this.#fail(partition, thrown);
      }
    }
    return sources;
  }

  /**
   * A job under a quota is alone in its response. Behind another record it would wait in the consumer, where it would occupy
   * a slot and start at an unknown time. Such partitions are therefore tried one by one, in the order of their turns.
   */
  async #read(ready: readonly Source[]): Promise<void> {
    const unlimited = ready.filter(({ state }) => !state.hasQuota);
    for (const source of ready) {
      if (source.state.hasQuota) await this.#readTogether([source]);
      else if (source === unlimited[0]) await this.#readTogether(this.#fitting(unlimited));
      if (this.#isDue) return;
    }
  }

  async #readTogether(sources: readonly Source[]): Promise<void> {
    const { call } = this.#share;
    const limits = {
      recordsMax: Math.floor(this.#limits.recordsMax / sources.length),
      bytesMax: Math.ceil(this.#limits.bytesMax / sources.length),
    };
    const leastBytes = call.isUntrusted ? this.#limits.bytesMax : 1;
    const reads = sources.map(({ partition, state }) => {
      return { partition, bytes: Math.max(leastBytes, state.expectedBytes(limits)) };
    });
    const bytes = reads.reduce((sum, read) => sum + read.bytes, 0);
    if (call.share?.tryTake(bytes) === false) {
      // Members of other callers may have memory.
      this.#passTurns();
      await call.share.take(bytes);
    }
    const results = await Promise.all(
      reads.map((read) =>
        this.#readFrom(read.partition, {
          ...limits,
          memory: new DeliveryReservation(call, read.bytes),
        }),
      ),
    );
    const found = results.filter((one) => one !== undefined);
    // A record must not become a dead letter because one of another partition has stopped the consumer.
    const alone = found.find(({ records }) => records.isLastAttempt);
    this.#share.session.lastAttempt = alone?.records.lease;
    for (const one of found) {
      if (alone === undefined || one === alone) this.#add(one);
      else void one.records.lease.giveBack();
    }
    call.share?.hold(this.#byteCount);
  }

  /** The first sources that one response has room for. Each returns one record whatever its size. */
  #fitting(sources: readonly Source[]): Source[] {
    const { bytesMax, recordsMax } = this.#limits;
    const countMax = this.#share.call.isUntrusted ? 1 : Math.min(PARTITIONS_MAX, recordsMax);
    let bytes = 0;
    return sources.slice(0, countMax).filter(({ state }, at) => {
      bytes += state.expectedBytes({ recordsMax: 1, bytesMax });
      return at === 0 || bytes <= bytesMax;
    });
  }

  async #readFrom(
    partition: SessionPartition,
    limits: AcquireLimits,
  ): Promise<Delivery | undefined> {
    const share = this.#share;
    share.session.endTurn(partition);
    try {
      const records = await share.call.run(ACQUIRE, { ...share.address(partition), ...limits });
      if (records === undefined || records.parts.length === 0) return undefined;
      partition.mayBeHeld = true;
      return { partition, records };
    } catch (thrown) {
      this.#fail(partition, thrown);
      return undefined;
    }
  }

  #add({ partition, records }: Delivery): void {
    const share = this.#share;
    partition.lease = records.lease;
    this.#leases.push(records.lease);
    const acquired = encodeAcquired(records, this.#buffers.allocate);
    share.resultOf(partition).acquired = acquired;
    share.session.acquiredMs = share.call.server.clock.monotonicMs();
    this.#byteCount += acquired.records.length;
    this.#isDue = true;
  }

  #fail(partition: SessionPartition, thrown: unknown): void {
    const share = this.#share;
    const error = share.call.toError(thrown);
    let fields = share.report(error);
    // Java's consumer would fail. The records of a delivery with an unknown outcome come back when their lease ends.
    if (fields.errorCode === KAFKA_CODES.REQUEST_TIMED_OUT)
      fields = { ...fields, errorCode: KAFKA_CODES.NOT_LEADER_OR_FOLLOWER };
    share.resultOf(partition).fetchError = fields;
    this.#states.delete(partition);
    // A client repeats its request at once, so a lasting error does not end the wait.
    if (fields.errorCode === KAFKA_CODES.UNKNOWN_SERVER_ERROR) this.#onStopped(error);
    else this.#isDue = true;
  }
}

/** The result refers to nothing else, because it stays in memory for as long as the response is unread. */
function givingBack(leases: readonly ShareLease[]): () => void {
  return () => {
    for (const lease of leases) void lease.giveBack();
  };
}
