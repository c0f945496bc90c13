/* The conditions of a transaction in a topic that is partitioned by client, and that has grown. See `log/moved-keys.ts`. */
import { elementAt } from "../../base/errors.ts";
import { parsePartitionName, partitionName } from "../../base/partitions.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import type { UnchangedKeys } from "../../topics/records/appends.ts";
import type { RequestContext } from "../context.ts";
import { grownByClient, KeyHolders } from "../log/moved-keys.ts";
import type { TopicRequest } from "../operation.ts";

interface NamedPart {
  readonly name: string;
  readonly conditions: readonly UnchangedKeys[];
}

/** Returns the conditions that cover each key in the partitions where the transaction has none for it. @throws WRONG_PARTITION */
export async function conditionsOfOthers(
  view: ClusterView,
  parts: readonly NamedPart[],
  context: RequestContext,
): Promise<(TopicRequest & UnchangedKeys)[]> {
  const added: (TopicRequest & UnchangedKeys)[] = [];
  for (const [topic, own] of Map.groupBy(parts, ({ name }) => grownByClient(view, name))) {
    if (topic === undefined) continue;
    const uses = own.flatMap(({ conditions, name }) => {
      const partition = parsePartitionName(name)?.partition ?? 0;
      return conditions.flatMap(({ keys }) => keys.map((key) => ({ key, partition })));
    });
    const partial = [
      ...Map.groupBy(uses, ({ key }) => Buffer.from(key).toString("latin1")).values(),
    ]
      .map((all) => ({
        key: elementAt(all, 0).key,
        named: [...new Set(all.map(({ partition }) => partition))],
      }))
      .filter(({ named }) => named.length < topic.partitionCount);
    if (partial.length === 0) continue;
    const sought = partial.map(({ key }) => key);
    const holders = await KeyHolders.find(view, topic, sought, context);
    holders.check((at) => elementAt(partial, at).named);
    for (const [partition, since] of holders.ends) {
      const keys = partial.filter(({ named }) => !named.includes(partition)).map(({ key }) => key);
      if (keys.length > 0) added.push({ topic: partitionName(topic.name, partition), since, keys });
    }
  }
  return added;
}
