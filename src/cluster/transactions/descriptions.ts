/* What one replica can tell operators about its open transactions. */
import { quoted } from "../../access/caller.ts";
import { visibleLine } from "../../base/visible-text.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { DescribedTransaction, TransactionSummary } from "./messages.ts";

/** From this age on, an open transaction is a problem of the cluster. `ProglogTransactionOpen` has the same threshold. */
const OLD_MS = 5 * 60_000;
const OLD_NAMED_MAX = 5;

export function summarize(replica: LocalReplica, nowUs: number): TransactionSummary {
  const { heldBackRecords, transactions } = replica.machine.state;
  return {
    count: transactions.openCount,
    oldestAgeMs: describeOldest(replica, nowUs, 1)[0]?.ageMs ?? 0,
    heldBackRecords,
  };
}

export function describeOldest(
  { machine }: LocalReplica,
  nowUs: number,
  limit: number,
): DescribedTransaction[] {
  const { nextOffset, startOffset, transactions } = machine.state;
  const described: DescribedTransaction[] = [];
  for (const { beginUs, key, owner, producer, records } of transactions.open()) {
    if (described.length === limit) break;
    const firstOffset = records.rangeCount === 0 ? undefined : records.nextFrom(0);
    described.push({
      key,
      owner,
      transactionalId: producer?.name,
      ageMs: Math.max(0, Math.floor((nowUs - beginUs) / 1_000)),
      firstOffset,
      heldBackRecords: nextOffset - Math.max(startOffset, firstOffset ?? nextOffset),
    });
  }
  return described;
}

/** The oldest transaction of each partition that this server leads, if it is older than `ageMsMin`. The oldest comes first. */
export function findOld({ clock, replicas }: LocalNode, ageMsMin: number) {
  const nowUs = clock.wallUs();
  return replicas
    .list()
    .filter(({ raft }) => raft.isLeaderReady)
    .flatMap((topic) =>
      describeOldest(topic, nowUs, 1).map((one) => ({ ...one, topic: topic.entry.name })),
    )
    .filter(({ ageMs }) => ageMs > ageMsMin)
    .sort((left, right) => right.ageMs - left.ageMs);
}

/** Sentences about the transactions that have been open for too long in the partitions that this server leads. */
export function reportOldTransactions(node: LocalNode): readonly string[] {
  const old = findOld(node, OLD_MS);
  const named = old
    .slice(0, OLD_NAMED_MAX)
    .map(({ ageMs, firstOffset, owner, topic, transactionalId }) => {
      const kind =
        transactionalId === undefined ? "native" : `transactional ID ${quoted(transactionalId)}`;
      const input =
        transactionalId === undefined
          ? "the records that it settles"
          : "the offset of a Kafka group";
      const effect =
        firstOffset === undefined ? input : `the records from offset ${firstOffset} on`;
      return visibleLine(
        `A transaction of ${quoted(owner)} (${kind}) has been open in topic ${topic} for ${Math.floor(ageMs / 60_000)} minutes, and holds back ${effect}`,
      );
    });
  if (named.length === old.length) return named;
  return [
    ...named,
    `One server leads ${old.length} partitions with old transactions: list them with proglog transaction list`,
  ];
}
