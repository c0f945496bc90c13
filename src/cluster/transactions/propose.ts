import type { Abortable } from "../../base/abortable.ts";
import { assert } from "../../base/errors.ts";
import { refusalError } from "../../topics/definitions/errors.ts";
import type { ProposedCommand } from "../../topics/state/commands.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import type { TransactionOutcome } from "../../topics/state/transaction-rules.ts";
import type { TransactionCommand } from "../../topics/transactions/commands.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

const PROPOSAL_BYTES = 1_024;

/** An open transaction stops retention, so the commands that end one never wait behind appends that lack disk space. */
const ENDING: ReadonlySet<TransactionCommand["kind"]> = new Set([
  "end",
  "passed-on",
  "complete",
  "barrier",
  "keep-id",
  "decide",
  "force-abort",
]);

/** Replicates a command in a partition that this server leads. @throws its refusal, and the errors of `Replica.propose` */
export async function propose<K extends TransactionOutcome["kind"]>(
  { entry, machine, raft }: LocalReplica,
  command: TransactionCommand,
  wanted: K,
  caller?: Abortable,
): Promise<Extract<TransactionOutcome, { readonly kind: K }>> {
  // All kinds wait, so that they keep their order.
  while (machine.cutHooks.hold !== undefined) await machine.cutHooks.hold;
  const isFull = raft.refusal(false)?.reason === "DISK_FULL";
  const makesRoom = isFull
    ? raft.hasSpareReserve && endsOpen(machine.state, command)
    : ENDING.has(command.kind);
  const outcome = await raft.propose(
    { kind: "transaction", command, isAlone: isFull && makesRoom },
    { bytes: PROPOSAL_BYTES, caller, makesRoom },
  );
  if (outcome.kind === "refused") throw refusalError(outcome, entry.name);
  assert(outcome.kind === wanted, "A transaction command has the outcome %s", outcome.kind);
  return outcome as Extract<TransactionOutcome, { readonly kind: K }>;
}

/** Clients keep retrying on a full disk, so a command may use the journal's reserve only to end an open transaction. */
function endsOpen(state: PartitionState, command: TransactionCommand): boolean {
  switch (command.kind) {
    case "end":
      return state.transactions.isOpen(command.key);
    case "passed-on":
      return state.splitTransactions.of(command.key) !== undefined;
    case "decide":
    case "force-abort":
      return state.transactionalIds.open.has(command.number);
    default:
      return command.kind === "barrier";
  }
}

/** Resolves when every commit of an attempt that is no longer running has been applied, or never will be. */
export async function barrier(coordinator: LocalReplica, caller?: Abortable): Promise<void> {
  const { raft } = coordinator;
  const { term } = raft;
  const isCommit = (one: ProposedCommand) =>
    one.kind === "transaction" && one.command.kind === "commit";
  const isFull = raft.refusal(false)?.reason === "DISK_FULL";
  // This writes nothing. A ready leader has applied the entries of all earlier terms.
  if (isFull && raft.isLeaderReady && ![...raft.unapplied].some(isCommit)) {
    await raft.readIndex(caller);
    if (raft.term === term) return;
  }
  await propose(coordinator, { kind: "barrier" }, "done", caller);
}
