import type { TopicNeed } from "../../cluster/cluster-view.ts";
import type { RecordSource } from "../../topics/records/reads.ts";
import { splitCheckOf } from "../../topics/replica/split-gate.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { DeletionWatch } from "./deletion-watch.ts";
import { LiveList } from "./live-list.ts";
import { resolveStart, type Selection, sourceOf } from "./selection.ts";

/** Where a tail begins in a replica on this server, and what it has to check while it reads. */
export interface TailStart {
  readonly replica: Partition;
  readonly source: RecordSource;
  readonly offset: number;
  /** The value for a cursor at that offset. */
  readonly cleanOffset: number;
  readonly deletions: DeletionWatch;
  readonly list: LiveList | undefined;
  /** @throws PARTITION_REQUIRED if the topic has grown, and the reader would miss the new partitions */
  readonly checkTopic: () => void;
  /** Call it before the reader moves past what was read. @throws as `SplitGate.check` */
  readonly checkSplit: () => void;
}

/** @param request names a partition, and has no cursor @throws as {@link resolveStart}; DELETIONS_MISSED */
export async function startTail(
  node: NodeSource,
  request: Selection & { readonly endOffset?: number | undefined },
  context: RequestContext,
  need: TopicNeed,
): Promise<TailStart> {
  const replica = node.topicOf(request);
  const checkSplit = splitCheckOf(replica);
  const presentId = replica.partition?.topic.id;
  const source = sourceOf(replica, request, context);
  const offset = await resolveStart(replica, request, context, need);
  const deletions = await DeletionWatch.begin(replica, request, offset, context);
  const list = LiveList.of(replica, request, offset);
  // A partition's own ID outlasts a growth. But the keys of a list may then move to the new partitions.
  const topicId = (list && presentId) || request.topicId || replica.info.id;
  const address = { topic: request.topic, topicId };
  const cleanOffset = list === undefined ? deletions.cleanOffset : request.cleanOffset;
  const checkTopic = () => {
    node.topicOf(address);
    checkSplit();
  };
  checkSplit();
  return { replica, source, offset, cleanOffset, deletions, list, checkTopic, checkSplit };
}
