import { elementAt } from "../../base/errors.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import type { TransactionKey } from "../../topics/transactions/commands.ts";
import type { CutPartition } from "../../topics/transactions/cut.ts";
import type { MarkedReplica } from "./messages.ts";

type Replica = MarkedReplica & { readonly nodeId: string };

/** Decides which partitions and which open transactions a cut has, from the replicas that all servers have marked. */
export function combineMarks(all: readonly Replica[]) {
  const byId = Map.groupBy(all, ({ id }) => id);
  const leaders = new Map(Array.from(byId, ([id, replicas]) => [id, findLeader(replicas)]));
  const partitions: CutPartition[] = [];
  const committed: TransactionKey[] = [];
  for (const [id, replicas] of byId) {
    const leader = leaders.get(id);
    const { name, lastUseUs } =
      leader ?? replicas.find((one) => one.lastUseUs > 0) ?? elementAt(replicas, 0);
    const led = leader?.led;
    for (const number of led?.committed ?? []) committed.push({ coordinatorId: id, number });
    if (isServerTopic(name) || (led === undefined && lastUseUs === 0)) continue;
    const isResolved = led?.coordinatorIds.every((one) => leaders.get(one) !== undefined);
    partitions.push({
      id,
      name,
      lastUseUs,
      isQuiet: led?.isQuiet ?? false,
      isInput: replicas.some(({ isInput }) => isInput),
      logEndOffset: led?.logEndOffset ?? 0,
      nodeId: isResolved ? leader?.nodeId : undefined,
    });
  }
  return { partitions: partitions.sort((left, right) => left.id - right.id), committed };
}

/** No other replica had been elected when all servers held, if a majority of the voters had no later term afterwards. */
function findLeader(replicas: readonly Replica[]): Replica | undefined {
  return replicas.find(({ led, term }) => {
    const confirms = (voter: number) =>
      replicas.some((one) => one.replicaId === voter && one.term <= term);
    return led?.voterSets.every((voters) => 2 * voters.filter(confirms).length > voters.length);
  });
}
