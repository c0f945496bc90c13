import type { JitterSource } from "../base/backoff.ts";
import { Backoff } from "../base/backoff.ts";
import type { Clock } from "../base/environment.ts";
import { type MemberProcess, memberName } from "../base/member-names.ts";
import { pause } from "../base/pause.ts";
import type { Outcome } from "../gen/proglog/v1/group_service_pb.ts";
import type { GroupStops } from "./group-stops.ts";
import { LASTING_MS, type OutageLog } from "./outage-log.ts";
import { randomId } from "./random.ts";
import type { CallFailure } from "./servers.ts";

/** What became of a record: proglog.v1.Outcome without its library. */
export const OUTCOME = {
  done: 1,
  released: 2,
  failed: 3,
  deadLetter: 4,
  renewed: 5,
} as const satisfies Readonly<Record<string, Outcome>>;

/** A google.protobuf.Duration. */
export interface Duration {
  readonly seconds: bigint;
  readonly nanos: number;
}

export interface Settlement {
  readonly deliveryId: bigint;
  readonly offsets: bigint[];
  readonly outcome: Outcome;
  readonly reason?: string;
  readonly delay?: Duration;
}

export interface SettleCall {
  readonly topic: string;
  readonly group: string;
  readonly member: string;
  readonly sequence: bigint;
  readonly settlements: Settlement[];
}

type ReceiveCall = SettleCall & {
  readonly maxRecords: number;
  readonly wait: Duration;
  /** The worker learns of partitions from PARTITION_REQUIRED, and then calls their leaders. */
  readonly onePartition: true;
};

/** A record with its offset. */
export type Delivered = { readonly record?: { readonly offset: bigint } | undefined };

interface CallOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  /** To be called before each try, if several servers are tried. */
  readonly onSend?: () => void;
}

/** What the responses of Receive and Settle have in common. */
interface Settled {
  readonly leaseEndsAfter?: Duration | undefined;
  readonly lostCount: number;
  readonly canceledOffsets?: readonly bigint[];
}

/** The calls of GroupService that a member makes. Generated clients have them. */
export interface GroupCalls<R extends Delivered> {
  receive(
    request: ReceiveCall,
    options: CallOptions,
  ): Promise<Settled & { readonly records: readonly R[]; readonly deliveryId: bigint }>;
  settle(request: SettleCall, options: CallOptions): Promise<Settled>;
}

/** A lease is renewed after a quarter of its remaining time, so that it outlasts a restart, but not more often than this. */
const RENEW_MS_MIN = 200;

/** How often the renewal of a lease that has ended is tried. */
const LATE_RENEW_MS = 1_000;

/** How often a member asks a group that has stopped at its limit of dead letters. */
const STOPPED_POLL_MS = 1_000;

/** Records that a member has, and until when. */
export interface Delivery<R extends Delivered> {
  readonly id: bigint;
  readonly records: readonly R[];
  /** On the clock's monotonic time: from then on others may get the records. */
  leaseEndMs: number;
  /** Of a record that is not settled yet: its lease is renewed, and with it that of the others. */
  openOffset: bigint;
  /** The records whose jobs somebody has canceled. The lease is not renewed until they are settled. */
  readonly canceled: Set<bigint>;
  /** Is called whenever the server reports one of them. */
  onCanceled?: (() => void) | undefined;
}

export interface GroupMemberOptions<R extends Delivered> {
  readonly groups: GroupCalls<R>;
  /** Reads what these calls threw. */
  readonly failureOf: (thrown: unknown) => CallFailure;
  readonly clock: Clock;
  readonly random: JitterSource;
  readonly topic: string;
  readonly group: string;
  /** Its name, which no earlier member of this partition may have had. The default is a random one. */
  readonly member?: string;
  /** The process that the default name identifies. */
  readonly owner?: MemberProcess | undefined;
  /** Longest wait for an answer beyond the time that the call may wait for records. */
  readonly answerMs: number;
  /** How long a lost connection is made again; the first call must succeed, so that a wrong address fails. */
  readonly giveUpMs: number;
  /** If true, the first call is retried like any other. */
  readonly waitsForServer?: boolean;
  /** Shared by the members of a worker, so that all of them outlast an outage once one has had a response. */
  readonly contact?: { wasAnswered: boolean };
  /** The deliveries of the worker in this partition. The server reports a cancellation to any of its members. */
  readonly leased?: Set<Delivery<R>>;
  /** Selects the failures of the first call that are retried all the same. */
  readonly mayBeFailover?: (failure: CallFailure) => boolean;
  readonly signal: AbortSignal;
  /** Told once when the connection is lost, and once when it is back. */
  readonly onLost?: (failure: CallFailure) => void;
  readonly onResumed?: () => void;
  readonly outages?: OutageLog;
  /** If present, `receive` waits for a group that has stopped at its limit of dead letters, instead of failing. */
  readonly stops?: GroupStops | undefined;
  /** Told how many records others had got before they were settled here: their work is done twice. */
  readonly onTaken?: (count: number) => void;
}

/**
 * `repeat` retries a call with backoff until it has a response, which it returns with the time of the last attempt. In an
 * outage, the call should not wait for records, so that its response shows the end of the outage at once.
 */
export function retrier(options: Omit<GroupMemberOptions<Delivered>, "groups">) {
  const { clock, signal } = options;
  const state = options.contact ?? { wasAnswered: false };
  const repeat = async <T>(
    call: (onSend: () => void, isOutage: boolean) => Promise<T>,
  ): Promise<[answer: T, sentMs: number]> => {
    const backoff = new Backoff(options.random);
    let lostMs: number | undefined;
    let failedMs: number | undefined;
    let isOutage = false;
    let sentMs = 0;
    const onSend = () => {
      sentMs = clock.monotonicMs();
    };
    for (;;) {
      onSend();
      try {
        const answer = await call(onSend, isOutage);
        if (isOutage) options.outages?.ended(failedMs as number, clock.monotonicMs());
        if (lostMs !== undefined) options.onResumed?.();
        state.wasAnswered = true;
        return [answer, sentMs];
      } catch (thrown) {
        signal.throwIfAborted();
        const failure = options.failureOf(thrown);
        const isLate = lostMs !== undefined && sentMs - lostMs > options.giveUpMs;
        const mayRetry =
          state.wasAnswered || options.waitsForServer || options.mayBeFailover?.(failure);
        if (!mayRetry || !failure.isRetryable || isLate) throw thrown;
        if (lostMs === undefined) options.onLost?.(failure);
        lostMs ??= sentMs;
        failedMs ??= clock.monotonicMs();
        isOutage = options.outages !== undefined && clock.monotonicMs() - failedMs >= LASTING_MS;
        if (isOutage) options.outages?.failed(failedMs, clock.monotonicMs(), failure);
      }
      await pause(clock, backoff.nextDelayMs(), signal);
    }
  };
  return { repeat, state };
}

export function newMemberName(owner: MemberProcess | undefined): string {
  return owner ? memberName(owner, randomId().slice(0, 16)) : randomId();
}

export type GroupMember<R extends Delivered> = ReturnType<typeof groupMember<R>>;

/** One member of a group: receives records, and says what became of them. Not for several loops at once. */
export function groupMember<R extends Delivered>(options: GroupMemberOptions<R>) {
  const { groups, clock, topic, group, answerMs, signal, stops, leased = new Set() } = options;
  /** Never used again, so that a new process does not get what an old one had. */
  const member = options.member ?? newMemberName(options.owner);
  let receives = 0n;
  let settles = 0n;
  /** They go with the next call. */
  let waiting: Settlement[] = [];
  /** The last call of Receive, as long as it has no answer: it may have settled them, and got records. */
  let unanswered: ReceiveCall | undefined;
  // The server recognizes a retry by its sequence number.
  const { repeat, state } = retrier(options);

  const sendSettlements = (settlements: Settlement[], timeoutMs: number) => {
    settles += 1n;
    return groups.settle({ topic, group, member, sequence: settles, settlements }, { timeoutMs });
  };
  const noteCanceled = (offsets: readonly bigint[], deliveries: Iterable<Delivery<R>>) => {
    if (offsets.length === 0) return;
    for (const delivery of deliveries) {
      const own = offsets.filter((one) =>
        delivery.records.some(({ record }) => record?.offset === one),
      );
      for (const offset of own) delivery.canceled.add(offset);
      if (own.length > 0) delivery.onCanceled?.();
    }
  };
  /** @returns false when others have the records already */
  const renew = async (delivery: Delivery<R>, isLate: boolean) => {
    const { id: deliveryId, openOffset } = delivery;
    const sentMs = clock.monotonicMs();
    const leftMs = isLate ? answerMs : Math.max(1, delivery.leaseEndMs - sentMs);
    const renewal = { deliveryId, offsets: [openOffset], outcome: OUTCOME.renewed };
    try {
      const {
        leaseEndsAfter,
        lostCount,
        canceledOffsets = [],
      } = await sendSettlements([renewal], leftMs);
      noteCanceled(canceledOffsets, leased);
      // If the work has moved on to another record, this member may have settled that one itself.
      if (lostCount > 0 && !canceledOffsets.includes(openOffset))
        return delivery.openOffset !== openOffset;
      delivery.leaseEndMs = sentMs + lengthOf(leaseEndsAfter);
    } catch {
      // It is tried again as long as the work lasts.
    }
    return true;
  };
  /** Repeats an interrupted call, and gives back the records that it has got. */
  const giveBack = async (call: ReceiveCall) => {
    // The server knows the call by its number. If it has not seen it, it delivers one record at most.
    const again = { ...call, maxRecords: 1, wait: toDuration(0) };
    const { records, deliveryId, lostCount } = await groups.receive(again, { timeoutMs: answerMs });
    waiting = [];
    if (lostCount > 0) options.onTaken?.(lostCount);
    const offsets = records.map(({ record }) => record?.offset ?? 0n);
    if (offsets.length === 0) return;
    await sendSettlements([{ deliveryId, offsets, outcome: OUTCOME.released }], answerMs);
  };
  const receiveOnce = async (maxRecords: number, waitMs: number) => {
    receives += 1n;
    const request: ReceiveCall = {
      topic,
      group,
      member,
      sequence: receives,
      settlements: waiting,
      maxRecords,
      onePartition: true,
      // The first answer tells that the server is the right one: then it may be lost while a call waits.
      wait: toDuration(state.wasAnswered ? waitMs : 0),
    };
    const call = { timeoutMs: waitMs + answerMs, signal };
    unanswered = request;
    const [answer, sentMs] = await repeat((onSend, isOutage) =>
      groups.receive(isOutage ? { ...request, wait: toDuration(0) } : request, { ...call, onSend }),
    );
    unanswered = undefined;
    waiting = [];
    const { records, deliveryId: id, leaseEndsAfter, lostCount, canceledOffsets = [] } = answer;
    if (lostCount > 0) options.onTaken?.(lostCount);
    noteCanceled(canceledOffsets, leased);
    if (records.length === 0) return undefined;
    const openOffset = records[0]?.record?.offset ?? 0n;
    const leaseEndMs = sentMs + lengthOf(leaseEndsAfter);
    const delivery = { id, records, openOffset, leaseEndMs, canceled: new Set<bigint>() };
    noteCanceled(canceledOffsets, [delivery]);
    return delivery;
  };
  return {
    /** The topic or partition. */
    topic,
    /**
     * Settles what was passed to `settle`, and gets more.
     *
     * @param waitMs how long to wait for a first record; the first call does not wait
     * @returns undefined when there is none
     * @throws what the call throws when it cannot go on; the signal's reason on abort
     */
    async receive(maxRecords: number, waitMs: number): Promise<Delivery<R> | undefined> {
      for (let wasStopped = false; ; wasStopped = true) {
        try {
          const delivery = await receiveOnce(maxRecords, waitMs);
          if (wasStopped) stops?.end(topic);
          return delivery;
        } catch (thrown) {
          const failure = stops && !signal.aborted ? options.failureOf(thrown) : undefined;
          if (failure?.reason !== "GROUP_ASIDE_FULL") throw thrown;
          stops?.begin(topic, failure);
        }
        // The server has applied the settlements.
        state.wasAnswered = true;
        unanswered = undefined;
        waiting = [];
        await pause(clock, STOPPED_POLL_MS, signal);
      }
    },
    /** Says what became of records. The next call tells the server. */
    settle(
      { id }: Delivery<R>,
      offsets: readonly bigint[],
      outcome: Outcome,
      reason = "",
      delayMs?: number,
    ): void {
      if (offsets.length === 0) return;
      const delay = delayMs === undefined ? undefined : { delay: toDuration(delayMs) };
      const last = waiting.at(-1);
      const isAlike = last?.deliveryId === id && last.outcome === outcome && last.reason === reason;
      // In an outage, the reason would otherwise be sent once for each record.
      if (isAlike && !delay && !last.delay) last.offsets.push(...offsets);
      else waiting.push({ deliveryId: id, offsets: [...offsets], outcome, reason, ...delay });
    },
    /** Drops the acknowledgments of a delivery that a transaction has made. The server would count them as lost. */
    forgetDone({ id }: Delivery<R>): void {
      waiting = waiting.filter((one) => one.deliveryId !== id || one.outcome !== OUTCOME.done);
    },
    /** Tells the server at once what was passed to `settle`. If that fails, the next call does. */
    async flush(): Promise<void> {
      if (waiting.length === 0) return;
      const sent = waiting;
      waiting = [];
      try {
        await sendSettlements(sent, answerMs);
      } catch {
        waiting = [...sent, ...waiting];
      }
    },
    /** Tells the server what was passed to `settle`, with the retries of `receive`. @throws as `receive` */
    async drain(): Promise<void> {
      if (waiting.length === 0) return;
      settles += 1n;
      const request = { topic, group, member, sequence: settles, settlements: waiting };
      const [{ lostCount }] = await repeat(() => groups.settle(request, { timeoutMs: answerMs }));
      waiting = [];
      if (lostCount > 0) options.onTaken?.(lostCount);
    },
    /**
     * Settles what was passed to `settle`, and gives back what an interrupted call has got: others would wait for it
     * until the lease ends. For the end: it ignores the signal, and tries only once.
     */
    async close(): Promise<void> {
      if (unanswered !== undefined && signal.aborted) {
        await giveBack(unanswered).catch((thrown) => {
          // A topic that has grown from one partition still takes settlements under its own name.
          if (options.failureOf(thrown).reason !== "PARTITION_REQUIRED") throw thrown;
        });
      }
      if (waiting.length === 0) return;
      const { lostCount } = await sendSettlements(waiting, answerMs);
      waiting = [];
      // The server may have them from a call that has failed, and then says that they come late.
      if (lostCount > 0 && unanswered === undefined) options.onTaken?.(lostCount);
    },
    /**
     * Does `work` and renews the lease meanwhile. The signal is aborted when the lease has ended all the same: others
     * may have the records then, so the work should stop. If it continues, so do the renewals, until the server refuses one.
     * The work may abort the signal itself, which does not end the renewals.
     */
    async whileLeased<T>(
      delivery: Delivery<R>,
      work: (leaseEnded: AbortSignal, abort: (reason?: Error) => void) => Promise<T>,
    ): Promise<T> {
      const ended = new AbortController();
      let isOver = false;
      let cancel = () => {};
      const renewInTime = () => {
        if (isOver) return;
        const leftMs = delivery.leaseEndMs - clock.monotonicMs();
        if (leftMs <= 0) ended.abort();
        const delayMs =
          leftMs <= 0 ? LATE_RENEW_MS : Math.min(leftMs, Math.max(leftMs / 4, RENEW_MS_MIN));
        cancel = clock.schedule(delayMs, async () => {
          if (await renew(delivery, leftMs <= 0)) renewInTime();
          else ended.abort();
        });
      };
      renewInTime();
      leased.add(delivery);
      try {
        return await work(ended.signal, (reason) => ended.abort(reason));
      } finally {
        leased.delete(delivery);
        isOver = true;
        cancel();
      }
    },
  };
}

export function toDuration(ms: number): Duration {
  const seconds = Math.floor(ms / 1_000);
  return { seconds: BigInt(seconds), nanos: Math.round((ms - seconds * 1_000) * 1_000_000) };
}

/** In milliseconds. */
export function lengthOf(duration: Duration | undefined): number {
  return duration === undefined ? 0 : Number(duration.seconds) * 1_000 + duration.nanos / 1_000_000;
}
