import assert from "node:assert/strict";
import type { ProglogError } from "../../../src/base/errors.ts";
import type { CommitStamp } from "../../../src/cluster/kafka/committed-offsets.ts";
import type { Node } from "../../../src/cluster/node.ts";

let sequence = 0;

function partitionsOf({ cluster }: Pick<Node, "cluster">, topic: string) {
  const { id: topicId, partitionCount } = cluster.kafka.topic(topic) ?? assert.fail(topic);
  return Array.from({ length: partitionCount }, (_, partition) => ({ topic, topicId, partition }));
}

/**
 * Commits offsets without a coordinator. `null` deletes one.
 * @param offsets by partition
 * @returns "ok" or the reason of the error, for each
 */
export async function commit(
  node: Pick<Node, "cluster">,
  group: string,
  topic: string,
  offsets: readonly (number | null)[],
  { metadata = "", ...stamp }: Partial<CommitStamp & { metadata: string }> = {},
): Promise<string[]> {
  sequence += 1;
  const changes = partitionsOf(node, topic).flatMap((partition, at) => {
    const offset = offsets[at];
    if (offset === undefined) return [];
    return { ...partition, committed: offset === null ? undefined : { offset, metadata } };
  });
  const results = await node.cluster.kafka.offsets.change(
    group,
    { term: 5, sequence, ...stamp },
    changes,
  );
  return results.map((one) => (one.status === "fulfilled" ? "ok" : reasonOf(one)));
}

/** For each partition, the offset, undefined, or the reason of the error. */
export async function committed(node: Node, group: string, topic: string) {
  const results = await node.cluster.kafka.offsets.read(group, partitionsOf(node, topic));
  return results.map((one) => (one.status === "fulfilled" ? one.value?.offset : reasonOf(one)));
}

function reasonOf({ reason }: PromiseRejectedResult): string {
  return (reason as ProglogError).reason;
}
