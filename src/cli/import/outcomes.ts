/* A record does not show whether its transaction was committed. Only the state in the checkpoint does. */
import type { FileSystem } from "../../platform/file-system.ts";
import { TRANSACTIONS_NAME } from "../../storage/layout.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/names.ts";
import type { TopicState } from "../../topics/topic-state.ts";
import { CommandError } from "../errors.ts";

/**
 * The offset below which each record in a topic's directory is known to be committed or aborted.
 * @param state that of its checkpoint, if it can be read
 */
export async function decidedEndOf(fs: FileSystem, state: TopicState | undefined): Promise<number> {
  if (state?.transactionalIds.isUnused === false)
    throw new CommandError(`Cannot import ${TRANSACTIONS_TOPIC_NAME}: it has no records`);
  const isUsed = state?.usesTransactions || (await fs.exists(TRANSACTIONS_NAME));
  return isUsed ? (state?.stableOffset ?? 0) : Number.POSITIVE_INFINITY;
}

export function describeUndecided(offset: number, isIncluded: boolean): string {
  const why = "no checkpoint shows whether their transactions were committed";
  return isIncluded
    ? `Warning: the records from offset ${offset} onward may include aborted ones, because ${why}`
    : `Cannot import the records from offset ${offset} onward: ${why}. To import them, including any aborted ones, run the command again with --offset ${offset} --include-undecided`;
}
