/*
 * `LogService.DeleteKeys` (ADR 105).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `topic-deletion.ts`, `paced-deletion.ts` | If the keys may be in several partitions, or the caller has limits, the server that was called sends parts to the leaders. |
 * | 2 | `partition-deletion.ts`, `deletable-keys.ts` | The leader lists the keys page by page, and appends their tombstones. |
 * | 3 | `topics/jobs/key-jobs.ts` | It cancels the unfinished jobs that precede a tombstone of their key. |
 * | 4 | `cluster/maintenance/requested-erasures.ts`, `immediate-erasure.ts` | The erasure begins by itself. On request, the call waits for its end. |
 * | 5 | `deletion-tally.ts`, `deletion-progress.ts` | A failure reports the counts, and a token with which the next call continues. |
 */

import { LEVELS } from "../../base/features.ts";
import { useOfKeys, useOfPrefix, WHOLE_TOPIC } from "../access/topic-use.ts";
import { TO_LEADER, withUse } from "../operation.ts";
import { partitionOfKeys } from "../routing/partition-choice.ts";
import type { SteppedOperation } from "../stepped-operation.ts";
import type { WholeOperation } from "../whole-topic.ts";
import type { DeletedCounts, DeleteKeysRequest } from "./deletion-tally.ts";
import { PacedDeletion } from "./paced-deletion.ts";
import { PartitionDeletion } from "./partition-deletion.ts";
import { TopicDeletion } from "./topic-deletion.ts";

export const DELETE_KEYS: WholeOperation<DeleteKeysRequest, DeletedCounts> &
  SteppedOperation<DeleteKeysRequest, DeletedCounts> = {
  ...withUse(TO_LEADER, ({ erase, progress, selector }: DeleteKeysRequest, _, hasLevel) => {
    if (erase && (progress.erasesAll || !hasLevel(LEVELS.deletionCause))) return WHOLE_TOPIC;
    return selector.isPrefix ? useOfPrefix(selector.key) : useOfKeys([selector.key]);
  }),
  partitionOf: ({ selector: { key, isPrefix } }, topic) =>
    isPrefix ? undefined : partitionOfKeys([key], topic),
  followsKey: true,
  serve: async (node, request, context) =>
    await new PartitionDeletion(node, request, context).run(),
  serveInSteps: (node, request, context, runStep) =>
    request.selector.isPrefix
      ? new PacedDeletion(node, request, context, runStep).run()
      : undefined,
  serveWhole: async (whole, request) => await new TopicDeletion(DELETE_KEYS, whole, request).run(),
};
