import type { Abortable } from "../../base/abortable.ts";
import { assert, ProglogError } from "../../base/errors.ts";
import { refusalError } from "../../topics/errors.ts";
import type { TransactionOutcome } from "../../topics/transactions/apply.ts";
import type { TransactionCommand } from "../../topics/transactions/commands.ts";
import type { OpenTopic } from "../replicas/reconciler.ts";

const PROPOSAL_BYTES = 1_024;

/** An open transaction stops retention, so the commands that end one must work on a full disk. */
const MAKING_ROOM: ReadonlySet<TransactionCommand["kind"]> = new Set([
  "end",
  "complete",
  "barrier",
  "decide",
  "force-abort",
]);

/** Replicates a command in a partition that this server leads. @throws its refusal, and the errors of `Replica.propose` */
export async function propose<K extends TransactionOutcome["kind"]>(
  { entry, partition: { raft } }: OpenTopic,
  command: TransactionCommand,
  wanted: K,
  caller?: Abortable,
): Promise<Extract<TransactionOutcome, { readonly kind: K }>> {
  const makesRoom = MAKING_ROOM.has(command.kind) && raft.refusal(false)?.reason === "DISK_FULL";
  const outcome = await raft.propose(
    { kind: "transaction", command, isAlone: makesRoom },
    { bytes: PROPOSAL_BYTES, caller, makesRoom },
  );
  if (outcome.kind === "refused") throw refusalError(outcome, entry.name);
  assert(outcome.kind === wanted, "A transaction command has the outcome %s", outcome.kind);
  return outcome as Extract<TransactionOutcome, { readonly kind: K }>;
}

/** Handles the failure of work that the next sweep repeats. */
export function leaveToSweep(error: unknown): void {
  if (!(error instanceof ProglogError)) throw error;
}
