/*
 * The jobs that were running when their partition was split (ADR 109). They end in the parent, because their workers know no
 * other partition.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `state/handing-over.ts` | The split lists the records in flight. In each child they are *frozen*: no settlement or expiry ends them. |
 * | 2 | `state/pruning.ts` | Each partition marks those that are foreign to it. |
 * | 3 | `state/handing-over.ts` | When one leaves flight, the parent notes its outcome, and drops it if it is foreign. |
 * | 4 | `cluster/splits/consumer-groups.ts` | The leader of each child asks for the outcomes. |
 * | 5 | `state/taking-over.ts` | The child applies those of its own records, and drops the others. |
 * | 6 | `cluster/splits/consumer-groups.ts` | When no child has a frozen record, the parent forgets the outcomes. |
 *
 * If the parent has had transactions, steps 5 and 6 count as uses by one, and a cut holds them back (ADR 63). Otherwise a restore
 * could combine one partition's state from before a step with the other's from after it, and lose or repeat a settled job.
 */
import {
  type Decoded,
  decodeWith,
  encodeWith,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
  wordOf,
} from "../../base/codec.ts";

/** For this long after the split, a repeated Receive still gets the foreign records of its delivery. */
const REPEAT_MS = 60_000;

const OUTCOME_FIELDS = {
  offset: INTEGER,
  end: wordOf("outcome of a job", { done: 0, canceled: 1, waiting: 2, "dead-letter": 3 }),
  attempts: INTEGER,
  isPostponed: FLAG,
  /** As `OpenRecord.reason`. */
  reason: TEXT,
  /** See `JobEffects`. It is set if the parent was asked to cancel the job. */
  forgetsIdAt: optional(INTEGER),
};

/** How a running job has left flight. `delayMs` is what remains of its delay. */
export const JOB_OUTCOME = struct({
  ...OUTCOME_FIELDS,
  delayMs: INTEGER,
  /** The parent has had transactions, so one of them may have settled the job. */
  isTransactional: FLAG,
});
export type JobOutcome = Decoded<typeof JOB_OUTCOME>;

const NOTED_OUTCOME = struct({ ...OUTCOME_FIELDS, readyMs: INTEGER });
type NotedOutcome = Decoded<typeof NOTED_OUTCOME>;

/** What a call needs to know of a running job whose record is hidden. */
export const FOREIGN_JOB = struct({
  offset: INTEGER,
  /** Of a delayed job. */
  originalOffset: optional(INTEGER),
  /** It is absent if the job is delayed, or its record was not found. */
  appendTimeUs: optional(INTEGER),
});
export type ForeignJob = Decoded<typeof FOREIGN_JOB>;

const RUNNING_JOB = struct({
  offset: INTEGER,
  deliveryId: INTEGER,
  foreign: optional(FOREIGN_JOB),
  forgetsIdAt: optional(INTEGER),
});
type RunningJob = Decoded<typeof RUNNING_JOB>;

const HANDOVER = struct({
  lastDeliveryId: INTEGER,
  startMs: INTEGER,
  isFrozen: FLAG,
  isMarked: FLAG,
  running: listOf(RUNNING_JOB),
  ended: listOf(NOTED_OUTCOME),
});

/** A part of `GroupState`, from a split with running jobs until step 5 or 6. */
export class Handover {
  /** The last delivery before the split. */
  readonly lastDeliveryId: number;
  /** The time of the split, by the groups' clock. */
  readonly startMs: number;
  /** This partition is a child. */
  isFrozen = false;
  /** Step 2 is complete. */
  isMarked = false;
  /** By rising offset. Invariant: after each command, they are in flight. */
  readonly running = new Map<number, RunningJob>();
  /** Only the parent has any. {@link note} adds them. */
  readonly ended = new Map<number, NotedOutcome>();
  /** The characters of their reasons. */
  reasonsLength = 0;

  constructor(lastDeliveryId: number, startMs: number) {
    this.lastDeliveryId = lastDeliveryId;
    this.startMs = startMs;
  }

  /** Whether the cleaner must leave the foreign records in the parent's files. */
  needsRecords(nowMs: number): boolean {
    return !this.isFrozen && nowMs < this.startMs + REPEAT_MS && this.foreignCount > 0;
  }

  get foreignCount(): number {
    let count = 0;
    for (const { foreign } of this.running.values()) if (foreign !== undefined) count += 1;
    return count;
  }

  /** Whether the delivery preceded the split. */
  includes(deliveryId: number): boolean {
    return deliveryId <= this.lastDeliveryId;
  }

  freezes(deliveryId: number): boolean {
    return this.isFrozen && this.includes(deliveryId);
  }

  /** Does nothing unless the job is one of {@link running}. */
  update(offset: number, change: Partial<Pick<RunningJob, "foreign" | "forgetsIdAt">>): void {
    const job = this.running.get(offset);
    if (job !== undefined) this.running.set(offset, { ...job, ...change });
  }

  note(outcome: NotedOutcome): void {
    this.running.delete(outcome.offset);
    this.ended.set(outcome.offset, outcome);
    this.reasonsLength += outcome.reason.length;
  }

  /** Finds a foreign job that runs in this partition, by its offset or that of its original. */
  findForeign(offset: number): ForeignJob | undefined {
    if (this.isFrozen) return undefined;
    for (const { foreign } of this.running.values())
      if (foreign?.offset === offset || foreign?.originalOffset === offset) return foreign;
    return undefined;
  }

  save(): Uint8Array {
    const [running, ended] = [[...this.running.values()], [...this.ended.values()]];
    return encodeWith(HANDOVER, { ...this, running, ended });
  }

  /** Reads what {@link save} wrote. @param isInFlight a state that was truncated lacks some of the records */
  static load(bytes: Uint8Array, isInFlight: (job: RunningJob) => boolean): Handover | undefined {
    const { lastDeliveryId, startMs, running, ended, ...flags } = decodeWith(HANDOVER, bytes);
    const handover = Object.assign(new Handover(lastDeliveryId, startMs), flags);
    for (const job of running) if (isInFlight(job)) handover.running.set(job.offset, job);
    for (const outcome of ended) handover.note(outcome);
    return handover.running.size + handover.ended.size > 0 ? handover : undefined;
  }
}

/**
 * Returns the parent's outcomes for those of a child's frozen records that are not running. A job that it does not know counts as
 * released: the consumer group was deleted, or the two partitions were restored from different moments.
 * @param nowMs by the parent's clock of the groups
 */
export function outcomesOf(
  handover: Handover | undefined,
  offsets: readonly number[],
  nowMs: number,
  isTransactional = false,
): JobOutcome[] {
  return offsets.flatMap((offset) => {
    if (handover?.running.has(offset)) return [];
    const { readyMs, ...outcome } = handover?.ended.get(offset) ?? { ...RELEASED, offset };
    return { ...outcome, delayMs: Math.max(0, readyMs - nowMs), isTransactional };
  });
}

const RELEASED = {
  end: "waiting",
  attempts: 0,
  isPostponed: false,
  reason: "",
  forgetsIdAt: undefined,
  readyMs: 0,
} as const;
