import type { Abortable } from "../base/abortable.ts";
import { ByteWriter, bytesEqual, viewOf } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import type { RaftNode } from "./raft-node.ts";

interface Reader {
  readonly beganTick: number;
  readonly resolve: () => void;
  readonly reject: (error: ProglogError) => void;
  /** The leader has given the index. It only has to be applied here. */
  isConfirmed: boolean;
  isSettled: boolean;
  leave: () => void;
}

interface Asker {
  readonly replicaId: number;
  readonly term: number;
}

interface Asked {
  readonly context: Uint8Array;
  readonly readers: readonly Reader[];
  readonly tick: number;
}

/** A context consists of three u64: the replica that asks, a number that it never repeats, and its term. */
const TERM_AT = 16;
const CONTEXT_BYTES = 24;

/** Whether the context shows that its replica has asked in that term. */
export function isOfTerm(context: Uint8Array, term: number): boolean {
  if (context.length !== CONTEXT_BYTES) return false;
  return viewOf(context).getBigUint64(TERM_AT, true) === BigInt(term);
}

/**
 * The reads that wait until everything acknowledged before them is applied here. Reads that come while the leader is
 * being asked share the next question: the answer to the present one may be older than they are.
 */
export class Reads {
  readonly #node: Pick<RaftNode, "tick" | "limits">;
  readonly #replica: Asker;
  readonly #ask: (context: Uint8Array) => void;
  #nextContext: number;
  #gathered: Reader[] = [];
  #asked: Asked | undefined;
  /** Questions that were repeated, oldest first. On a slow network, every answer arrives after the repetition. */
  #overdue: Asked[] = [];
  #appliedIndex = 0;
  /** The tick at which the applied index last rose. */
  #appliedTick = 0;
  /** Reads that wait until `index` is applied. */
  #confirmed: { readonly index: number; readonly readers: readonly Reader[] }[] = [];
  #isScheduled = false;

  /**
   * @param firstContext makes the contexts of this process different from those of earlier ones
   * @param ask asks the core. The answer comes to {@link confirmed}, or never
   */
  constructor(
    node: Pick<RaftNode, "tick" | "limits">,
    replica: Asker,
    firstContext: number,
    ask: (context: Uint8Array) => void,
  ) {
    this.#node = node;
    this.#replica = replica;
    this.#ask = ask;
    this.#nextContext = firstContext;
  }

  get isIdle(): boolean {
    const isAsked = this.#asked !== undefined || this.#gathered.length > 0;
    return !isAsked && this.#confirmed.length === 0;
  }

  /**
   * @throws NO_QUORUM when no leader confirms it or nothing is applied for long, or none has at the caller's deadline; otherwise the
   *   caller's reason
   */
  wait(caller?: Abortable): Promise<void> {
    const reason = caller?.reason;
    if (reason !== undefined) return Promise.reject(reason);
    return new Promise((resolve, reject) => {
      const beganTick = this.#node.tick;
      const reader: Reader = {
        beganTick,
        resolve,
        reject,
        isConfirmed: false,
        isSettled: false,
        leave: () => {},
      };
      this.#gathered.push(reader);
      if (caller !== undefined) {
        reader.leave = caller.whenAborted(() => {
          const { reason: cause } = caller;
          if (cause === undefined) return;
          const isLate = cause.reason === "DEADLINE_EXCEEDED" && !reader.isConfirmed;
          const isSilence = isLate && this.#node.tick - beganTick >= this.#node.limits.silentTicks;
          settle(reader, isSilence ? noQuorum() : cause);
        });
      }
      this.#schedule();
    });
  }

  /** The core has answered: the reads wait for `index` to be applied. */
  confirmed(index: number, context: Uint8Array): void {
    const asked = [this.#asked, ...this.#overdue].find(
      (one) => one !== undefined && bytesEqual(one.context, context),
    );
    if (asked === undefined) return;
    for (const reader of asked.readers) reader.isConfirmed = true;
    this.#confirmed.push({ index, readers: asked.readers });
    this.#overdue = this.#overdue.filter(({ tick }) => tick > asked.tick);
    if (asked !== this.#asked) return;
    this.#asked = undefined;
    this.#schedule();
  }

  /** Entries up to `index` are applied. */
  applied(index: number): void {
    if (index > this.#appliedIndex) this.#appliedTick = this.#node.tick;
    this.#appliedIndex = index;
    if (this.#confirmed.length === 0) return;
    const due = this.#confirmed.filter((waiting) => waiting.index <= index);
    if (due.length === 0) return;
    this.#confirmed = this.#confirmed.filter((waiting) => waiting.index > index);
    for (const { readers } of due) for (const reader of readers) settle(reader);
  }

  /** Repeats a question without an answer, and rejects reads that wait for too long. */
  tick(): void {
    const now = this.#node.tick;
    const oldestTick = now - this.#node.limits.readTicksMax;
    if (this.#confirmed.length > 0 && this.#appliedTick < oldestTick)
      this.#rejectUnapplied(oldestTick);
    if ((this.#overdue[0]?.tick ?? now) < oldestTick) this.#overdue.shift();
    if (this.#asked !== undefined && now - this.#asked.tick >= this.#node.limits.readRetryTicks) {
      this.#gathered = [...this.#asked.readers, ...this.#gathered];
      this.#overdue.push(this.#asked);
      this.#asked = undefined;
    }
    if (this.#asked !== undefined || this.#gathered.length === 0) return;
    for (const reader of this.#gathered) {
      if (reader.beganTick < oldestTick) settle(reader, noQuorum());
    }
    this.#askGathered();
  }

  stop(reason: ProglogError): void {
    const confirmed = this.#confirmed.flatMap(({ readers }) => readers);
    const all = [...this.#gathered, ...(this.#asked?.readers ?? []), ...confirmed];
    this.#gathered = [];
    this.#asked = undefined;
    this.#overdue = [];
    this.#confirmed = [];
    for (const reader of all) settle(reader, reason);
  }

  /** Rejects the confirmed reads that began before that tick. */
  #rejectUnapplied(oldestTick: number): void {
    for (const { readers } of this.#confirmed) {
      for (const reader of readers) {
        if (!reader.isSettled && reader.beganTick < oldestTick) settle(reader, notApplied());
      }
    }
    this.#confirmed = this.#confirmed.filter(({ readers }) =>
      readers.some(({ isSettled }) => !isSettled),
    );
  }

  /** Reads of the same turn of the event loop share a question. */
  #schedule(): void {
    if (this.#isScheduled || this.#asked !== undefined || this.#gathered.length === 0) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#askGathered();
    });
  }

  #askGathered(): void {
    if (this.#asked !== undefined) return;
    const readers = this.#gathered.filter(({ isSettled }) => !isSettled);
    this.#gathered = [];
    if (readers.length === 0) return;
    const { replicaId, term } = this.#replica;
    const writer = new ByteWriter(CONTEXT_BYTES).u64(replicaId).u64(this.#nextContext);
    const context = writer.u64(term).finish();
    this.#nextContext += 1;
    this.#asked = { context, readers, tick: this.#node.tick };
    this.#ask(context);
  }
}

function settle(reader: Reader, error?: ProglogError): void {
  if (reader.isSettled) return;
  reader.isSettled = true;
  reader.leave();
  if (error === undefined) reader.resolve();
  else reader.reject(error);
}

function notApplied(): ProglogError {
  const message =
    "Cannot read the latest state: the replica on this server is behind and is not catching up; use another server";
  return new ProglogError("NO_QUORUM", message);
}

function noQuorum(): ProglogError {
  const message =
    "Cannot read the latest state: no leader confirmed it; a majority of the replicas must be reachable";
  return new ProglogError("NO_QUORUM", message);
}
