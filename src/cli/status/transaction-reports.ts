/* The text that commands print about open transactions. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { TopicStatus } from "../../gen/proglog/v1/topic_service_pb.ts";
import type { OpenTransaction } from "../../gen/proglog/v1/transaction_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { type Cell, countRecords, table } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import { printRoughly } from "../time.ts";

const HIDDEN = "(hidden)";

export function transactionTable(transactions: readonly OpenTransaction[]): string {
  const rows = transactions.map((one) => [
    one.topic,
    one.transaction,
    one.age && printRoughly(durationMs(one.age)),
    one.firstOffset,
    one.heldBackRecords,
    one.owner ?? HIDDEN,
    one.native
      ? `(native, coordinated by ${one.coordinator ?? "another topic"})`
      : (one.transactionalId ?? HIDDEN),
  ]);
  return table(
    ["TOPIC", "TRANSACTION", "AGE", "FIRST OFFSET", "HELD BACK", "OWNER", "TRANSACTIONAL ID"],
    rows,
  );
}

/** A row about the open transactions of these partitions, if they have any. */
export function describeTransactions(statuses: readonly TopicStatus[]): (readonly Cell[])[] {
  const all = statuses.flatMap(({ openTransactions }) => openTransactions ?? []);
  if (all.length === 0) return [];
  const held = countRecords(all.reduce((sum, one) => sum + one.heldBackRecords, 0n));
  const ageMs = Math.max(...all.map(({ oldestAge }) => (oldestAge ? durationMs(oldestAge) : 0)));
  return [
    ["held back", `${held}, by transactions that have been open for up to ${printRoughly(ageMs)}`],
  ];
}

/** Adds the oldest open transaction of a topic to the text of another command, which succeeds without it too. */
export async function printOldestTransaction(
  { transactions }: Pick<ServerConnection, "transactions">,
  topic: string,
  context: CommandContext,
): Promise<void> {
  if (context.isJson) return;
  try {
    const { list } = await transactions.listTransactions({ topic, maxTransactions: 1 });
    if (list === undefined || list.transactions.length === 0) return;
    const known = list.unknownPartitionCount > 0 ? " in the reachable partitions" : "";
    context.print("", `\nOldest open transaction${known}:\n${transactionTable(list.transactions)}`);
  } catch (thrown) {
    if (context.interrupted.aborted) throw thrown;
    context.say(`The open transactions are unknown. ${failureOf(thrown).message}`);
  }
}
