/*
 * A running Kafka group needs a committed offset in each parent of a split. Otherwise its `auto.offset.reset`, which the server
 * does not know, applies in the children, and `latest` skips the moved records (ADR 109).
 */
import type { Abortable } from "../base/abortable.ts";
import { forEachOf } from "../base/for-each.ts";
import { visibleLine } from "../base/visible-text.ts";
import type { CatalogueEntry } from "../metadata/catalogue-topics.ts";
import type { LocalNode } from "./local-node.ts";
import type { LocalReplica } from "./replicas/reconciler.ts";
import type { ClusterTransactions } from "./transactions/cluster-transactions.ts";
import type { RequestOf } from "./transactions/messages.ts";

const CALLS_AT_ONCE = 32;

type Asked = RequestOf<"findUncommittedGroup">;

/** @returns why the partitions cannot be split */
export async function findKafkaObstacle(
  calls: Pick<ClusterTransactions, "call">,
  parents: readonly CatalogueEntry[],
  asked: Asked,
): Promise<string | undefined> {
  if (asked.groups.length === 0) return undefined;
  const found = await forEachOf(parents, CALLS_AT_ONCE, async ({ id, name }) => {
    const group = await calls.call(id, "findUncommittedGroup", asked);
    if (group === undefined) return undefined;
    return (
      `the Kafka group "${visibleLine(group)}" has members but no committed offset in "${name}", so it could skip the records that move. ` +
      'Let it commit there, or stop it and wait until "proglog group get --kafka" shows no members'
    );
  });
  return found.find((why) => why !== undefined);
}

/**
 * Returns one of the groups that has no offset in this partition. Without records, every reset policy selects the next offset,
 * so that is committed instead.
 */
export async function findUncommittedGroup(
  { stateMemory }: LocalNode,
  replica: LocalReplica,
  { groups, validateOnly }: Asked,
  caller: Abortable,
): Promise<string | undefined> {
  const { handle, machine, raft } = replica;
  await handle.confirm({ caller });
  for (const group of groups) {
    const { kafkaOffsets, nextOffset: offset, startOffset } = machine.state;
    if (kafkaOffsets.get(group) !== undefined) continue;
    if (startOffset < offset) return group;
    if (validateOnly) continue;
    if (stateMemory.admitOffset(replica, group, "") !== undefined) return group;
    const change = { ...kafkaOffsets.lowestStamp, group, committed: { offset, metadata: "" } };
    await raft.propose({ kind: "kafka-offset", ...change }, { bytes: group.length, caller });
    if (machine.state.kafkaOffsets.get(group) === undefined) return group;
  }
  return undefined;
}
