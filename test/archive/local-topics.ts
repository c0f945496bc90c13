import { archivedClusters, archivedTopics } from "../../src/archive/format/archived-topics.ts";
import type { PartitionSource } from "../../src/archive/format/partition-source.ts";
import {
  type RestoredPartition,
  type RestoreTarget,
  restoreTopic,
} from "../../src/archive/restore.ts";
import type { PartitionedTarget } from "../../src/archive/restore-partitions.ts";
import { partitionName } from "../../src/base/partitions.ts";
import type { Node } from "../../src/cluster/node.ts";
import { readToEnd } from "../support/topic-reads.ts";
import type { MemoryStore } from "./memory-store.ts";

/** A topic of a node in this process. */
export function sourceOf({ topics }: Node, name: string): PartitionSource {
  return {
    capture: () => topics.backups.capture(name, 0, {}),
    read: (first, end) => topics.backups.read(topics.topic(name), first, end),
  };
}

/** A node in this process, as the place of a restored topic. */
export function targetOf(node: Node, keepsRecords = false): Required<RestoreTarget> {
  const { topics } = node;
  let topic = "";
  let id = 0;
  return {
    async begin(name, { bytes, topicsMade }) {
      topic = name;
      id = await topics.backups.begin(name, bytes, topicsMade, {});
    },
    restore: (source, block) => topics.backups.restore(topic, id, source, block, {}),
    check: (source, range) => topics.backups.check(topic, id, source, range, {}),
    async end(source, endOffset, { bytes: state, sizes = "" }, startOffset) {
      const end = {
        startOffset,
        endOffset,
        keepsRecords,
        state,
        sizes: Buffer.from(sizes, "base64"),
      };
      await topics.backups.end(topic, id, source, end, {});
    },
    open: async () => sourceOf(node, topic),
  };
}

/** As {@link targetOf}, for a partitioned topic. @param onCall is called before each call, and may throw */
export function partitionsOf({ topics: { backups } }: Node, onCall = () => {}): PartitionedTarget {
  return {
    async begin(name, { bytes, topicsMade }, topicSource) {
      onCall();
      const topicId = await backups.begin(name, bytes, topicsMade, {}, topicSource);
      return (partition) => ({
        async restore(source, block) {
          onCall();
          return await backups.restore(partitionName(name, partition), topicId, source, block, {});
        },
        check: (source, range) =>
          backups.check(partitionName(name, partition), topicId, source, range, {}),
        async end(source, endOffset, { bytes: state }, startOffset) {
          onCall();
          const end = { startOffset, endOffset, keepsRecords: false, state };
          await backups.end(partitionName(name, partition), topicId, source, end, {});
        },
      });
    },
  };
}

/** Everything that readers get: offsets, append times and bytes. */
export async function contentOf(node: Node, name: string): Promise<string[]> {
  const topic = node.topics.topic(name);
  const { firstOffset } = topic.status();
  const records = await readToEnd(topic, firstOffset, { recordsMax: 7, bytesMax: 600 });
  return records.map(({ offset, appendTimeUs, body }) => {
    return `${offset} ${appendTimeUs} ${Buffer.from(body).toString("hex")}`;
  });
}

export async function restoreAll(store: MemoryStore, node: Node, untilUs?: number) {
  const restored: RestoredPartition[] = [];
  for (const topic of await topicsIn(store)) {
    restored.push(await restoreTopic(store, topic, targetOf(node), { untilUs }));
  }
  return restored;
}

/** Of the first cluster in an archive. */
export async function topicsIn(store: MemoryStore) {
  const [clusterId = ""] = await archivedClusters(store);
  return await archivedTopics(store, clusterId);
}

/** A target for which the restore ends before the call with that number. */
export function endingAt(stop: number, target: RestoreTarget): RestoreTarget {
  let left = stop;
  const call = <T>(work: () => Promise<T>): Promise<T> => {
    left -= 1;
    return left < 0 ? Promise.reject(new Error("The command has ended")) : work();
  };
  return {
    begin: (name, state) => call(() => target.begin(name, state)),
    restore: (source, block) => call(() => target.restore(source, block)),
    end: (source, endOffset, state) => call(() => target.end(source, endOffset, state)),
  };
}
