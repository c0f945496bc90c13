/* What one call of `DeleteKeys` has done, and how its response, its error and the audit log report that. */

import { hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { LEVELS, needLevel } from "../../base/features.ts";
import { topicOfName } from "../../base/partitions.ts";
import { topicReplaced } from "../../topics/definitions/errors.ts";
import type { PartitionedTopic } from "../../topics/records/partitioning.ts";
import { isSplitting } from "../../topics/replica/split-gate.ts";
import type { RequestContext } from "../context.ts";
import type { TopicRequest } from "../operation.ts";
import { isUnserved } from "../routing/errors.ts";
import { mayBeMisrouted } from "../routing/partition-router.ts";
import {
  type DeletionScope,
  NO_PROGRESS,
  type Progress,
  writeResumeToken,
} from "./deletion-progress.ts";

export interface DeleteKeysRequest extends TopicRequest, DeletionScope {
  readonly erase: boolean;
  /** That of the earlier calls. */
  readonly progress: Progress;
}

export interface DeletedCounts {
  readonly keyCount: number;
  readonly jobCount: number;
  readonly keepsHistory: boolean;
}

type Position = Pick<Progress, "nextPartition" | "places"> &
  Partial<Pick<Progress, "topicId" | "erasedCount">>;

export class DeletionTally {
  /** Where the call begins. It has the counts of the earlier calls. */
  readonly start: Progress;
  keepsHistory: boolean;
  /** This call may have changed more than the counts say. */
  hasUncounted = false;
  readonly #request: DeleteKeysRequest;
  readonly #context: RequestContext;
  #keyCount = 0;
  #jobCount = 0;

  /** @throws TOPIC_REPLACED if the earlier calls were for another topic of this name */
  constructor(
    request: DeleteKeysRequest,
    topic: Pick<PartitionedTopic, "id" | "generations">,
    context: RequestContext,
    featureLevel: number,
  ) {
    this.#request = request;
    this.#context = context;
    const { erasesAll, part } = request.progress;
    // The server that has sent a part has authorized it by its own level.
    if (request.erase && part !== undefined && !erasesAll)
      needLevel(featureLevel, LEVELS.deletionCause, "erase only the keys of one deletion");
    this.start = {
      ...startIn(topic, request),
      topicId: topic.id,
      erasesAll: erasesAll || featureLevel < LEVELS.deletionCause,
    };
    this.keepsHistory = this.start.keepsHistory;
  }

  add(keyCount: number, jobCount: number): void {
    this.#keyCount += keyCount;
    this.#jobCount += jobCount;
    this.#context.meter?.use("records", Math.max(0, keyCount));
  }

  /**
   * Runs the work of the call.
   * @param position says where a later call continues
   * @throws the error of `work`, with the token and the counts
   */
  async report(work: () => Promise<void>, position: () => Position): Promise<DeletedCounts> {
    try {
      await work();
    } catch (thrown) {
      const error = this.#context.toError(thrown);
      this.#audit(error);
      // The service repeats such a request, here or at the new leader.
      if (!this.#mayHaveChanged && (isUnserved(error) || mayBeMisrouted(error))) throw error;
      throw this.#withProgress(error, position());
    }
    this.#audit(undefined);
    return this.#totals;
  }

  get #totals(): DeletedCounts {
    const { keyCount, jobCount } = this.start;
    return {
      keyCount: Math.max(0, keyCount + this.#keyCount),
      jobCount: jobCount + this.#jobCount,
      keepsHistory: this.keepsHistory,
    };
  }

  get #mayHaveChanged(): boolean {
    if (this.#request.validateOnly) return false;
    return this.hasUncounted || this.#keyCount + this.#jobCount > 0;
  }

  #withProgress(error: ProglogError, position: Position): ProglogError {
    const request = this.#request;
    const totals = this.#totals;
    const { keyCount, jobCount } = totals;
    const hasDeleted = this.#mayHaveChanged || (!request.validateOnly && keyCount + jobCount > 0);
    const resumeToken = writeResumeToken({ ...this.start, ...totals, ...position }, request);
    // The next call covers the new partitions too.
    const hasGrown = hasReason(error, "PARTITION_REQUIRED") || isSplitting(error);
    const { reason, message, metadata } = hasGrown
      ? deletionPending(request.named, "the topic has grown")
      : error;
    const outcome = hasDeleted ? "unknown" : "none";
    return new ProglogError(reason, message, {
      metadata: { ...metadata, outcome, resumeToken, keyCount, jobCount },
      cause: error,
    });
  }

  #audit(error: ProglogError | undefined): void {
    const { erase, named, validateOnly } = this.#request;
    const hasErased = erase && !validateOnly && error === undefined;
    if (this.start.part !== undefined || !(this.#mayHaveChanged || hasErased)) return;
    const deletion = {
      deed: hasErased ? "Deleted and erased keys" : "Deleted keys",
      topic: topicOfName(named),
      keyCount: this.#keyCount,
      jobCount: this.#jobCount,
    } as const;
    const writing = error ? Promise.reject(withOutcome(error, "unknown")) : Promise.resolve();
    writing.catch(() => {});
    this.#context.server.guard?.deletes(this.#context, deletion, writing);
  }
}

/** After a growth, a deletion begins again in all partitions, where it does not find the keys that it has deleted. */
function startIn(
  { id, generations }: Pick<PartitionedTopic, "id" | "generations">,
  { named, progress, validateOnly }: DeleteKeysRequest,
): Progress {
  if (progress.topicId === 0 || progress.topicId === id) return progress;
  if (!generations?.some((earlier) => earlier.id === progress.topicId))
    throw topicReplaced(named, id, progress.topicId);
  return validateOnly ? NO_PROGRESS : { ...progress, nextPartition: 0, places: [], erasedCount: 0 };
}

export function deletionPending(topic: string, why = "the time of the call is over"): ProglogError {
  return new ProglogError(
    "DELETION_PENDING",
    `The deletion of keys in topic "${topic}" has not finished, because ${why}. Repeat the call with the resumeToken`,
    { metadata: { topic } },
  );
}

/** The error of a call that cannot begin its next step in time. */
export function outOfTime(topic: string, { meter }: RequestContext): ProglogError {
  const isLimited = (meter?.waitMs ?? 0) > 0;
  return deletionPending(topic, isLimited ? "the caller has reached its rate limit" : undefined);
}
