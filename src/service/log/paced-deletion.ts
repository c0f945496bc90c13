/* `DeleteKeys` for one partition that another server leads, if the caller has limits. Only this server knows those. */
import { hasReason } from "../../base/errors.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { waitFor } from "../../base/wait.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import type { RunStep } from "../stepped-operation.ts";
import { ERASURE, firstPlaceIn, type Progress, readResumeToken } from "./deletion-progress.ts";
import {
  type DeletedCounts,
  type DeleteKeysRequest,
  DeletionTally,
  deletionPending,
  outOfTime,
} from "./deletion-tally.ts";
import { workEndMs } from "./work-time.ts";

type Step = RunStep<DeleteKeysRequest, DeletedCounts>;

/** Asks the leader for one step at a time, and applies the caller's rate limit between them. */
export class PacedDeletion {
  readonly #node: NodeSource;
  readonly #request: DeleteKeysRequest;
  readonly #context: RequestContext;
  readonly #runStep: Step;
  readonly #tally: DeletionTally;
  /** As the leader has last reported it. */
  #progress: Progress;

  constructor(
    node: NodeSource,
    request: DeleteKeysRequest,
    context: RequestContext,
    runStep: Step,
  ) {
    this.#node = node;
    this.#request = request;
    this.#context = context;
    this.#runStep = runStep;
    // The leader checks the token's topic ID.
    const topic = { id: request.progress.topicId };
    this.#tally = new DeletionTally(request, topic, context, node.view.access.featureLevel);
    this.#progress = this.#tally.start;
  }

  run(): Promise<DeletedCounts> {
    return this.#tally.report(
      () => this.#work(),
      () => {
        const { nextPartition, places, topicId } = this.#progress;
        return { nextPartition, places, topicId };
      },
    );
  }

  async #work(): Promise<void> {
    const context = this.#context;
    const { clock } = context.server;
    const { erase, named, topic, validateOnly } = this.#request;
    const endMs = workEndMs(context);
    while (!(await this.#step({ workMs: 0, defersErasure: true }))) {
      const waitMs = context.meter?.waitMs ?? 0;
      if (clock.monotonicMs() + waitMs >= endMs) throw outOfTime(named, context);
      if (waitMs > 0) await waitFor(clock, waitMs, context);
      if (context.reason !== undefined) throw context.reason;
    }
    if (!erase || validateOnly) return;
    const place = { ...firstPlaceIn(parsePartitionName(topic)?.partition ?? 0), stage: ERASURE };
    this.#progress = { ...this.#progress, places: [place] };
    const workMs = Math.max(0, Math.ceil(endMs - clock.monotonicMs()));
    if (!(await this.#step({ workMs, defersErasure: false }))) throw deletionPending(named);
  }

  /** @returns whether the leader has finished */
  async #step(part: Progress["part"]): Promise<boolean> {
    const { named, topic } = this.#request;
    const request = { ...this.#request, named: topic, progress: { ...this.#progress, part } };
    try {
      this.#advance(
        await this.#runStep(request, (remote, attempt) => remote.deleteKeys(attempt, request)),
      );
      return true;
    } catch (thrown) {
      const error = this.#context.toError(thrown);
      const { resumeToken, outcome } = error.metadata;
      if (resumeToken) this.#advance(readResumeToken(resumeToken, request));
      if (hasReason(error, "DELETION_PENDING")) return false;
      this.#tally.hasUncounted ||= outcome === "unknown";
      const hasGrown = hasReason(error, "TOPIC_NOT_FOUND") && this.#node.view.partitioned(topic);
      throw hasGrown ? deletionPending(named, "the topic has grown") : error;
    }
  }

  /** @param reached its counts include those of the earlier steps and calls */
  #advance(reached: DeletedCounts | Progress): void {
    const { keyCount, jobCount } = this.#progress;
    this.#tally.add(reached.keyCount - keyCount, reached.jobCount - jobCount);
    this.#tally.keepsHistory ||= reached.keepsHistory;
    this.#progress = { ...this.#progress, ...reached };
  }
}
