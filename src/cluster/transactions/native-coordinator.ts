/*
 * A native transaction (`TransactionService.Commit`). The partition of its settlement coordinates it, so these
 * transactions have no common bottleneck, and the settlement is itself the decision. Without a settlement, its first topic
 * coordinates it. Either delegates it if an output has more voters (`delegation.ts`).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `service/transactions/commit.ts` | The request is authorized, routed to the coordinator's leader, and split by partition. |
 * | 2 | `participant.ts` | Each partition checks its conditions and appends its records, which stay invisible. |
 * | 3 | `participant.ts` | The keys that are only read are checked after all appends. Of two transactions that each write what the other reads, one therefore fails. |
 * | 4 | `topics/state/transaction-rules.ts` | One command of the coordinator settles the deliveries and records the decision. A delegate first has their partition hold them, and step 5 settles them. |
 * | 5 | `completer.ts` | The partitions apply the decision, and the caller gets the response. |
 *
 * The coordinator stores nothing before step 4. If its leader fails earlier, the partitions ask the next leader, which does
 * not know the transaction, and abort it (`sweeper.ts`).
 */

import type { Abortable } from "../../base/abortable.ts";
import { assert, ProglogError, withMetadata, withOutcome } from "../../base/errors.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { refusalError, refuse } from "../../topics/definitions/errors.ts";
import type { TransactionSettlement } from "../../topics/groups/commands.ts";
import { findLost } from "../../topics/groups/strict-settlement.ts";
import { refusalOfSettlement } from "../../topics/state/transaction-effects.ts";
import type { TransactionKey } from "../../topics/transactions/commands.ts";
import { textOf } from "../../topics/transactions/table.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type {
  Committed,
  CommittedPart,
  NativeTransaction,
  TransactionPart,
} from "./cluster-transactions.ts";
import type { Completer } from "./completer.ts";
import { Delegation, inputOf } from "./delegation.ts";
import { EarlyConflicts } from "./early-conflicts.ts";
import type { RequestOf } from "./messages.ts";
import type { PartitionCalls } from "./partition-calls.ts";
import { EMPTY_RANGE, hasRecords, withoutDuplicates } from "./parts.ts";
import { barrier, propose } from "./propose.ts";
import type { RetryClock } from "./retry-clock.ts";

export class NativeCoordinator {
  readonly delegation: Delegation;
  readonly #node: LocalNode;
  readonly #calls: PartitionCalls;
  readonly #completer: Completer;
  readonly #retryClock: RetryClock;
  readonly #conflicts: EarlyConflicts;
  /** The latest attempt of each coordinator and ID. A retry waits for it, because it would conflict with its records. */
  readonly #attempts = new Map<string, Promise<unknown>>();
  /** The transactions whose commit may still be proposed. */
  readonly #running = new Set<string>();

  constructor(
    node: LocalNode,
    calls: PartitionCalls,
    completer: Completer,
    retryClock: RetryClock,
  ) {
    this.#node = node;
    this.#calls = calls;
    this.#completer = completer;
    this.#retryClock = retryClock;
    this.delegation = new Delegation(node, calls, retryClock);
    this.#conflicts = new EarlyConflicts(node);
  }

  isRunning(key: TransactionKey): boolean {
    return this.#running.has(textOf(key));
  }

  /** An error with the outcome `none` means that no attempt so far has been committed. */
  async commit(
    coordinator: LocalReplica,
    transaction: NativeTransaction,
    caller: Abortable,
  ): Promise<Committed> {
    const id = `${coordinator.entry.id} ${transaction.id}`;
    const run = () => this.#commit(coordinator, transaction, caller);
    const attempt = this.#attempts.get(id)?.then(run, run) ?? run();
    this.#attempts.set(id, attempt);
    try {
      return await attempt;
    } finally {
      if (this.#attempts.get(id) === attempt) this.#attempts.delete(id);
    }
  }

  async #commit(
    coordinator: LocalReplica,
    transaction: NativeTransaction,
    caller: Abortable,
  ): Promise<Committed> {
    const { state } = coordinator.machine;
    const delegateId = this.delegation.find(coordinator, transaction);
    if (delegateId !== undefined)
      return await this.delegation.repeat(coordinator, transaction, delegateId, caller);
    let number = state.decisions.numberOf(transaction.id);
    let result: Committed | Delegated;
    if (number === undefined) {
      const key = { coordinatorId: coordinator.entry.id, number: this.#node.random.safeInteger() };
      const used: number[] = [];
      this.#running.add(textOf(key));
      try {
        result = await this.#decide(coordinator, transaction, { key, used }, caller).finally(() =>
          this.#running.delete(textOf(key)),
        );
        number = key.number;
      } catch (error) {
        if (!(error instanceof ProglogError)) throw error;
        number = await this.#afterFailure(coordinator, transaction, { key, used });
        // Another leader may have passed an attempt on.
        const isDelegated = this.delegation.find(coordinator, transaction) !== undefined;
        if (number === undefined) throw withOutcome(error, isDelegated ? "unknown" : "none");
      }
    } else {
      await this.#keepIdOfRetry(coordinator, transaction, caller).catch((error: unknown) => {
        // Withholding the outcome would not stop a delayed attempt.
        if (!(error instanceof ProglogError)) throw error;
      });
    }
    if (result !== undefined && "delegateId" in result)
      return await this.delegation.send(
        result.delegateId,
        transaction,
        result.parts,
        inputOf(coordinator, transaction),
      );
    await this.#completer.complete(coordinator, number);
    return result;
  }

  /** Steps 2 to 4, unless the transaction gets a delegate. */
  async #decide(
    coordinator: LocalReplica,
    transaction: NativeTransaction,
    { key, used }: Attempt,
    caller: Abortable,
  ): Promise<Committed | Delegated> {
    const { id, input, settlement, writer } = transaction;
    const { term } = coordinator.raft;
    if (caller.reason !== undefined) throw caller.reason;
    // Records that are still unsettled prove that no earlier attempt was committed.
    if (settlement !== undefined) checkHeld(coordinator, settlement);
    else if (input === undefined) this.#checkRemembered(coordinator, transaction);
    const parts = await transaction.plan();
    const delegateId = await this.delegation.appoint(coordinator, transaction, parts, caller);
    if (delegateId !== undefined) return { delegateId, parts };
    if (parts.some(({ records }) => records.length > 0))
      await this.#keepIdOfRetry(coordinator, transaction, caller);
    // Otherwise the available partitions would hold up their readers while the transaction waits for another.
    if (parts.length > 1)
      await Promise.all(parts.map(({ partitionId }) => this.#calls.awaitLeader(partitionId)));
    const committed = new Map<number, CommittedPart>();
    let repeatingId: number | undefined;
    const append = async (part: TransactionPart) => {
      assert(!used.includes(part.partitionId), "A transaction appends twice to one partition");
      used.push(part.partitionId);
      const { repeated, ...result } = await this.#append(part, { key, writer }).catch(
        (thrown: unknown) => Promise.reject(this.#withPartition(thrown, part)),
      );
      const isEmpty = repeated.length === part.records.length;
      committed.set(part.partitionId, isEmpty ? { ...result, ...EMPTY_RANGE } : result);
      if (repeated.length > 0) repeatingId ??= part.partitionId;
      return withoutDuplicates(part, repeated);
    };
    const appended = await allEnded(await this.#conflicts.start(parts, append));
    if (transaction.refusesPartialDuplicates && repeatingId !== undefined)
      this.#checkAllRepeat(committed, repeatingId);
    const unwritten = parts.filter(({ records }) => records.length === 0);
    const validate = ({ partitionId, readOnly }: TransactionPart) =>
      this.#calls.call(partitionId, "validate", { conditions: readOnly });
    // The only append has checked all conditions of its partition at once.
    const isChecked = ({ records, readOnly }: TransactionPart) =>
      readOnly.length === 0 || (used.length === 1 && records.length > 0);
    await allEnded([...appended, ...unwritten].filter((part) => !isChecked(part)).map(validate));
    // This is last, so that the member can still fail or release its records after any other refusal.
    if (input !== undefined) {
      if (!used.includes(input.partitionId)) used.push(input.partitionId);
      await this.#calls.call(input.partitionId, "hold", { key, writer, ...input });
    }

    this.#retryClock.observe();
    const replacesOldestId = !this.#node.stateMemory.admitCommitId(coordinator);
    const command = { kind: "commit", id, number: key.number, term, replacesOldestId } as const;
    const decide = () =>
      propose(coordinator, { ...command, partitionIds: used, settlement }, "done", caller);
    await (settlement ? coordinator.handle.groups.settleBy(settlement.group, decide) : decide());
    return committed;
  }

  /** The number of a refused record counts within its part, so the error must say which part that is. */
  #withPartition(thrown: unknown, { partitionId }: TransactionPart): unknown {
    if (!(thrown instanceof ProglogError && "recordNumber" in thrown.metadata)) return thrown;
    const topic = this.#node.catalogue.state.byId(partitionId)?.name;
    return topic === undefined ? thrown : withMetadata(thrown, { topic });
  }

  /** @param repeatingId a partition in which a record repeats an ID @throws DUPLICATE_RECORD */
  #checkAllRepeat(committed: ReadonlyMap<number, CommittedPart>, repeatingId: number): void {
    if (![...committed.values()].some(hasRecords)) return;
    const topic = this.#node.catalogue.state.byId(repeatingId)?.name ?? "";
    const offset = committed.get(repeatingId)?.duplicates[0]?.offset;
    throw new ProglogError(
      "DUPLICATE_RECORD",
      `Cannot commit the transaction: a record repeats an ID in topic "${topic}", but other records are new. Nothing was appended`,
      { metadata: { topic, ...parsePartitionName(topic), offset } },
    );
  }

  /** @returns also the indexes of the records that repeat an ID */
  async #append(
    { partitionId, conditions, options, partitionCount, records }: TransactionPart,
    sender: Pick<RequestOf<"append">, "key" | "writer">,
  ): Promise<CommittedPart & { readonly repeated: readonly number[] }> {
    const request = { ...sender, conditions, records };
    if (options === undefined)
      return {
        ...(await this.#calls.call(partitionId, "append", request)),
        duplicates: [],
        repeated: [],
      };
    // Without retries, two transactions with the same IDs in two partitions cannot wait for each other.
    const endMs = options.some(({ id }) => id) ? this.#node.clock.monotonicMs() : undefined;
    const withOptions = { ...request, options };
    const result = await (partitionCount === undefined
      ? this.#calls.call(partitionId, "appendReporting", withOptions, endMs)
      : this.#calls.call(partitionId, "appendRouted", { ...withOptions, partitionCount }, endMs));
    return { ...result, repeated: result.duplicates.map(({ index }) => index) };
  }

  /** A transaction with a settlement needs no ID, because it cannot commit twice. @throws TRANSACTION_LIMIT */
  async #keepIdOfRetry(
    coordinator: LocalReplica,
    { firstAttemptMs, id, input, settlement }: NativeTransaction,
    caller: Abortable,
  ): Promise<void> {
    if (firstAttemptMs === undefined || (settlement ?? input) !== undefined) return;
    const number = coordinator.machine.state.decisions.numberOf(id);
    const replacesOldestId = !this.#node.stateMemory.admitCommitId(coordinator);
    await propose(coordinator, { kind: "keep-id", id, number, replacesOldestId }, "done", caller);
  }

  /**
   * Aborts a failed attempt, unless it has been committed after all. It may also have failed because an earlier one was
   * committed, at another leader or after its caller had given up.
   * @returns the number of the attempt that was committed, if there is one
   */
  async #afterFailure(
    coordinator: LocalReplica,
    transaction: NativeTransaction,
    { key, used }: Attempt,
  ): Promise<number | undefined> {
    assert(!this.isRunning(key), "An attempt is aborted while it may still propose its commit");
    await barrier(coordinator).catch((error: unknown) => {
      throw error instanceof ProglogError ? withOutcome(error, "unknown") : error;
    });
    const { decisions } = coordinator.machine.state;
    const number = decisions.pending.has(key.number)
      ? key.number
      : decisions.numberOf(transaction.id);
    if (number === key.number) return number;
    if (used.length > 0) this.#completer.counts.aborted += 1;
    for (const partitionId of used)
      this.#calls
        .call(partitionId, "end", { key, isCommitted: false })
        .catch(this.#node.errors.tolerate(partitionId));
    if (number === undefined) this.#checkRemembered(coordinator, transaction);
    return number;
  }

  /** @throws COMMIT_UNKNOWN if the ID of a committed attempt may be forgotten, or deleted with a topic of the same name */
  #checkRemembered({ entry, machine }: LocalReplica, { firstAttemptMs }: NativeTransaction): void {
    if (firstAttemptMs === undefined) return;
    const { forgottenUs } = machine.state.decisions;
    const mayBeForgotten =
      forgottenUs > 0 && forgottenUs >= this.#retryClock.earliestUs(firstAttemptMs);
    if (!mayBeForgotten && !this.#retryClock.isSince(firstAttemptMs, entry.createTimeUs)) return;
    const message =
      "Cannot retry the transaction: the server no longer knows whether its first attempt was committed";
    throw new ProglogError("COMMIT_UNKNOWN", message, { metadata: { outcome: "unknown" } });
  }
}

interface Delegated {
  readonly delegateId: number;
  readonly parts: readonly TransactionPart[];
}

interface Attempt {
  readonly key: TransactionKey;
  /** The partitions that may have its records, or hold its deliveries. */
  readonly used: number[];
}

/** Spares the appends of a transaction whose settlement is certain to fail. @throws GROUP_NOT_FOUND, LEASE_LOST, TRANSACTION_PENDING */
function checkHeld({ entry, machine }: LocalReplica, settlement: TransactionSettlement): void {
  const { group } = settlement;
  const state = machine.state.groups.get(group)?.state;
  if (state === undefined) throw refusalError(refuse("GROUP_NOT_FOUND", { group }), entry.name);
  const lost = findLost(state, settlement);
  if (lost !== undefined) throw refusalError(refuse("LEASE_LOST", { group, ...lost }), entry.name);
  const refusal = refusalOfSettlement(machine.state.staged, settlement);
  if (refusal !== undefined) throw refusalError(refusal, entry.name);
}

/** As `Promise.all`, but it also waits after a failure, so that an abort follows the other appends. */
async function allEnded<T>(work: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(work);
  return await Promise.all(work);
}
