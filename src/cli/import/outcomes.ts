/*
 * Finds how far `log import` knows the outcomes of transactions. A record does not show whether its transaction was
 * committed. Only the state in the checkpoint does.
 */
import { realpath } from "node:fs/promises";
import { basename } from "node:path";
import { CommandError } from "../../base/command-errors.ts";
import { hasJournalledTransaction } from "../../cluster/transactions/journalled.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { TRANSACTIONS_NAME } from "../../storage/layout.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import type { DataDirectory } from "../offline/data-directory.ts";

/**
 * The offset below which each record in a topic's directory is known to be committed or aborted.
 * @param state that of its checkpoint, if it can be read
 */
export async function decidedEndOf(
  fs: FileSystem,
  state: PartitionState | undefined,
): Promise<number> {
  if (state?.transactionalIds.isUnused === false)
    throw new CommandError(`Cannot import ${TRANSACTIONS_TOPIC_NAME}: it has no records`);
  const isUsed = state?.usesTransactions || (await fs.exists(TRANSACTIONS_NAME));
  return isUsed ? (state?.stableOffset ?? 0) : Number.POSITIVE_INFINITY;
}

/** Lowers that offset to the checkpoint's end if the journal shows that the topic's first transaction came later. */
export async function decidedEndByJournal(
  data: DataDirectory,
  topic: DataDirectory,
  { decidedEnd, end, syncedEnd }: { decidedEnd: number; end: number; syncedEnd: number },
): Promise<number> {
  if (Math.min(decidedEnd, end) <= syncedEnd) return decidedEnd;
  const partitionId = Number(basename(await realpath(topic.name)));
  // The command also recovers topics from servers whose journal is unreadable.
  const hasTransaction = await hasJournalledTransaction(data.fs, partitionId).catch(() => false);
  return hasTransaction ? syncedEnd : decidedEnd;
}

export function describeUndecided(offset: number, isIncluded: boolean): string {
  const why = "no checkpoint shows whether their transactions were committed";
  return isIncluded
    ? `Warning: the records from offset ${offset} onward may include aborted ones, because ${why}`
    : `Cannot import the records from offset ${offset} onward: ${why}. To import them, including any aborted ones, run the command again with --offset ${offset} --include-undecided`;
}
