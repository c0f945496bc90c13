import type { Abortable } from "../base/abortable.ts";
import type { Clock, Span } from "../base/environment.ts";
import { assert, type ProglogError, withOutcome } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import { EntryPacing } from "./entry-pacing.ts";
import type { EntryTiming } from "./entry-timing.ts";
import { entryRefused } from "./errors.ts";
import type { BudgetWaiter, PartitionFlow } from "./flow-control.ts";
import type { ProposeOptions, StateMachine } from "./state-machine.ts";

/** Bytes of commands that share an entry, as their callers count them. A single command may have more. */
const SHARED_BYTES_MAX = MIB;

/** The replica that makes entries of the proposals. */
export interface ProposalOwner<O, C> {
  /** The partition has no other member. */
  readonly isSole: boolean;
  /** The journal lacks entries that are applied already. */
  readonly isAheadOfJournal: boolean;
  whenJournalled(): Promise<unknown>;
  proposeEntry(batch: Batch<O, C>, makesRoom: boolean): void;
  /** The reason why nothing can be proposed now; undefined when there is none. */
  refusal(makesRoom: boolean, headroomBytes?: number): ProglogError | undefined;
  /** The error for a command that has waited since that tick while no majority answered; undefined: one has. */
  silence(sinceTick: number): ProglogError | undefined;
}

/** A command and the promise of its outcome. It is settled once; later results are ignored. */
class Proposal<O, C> implements BudgetWaiter {
  readonly command: C;
  readonly bytes: number;
  readonly makesRoom: boolean;
  readonly headroomBytes: number | undefined;
  readonly caller: Abortable | undefined;
  readonly span: Span | undefined;
  /** The node's tick when it was made. */
  readonly tick: number;
  readonly outcome: Promise<O>;
  readonly #queue: ProposalQueue<O, C>;
  #resolve!: (outcome: O) => void;
  #reject!: (error: unknown) => void;
  #unwatch: (() => void) | undefined;
  isSettled = false;
  /** True when its entry has been made: before that, its outcome is never unknown. */
  isProposed = false;

  constructor(
    command: C,
    { bytes, makesRoom, headroomBytes, caller, span }: ProposeOptions,
    tick: number,
    queue: ProposalQueue<O, C>,
  ) {
    this.command = command;
    this.bytes = bytes;
    this.makesRoom = makesRoom === true;
    this.headroomBytes = headroomBytes;
    this.caller = caller;
    this.span = span;
    this.tick = tick;
    this.#queue = queue;
    this.outcome = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.#unwatch = caller?.whenAborted(() => queue.abandoned(this));
  }

  /** Called by the flow control when there is memory. */
  start(): void {
    this.#queue.admitted(this);
  }

  resolve(outcome: O): void {
    if (this.isSettled) return;
    this.isSettled = true;
    this.#unwatch?.();
    this.#resolve(outcome);
  }

  reject(error: unknown): void {
    if (this.isSettled) return;
    this.isSettled = true;
    this.#unwatch?.();
    this.#reject(error);
  }
}

/** Proposals that share an entry, in order. */
export type Batch<O, C> = readonly Proposal<O, C>[];

interface ProposedEntry<O, C> {
  readonly batch: Batch<O, C>;
  readonly madeMs: number;
}

/**
 * The proposals of one replica, from the call to the answer:
 *
 *     waiting    for room in the flow control, which all partitions of the node share
 *     shared     for the next entry
 *     proposed   in an entry, until something is applied at its index
 *
 * Bytes leave the flow control when they are written, not when they are applied: so what waits in memory for slow or
 * full files is bounded too, for all partitions together.
 */
export class ProposalQueue<O, C> {
  readonly #budget: PartitionFlow;
  readonly #machine: Pick<StateMachine<O, C>, "written" | "buffered" | "canShare">;
  readonly #timing: EntryTiming;
  readonly #owner: ProposalOwner<O, C>;
  readonly #pacing: EntryPacing;
  readonly #waiting = new Set<Proposal<O, C>>();
  /** The commands of the next entry. */
  #shared: Proposal<O, C>[] = [];
  #sharedBytes = 0;
  /** {@link proposeShared} is scheduled. Otherwise the pacing delays it. */
  #isAwaited = false;
  /** The entries in flight, oldest first. A `Map` would keep finished calls in memory: see `IndexedSet`. */
  #proposed: ProposedEntry<O, C>[] = [];
  /** Bytes that are taken from the flow control. */
  #bytes = 0;
  /**
   * Of these, the bytes of applied commands that are not written yet, and for which {@link #leaveWhenWritten} does
   * not wait yet.
   */
  #unwrittenBytes = 0;
  #isWriteWatched = false;
  #isStopped = false;
  #drained: (() => void)[] = [];

  constructor(
    budget: PartitionFlow,
    machine: Pick<StateMachine<O, C>, "written" | "buffered" | "canShare">,
    timing: EntryTiming,
    clock: Clock,
    owner: ProposalOwner<O, C>,
  ) {
    this.#budget = budget;
    this.#machine = machine;
    this.#timing = timing;
    this.#owner = owner;
    this.#pacing = new EntryPacing(clock, () => this.#proposeSoon());
  }

  /** Commands wait to share an entry. */
  get hasShared(): boolean {
    return this.#shared.length > 0;
  }

  /** Number of entries in flight. */
  get proposedCount(): number {
    return this.#proposed.length;
  }

  /** Commands that are not applied yet, in no order, also those whose callers have given up. */
  *commands(): Generator<C> {
    for (const { command } of this.#waiting) yield command;
    for (const { command } of this.#shared) yield command;
    for (const { batch } of this.#proposed) for (const { command } of batch) yield command;
  }

  /** True when every proposal is settled, including those whose entries are still in flight. */
  get #isIdle(): boolean {
    const isAnswered = (batch: Batch<O, C>) => batch.every(({ isSettled }) => isSettled);
    return (
      this.#waiting.size === 0 &&
      isAnswered(this.#shared) &&
      this.#proposed.every(({ batch }) => isAnswered(batch))
    );
  }

  /** Proposes a command as soon as there is memory for it. One that makes room does not wait for that. */
  add(command: C, options: ProposeOptions, tick: number): Promise<O> {
    const proposal = new Proposal<O, C>(command, options, tick, this);
    const { bytes, makesRoom, outcome } = proposal;
    if (makesRoom) {
      this.#budget.enter(bytes);
    } else {
      try {
        if (!this.#budget.request(proposal)) {
          this.#waiting.add(proposal);
          return outcome;
        }
      } catch (error) {
        proposal.reject(error);
        return outcome;
      }
    }
    this.#bytes += bytes;
    this.#take(proposal);
    return outcome;
  }

  /** There is memory for it, after it had to wait. */
  admitted(proposal: Proposal<O, C>): void {
    this.#waiting.delete(proposal);
    this.#bytes += proposal.bytes;
    const refusal = this.#owner.refusal(proposal.makesRoom, proposal.headroomBytes);
    if (refusal === undefined) this.#take(proposal);
    else this.reject([proposal], refusal);
  }

  /** Its caller has given up. If no majority has answered for long, that is the reason, and not the deadline. */
  abandoned(proposal: Proposal<O, C>): void {
    const reason = proposal.caller?.reason;
    if (reason === undefined) return;
    const isLate = reason.reason === "DEADLINE_EXCEEDED";
    const silence = isLate ? this.#owner.silence(proposal.tick) : undefined;
    this.#abandon(proposal, silence ?? reason);
  }

  /** A command that waits to share an entry is left out when that is made. */
  #abandon(proposal: Proposal<O, C>, reason: ProglogError): void {
    if (this.#waiting.delete(proposal)) this.#budget.withdraw(proposal);
    proposal.reject(withOutcome(reason, proposal.isProposed ? "unknown" : "none"));
    this.#tellDrained();
  }

  /** Makes an entry of a proposal that has its memory, or adds it to the next shared one. */
  #take(proposal: Proposal<O, C>): void {
    if (this.#machine.canShare(proposal.command)) {
      const bytes = this.#sharedBytes + proposal.bytes;
      if (bytes > SHARED_BYTES_MAX) this.proposeShared();
      this.#shared.push(proposal);
      this.#sharedBytes += proposal.bytes;
      if (!this.#isAwaited) this.#proposeSoon();
    } else {
      // Commands are applied in the order of the calls.
      this.proposeShared();
      this.#owner.proposeEntry([proposal], proposal.makesRoom);
    }
  }

  /**
   * Makes an entry of the shared commands when {@link EntryTiming} says so. In a partition with other members,
   * {@link EntryPacing} may delay it, so that more commands share it.
   */
  #proposeSoon(): void {
    if (this.#isAwaited || this.#shared.length === 0 || !this.#canProposeShared) return;
    this.#isAwaited = true;
    this.#timing.schedule(() => {
      this.#isAwaited = false;
      if (this.hasShared && this.#canProposeShared) this.proposeShared();
    }, this.#owner.isSole);
  }

  get #canProposeShared(): boolean {
    if (this.#owner.isSole) return true;
    return this.#pacing.allows(this.#proposed.length, this.#shared.length, this.#sharedBytes);
  }

  /** Makes the next entry now, without the commands whose callers have given up. */
  proposeShared(): void {
    const shared = this.#shared;
    if (shared.length === 0) return;
    this.#shared = [];
    this.#sharedBytes = 0;
    const batch: Proposal<O, C>[] = [];
    let abandonedBytes = 0;
    for (const proposal of shared) {
      if (proposal.isSettled) abandonedBytes += proposal.bytes;
      else batch.push(proposal);
    }
    if (batch.length < shared.length) this.#leave(abandonedBytes);
    if (batch.length === 0) this.#tellDrained();
    else this.#owner.proposeEntry(batch, false);
  }

  /** Its entry is made. Call this before the core gets the entry, which may be applied at once. */
  propose(batch: Batch<O, C>): void {
    this.#proposed.push({ batch, madeMs: this.#pacing.made() });
    for (const proposal of batch) proposal.isProposed = true;
  }

  /** Its entry is applied. Without outcomes, all replicas have skipped it as unreadable. */
  settle(batch: Batch<O, C>, outcomes: readonly O[]): void {
    const { length } = batch;
    if (outcomes.length === 0) {
      this.reject(batch, entryRefused());
      return;
    }
    assert(outcomes.length === length, "%s outcomes for %s commands", outcomes.length, length);
    const entry = this.#takeProposed(batch);
    if (entry === undefined) return;
    if (!this.#owner.isSole) {
      let concurrency = length + this.#shared.length;
      for (const other of this.#proposed) concurrency += other.batch.length;
      this.#pacing.applied(entry.madeMs, concurrency);
    }
    this.#unwrittenBytes += bytesOf(batch);
    this.#leaveWhenWritten();
    for (let at = 0; at < length; at += 1) batch[at]?.resolve(outcomes[at] as O);
    this.#tellDrained();
    this.#proposeSoon();
  }

  /** Its entry was never made, or will not be applied, or this replica will not learn its outcome. */
  reject(batch: Batch<O, C>, error: ProglogError): void {
    if (batch[0]?.isProposed === true && this.#takeProposed(batch) === undefined) return;
    this.#leave(bytesOf(batch));
    for (const proposal of batch) proposal.reject(error);
    this.#tellDrained();
    this.#proposeSoon();
  }

  /** The outcome of the entries in flight will not be known soon. Their bytes stay counted. */
  rejectProposed(error: ProglogError): void {
    const unknown = withOutcome(error, "unknown");
    for (const { batch } of this.#proposed) for (const proposal of batch) proposal.reject(unknown);
    this.#tellDrained();
  }

  /** Rejects the proposals that wait for memory. */
  rejectWaiting(errorOf: () => ProglogError): void {
    for (const proposal of this.#waiting) this.#abandon(proposal, errorOf());
  }

  /** The entries in flight are late. Without leadership or disk space they may never finish, so nothing must wait for them. */
  delayed(): void {
    const refusal = this.#owner.refusal(false);
    if (refusal === undefined) return;
    this.#budget.stall();
    this.rejectWaiting(() => refusal);
  }

  /** Rejects all proposals that were made at that tick or earlier, since no entry makes progress. */
  rejectSince(tick: number, error: ProglogError): void {
    const proposed = this.#proposed.flatMap(({ batch }) => batch);
    for (const proposal of [...this.#waiting, ...this.#shared, ...proposed]) {
      if (proposal.tick <= tick && !proposal.isSettled) this.#abandon(proposal, error);
    }
  }

  /** Resolves when every proposal is settled. */
  drain(): Promise<void> {
    if (this.#isIdle) return Promise.resolve();
    return new Promise((resolve) => this.#drained.push(resolve));
  }

  /** Rejects all proposals with `reason`, or with `inEntry` and `outcome: unknown` when they are in an entry. */
  stop(reason: ProglogError, inEntry = reason): void {
    const waiting = [...this.#waiting, ...this.#shared];
    for (const proposal of this.#waiting) this.#budget.withdraw(proposal);
    this.#waiting.clear();
    this.#shared = [];
    this.#isStopped = true;
    this.#pacing.stop();
    this.#budget.leave(this.#bytes);
    for (const proposal of waiting) proposal.reject(reason);
    this.rejectProposed(inEntry);
    this.#proposed = [];
    this.#tellDrained();
  }

  /** Nearly always it is the oldest one. */
  #takeProposed(batch: Batch<O, C>): ProposedEntry<O, C> | undefined {
    if (this.#proposed[0]?.batch === batch) return this.#proposed.shift();
    const at = this.#proposed.findIndex((entry) => entry.batch === batch);
    return at < 0 ? undefined : this.#proposed.splice(at, 1)[0];
  }

  #leave(bytes: number): void {
    if (this.#isStopped) return;
    this.#bytes -= bytes;
    this.#budget.leave(bytes);
  }

  #leaveWhenWritten(): void {
    if (this.#isWriteWatched || this.#unwrittenBytes === 0) return;
    const bytes = this.#unwrittenBytes;
    this.#unwrittenBytes = 0;
    this.#isWriteWatched = true;
    let written: Promise<unknown> = this.#machine.buffered?.() ?? this.#machine.written();
    // An entry that adds no records leaves nothing for the files, but stays in memory until the journal has it.
    if (this.#owner.isAheadOfJournal)
      written = Promise.all([written, this.#owner.whenJournalled()]);
    written.then(
      () => {
        this.#isWriteWatched = false;
        if (this.#isStopped) return;
        this.#bytes -= bytes;
        this.#budget.finish(bytes);
        this.#leaveWhenWritten();
      },
      () => {}, // The machine has told its owner, who stops this.
    );
  }

  #tellDrained(): void {
    if (this.#drained.length === 0 || !this.#isIdle) return;
    for (const resolve of this.#drained.splice(0)) resolve();
  }
}

function bytesOf(batch: readonly { readonly bytes: number }[]): number {
  let sum = 0;
  for (const { bytes } of batch) sum += bytes;
  return sum;
}

/** An entry with proposals that was replaced in this log. Until its outcome is known, another leader may bring it back. */
export interface ReplacedEntry<B> {
  readonly index: number;
  readonly term: number;
  readonly batch: B;
}

/**
 * What becomes of a replaced entry when the one of `index` and `term` is applied. Terms never fall along a log: an entry
 * of an earlier term after that index can never be committed.
 */
export function fateOf(
  replaced: Pick<ReplacedEntry<unknown>, "index" | "term">,
  { index, term }: { readonly index: number; readonly term: number },
): "applied" | "lost" | "open" {
  if (replaced.index > index) return replaced.term < term ? "lost" : "open";
  return replaced.index === index && replaced.term === term ? "applied" : "lost";
}
