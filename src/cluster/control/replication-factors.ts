import type { Abortable } from "../../base/abortable.ts";
import type { LocalNode } from "../local-node.ts";

/**
 * Tells the catalogue the replication factors of the topics that this node leads, where it has other ones. An update
 * changes the topic first and the catalogue afterwards, so a failure in between leaves them different.
 */
export async function announceReplicationFactors(
  { catalogue, errors, replicas }: LocalNode,
  caller: Abortable,
): Promise<void> {
  for (const { checkpointer } of replicas.list()) {
    const { machine, partitionId: topicId, raft } = checkpointer;
    const factor = () => machine.state.settings.replicationFactor ?? 0;
    const differs = () => catalogue.state.byId(topicId)?.replicationFactor !== factor();
    if (!raft.isLeaderReady || !differs()) continue;
    await errors.isolateAsync(topicId, async () => {
      // A deposed leader must not announce an old factor.
      await raft.readIndex(caller);
      if (differs())
        await catalogue.submit({ kind: "target", topicId, replicationFactor: factor() });
    });
  }
}
