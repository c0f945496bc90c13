/*
 * An open transaction holds up the readers of its partitions until its coordinator answers, so the coordinator should have
 * as many voters as any of them. Every attempt must also find the same coordinator, even if replication factors change
 * in between. A request therefore always goes to its first topic, the *home*. The home may record another partition as
 * the transaction's *delegate*, and then passes every attempt on to it (ADR 82). The home of a transaction that settles
 * deliveries is their partition. It then takes part like any other, and holds the records for the delegate (ADR 75).
 */
import type { Abortable } from "../../base/abortable.ts";
import { hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { delegationIdOf } from "../../topics/transactions/decisions.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { Committed, NativeTransaction, TransactionPart } from "./cluster-transactions.ts";
import type { RequestOf } from "./messages.ts";
import type { PartitionCalls } from "./partition-calls.ts";
import { propose } from "./propose.ts";
import type { RetryClock } from "./retry-clock.ts";

export class Delegation {
  readonly #node: LocalNode;
  readonly #calls: PartitionCalls;
  readonly #retryClock: RetryClock;

  constructor(node: LocalNode, calls: PartitionCalls, retryClock: RetryClock) {
    this.#node = node;
    this.#calls = calls;
    this.#retryClock = retryClock;
  }

  /** The partition ID of the delegate that an earlier attempt has recorded. */
  find(home: LocalReplica, { id, isDelegated }: NativeTransaction): number | undefined {
    return isDelegated ? undefined : home.machine.state.decisions.numberOf(delegationIdOf(id));
  }

  /** Chooses and records a delegate, and returns its partition ID. Returns undefined if the home coordinates. */
  async appoint(
    home: LocalReplica,
    transaction: NativeTransaction,
    parts: readonly TransactionPart[],
    caller: Abortable,
  ): Promise<number | undefined> {
    if (transaction.isDelegated) return undefined;
    let delegateId = home.entry.id;
    for (const { partitionId, records } of parts) {
      if (records.length > 0 && this.#voterCount(partitionId) > this.#voterCount(delegateId))
        delegateId = partitionId;
    }
    if (delegateId === home.entry.id) return undefined;
    await this.#calls.awaitLeader(delegateId);
    await this.#record(home, transaction, delegateId, caller);
    return delegateId;
  }

  /** Passes on a later attempt. If it cannot run, the delegate must still say whether an earlier one was committed. */
  async repeat(
    home: LocalReplica,
    transaction: NativeTransaction,
    delegateId: number,
    caller: Abortable,
  ): Promise<Committed> {
    const input = inputOf(home, transaction);
    let parts: readonly TransactionPart[];
    try {
      parts = await transaction.plan();
      // The home must remember the delegate for as long after this attempt as it would remember a commit.
      await this.#record(home, transaction, delegateId, caller);
    } catch (refusal) {
      if (!(refusal instanceof ProglogError)) throw refusal;
      return await this.send(delegateId, transaction, undefined, input).catch((error: unknown) => {
        throw isUncommitted(error) ? withOutcome(refusal, "none") : error;
      });
    }
    return await this.send(delegateId, transaction, parts, input);
  }

  /** An error has the outcome `none` only if the delegate has said that no attempt was committed. */
  async send(
    delegateId: number,
    { firstAttemptMs, id, refusesPartialDuplicates = false, writer }: SentTransaction,
    parts: readonly TransactionPart[] | undefined,
    input?: NativeTransaction["input"],
  ): Promise<Committed> {
    const { catalogue, clock } = this.#node;
    try {
      await this.#calls.awaitLeader(delegateId);
      const nowMs = clock.monotonicMs();
      const retryAgeMs =
        firstAttemptMs === undefined ? undefined : Math.ceil(nowMs - firstAttemptMs);
      const hasOptions = parts?.some(({ options }) => options !== undefined);
      const request = { id, input, parts, refusesPartialDuplicates, retryAgeMs, writer };
      let kind: "commit" | "commitExtended" | "commitReporting" | "commitRouted" = "commit";
      if (parts?.some(({ partitionCount }) => partitionCount !== undefined)) kind = "commitRouted";
      else if (hasOptions) kind = "commitReporting";
      else if (input !== undefined) kind = "commitExtended";
      const ranges = await this.#calls.call(delegateId, kind, request, nowMs);
      return (
        ranges &&
        new Map(ranges.map(({ partitionId, ...one }) => [partitionId, { duplicates: [], ...one }]))
      );
    } catch (error) {
      if (!(error instanceof ProglogError) || isUncommitted(error)) throw error;
      // The call wraps those refusals of the delegate that are about an unavailable partition.
      const isWrapped =
        error.reason === "TRANSACTION_PENDING" && !hasReason(error.cause, "NOT_LEADER");
      if (isWrapped && isUncommitted(error.cause)) throw error.cause;
      if (!catalogue.state.wasDeleted(delegateId)) throw withOutcome(error, "unknown");
      const message = "Cannot retry the transaction: the topic that had its outcome was deleted";
      throw new ProglogError("COMMIT_UNKNOWN", message, { metadata: { outcome: "unknown" } });
    }
  }

  async #record(
    home: LocalReplica,
    transaction: NativeTransaction,
    delegateId: number,
    caller: Abortable,
  ): Promise<void> {
    this.#retryClock.observe();
    const replacesOldestId = !this.#node.stateMemory.admitCommitId(home);
    const record = { id: delegationIdOf(transaction.id), number: delegateId, replacesOldestId };
    const { term } = home.raft;
    await propose(
      home,
      { kind: "commit", ...record, term, partitionIds: [], settlement: undefined },
      "done",
      caller,
    );
    if (transaction.firstAttemptMs !== undefined && transaction.settlement === undefined)
      await propose(home, { kind: "keep-id", ...record }, "done", caller);
  }

  #voterCount(partitionId: number): number {
    const replicas = this.#node.catalogue.state.byId(partitionId)?.replicas ?? [];
    return replicas.filter(({ role }) => role === "voter").length;
  }
}

type SentTransaction = Omit<NativeTransaction, "plan" | "settlement">;

/** The deliveries that the home holds for a delegate. */
export function inputOf(home: LocalReplica, { settlement }: NativeTransaction) {
  return settlement && { partitionId: home.entry.id, settlement };
}

export type DelegatedRequest = RequestOf<"commit"> &
  Pick<NativeTransaction, "input" | "refusesPartialDuplicates">;

/** The transaction that a delegate runs for a request of the home. */
export function delegatedTransaction(
  { id, input, parts, refusesPartialDuplicates, retryAgeMs, writer }: DelegatedRequest,
  nowMs: number,
): NativeTransaction {
  return {
    id,
    writer,
    firstAttemptMs: retryAgeMs === undefined ? undefined : nowMs - retryAgeMs,
    settlement: undefined,
    isDelegated: true,
    refusesPartialDuplicates,
    input,
    async plan() {
      if (parts !== undefined) return parts;
      throw new ProglogError("TRANSACTION_PENDING", "The transaction has not been committed");
    },
  };
}

function isUncommitted(error: unknown): boolean {
  return error instanceof ProglogError && error.metadata["outcome"] === "none";
}
