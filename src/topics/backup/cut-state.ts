import { codecOf, encodeWith } from "../../base/codec.ts";
import { firstNotBefore } from "../../base/search.ts";
import {
  decodePartitionData,
  encodePartitionData,
  removableEndOf,
} from "../state/partition-data.ts";
import { applyTransactionCommand } from "../state/transaction-rules.ts";
import type { TransactionKey } from "../transactions/commands.ts";
import type { CutState } from "../transactions/cut.ts";
import { ExactRanges } from "../transactions/ranges.ts";

/**
 * Turns the state of a replica into that of a backup, in which each open transaction has ended. The backup ends with its
 * last committed record, so that the archive need not wait for a transaction that only has later ones.
 */
export function withTransactionsEnded(
  replicaState: Uint8Array,
  isCommitted: (key: TransactionKey) => boolean,
  clockUs: number,
): Pick<CutState, "nextOffset" | "omitted" | "state"> {
  const data = decodePartitionData(replicaState);
  const { transactions, nextOffset: logEndOffset } = data;
  const stableOffset = Math.max(data.startOffset, removableEndOf(data));
  for (const { key } of [...transactions.open()])
    applyTransactionCommand(data, { kind: "end", key, isCommitted: isCommitted(key) }, clockUs, 0);
  const isNeeded = (offset: number) => transactions.countCommitted(offset, logEndOffset) > 0;
  const nextOffset = firstNotBefore(stableOffset, logEndOffset, isNeeded);
  const omitted = new ExactRanges();
  for (const [first, end] of transactions.aborted.between(stableOffset, nextOffset))
    omitted.push(first, end);
  data.nextOffset = nextOffset;
  data.timeResets = data.timeResets.filter((offset) => offset <= nextOffset);
  data.conflictFloor = Math.min(data.conflictFloor, nextOffset);
  return {
    nextOffset,
    omitted: encodeWith(codecOf(ExactRanges), omitted),
    state: encodePartitionData(data, "backup"),
  };
}
