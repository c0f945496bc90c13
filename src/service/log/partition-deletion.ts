/* `DeleteKeys` at the leader of one partition. */

import { hasReason, ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { topicOfName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { ERASE_OFF } from "../../base/setting-definitions.ts";
import { waitFor } from "../../base/wait.ts";
import { erasureOff } from "../../topics/definitions/errors.ts";
import { CAUSE_DELETE_KEYS } from "../../topics/records/deletion-cause.ts";
import { checkKeyBelongs } from "../../topics/records/partitioning.ts";
import { encodeRecords } from "../../topics/records/record.ts";
import { namesStates } from "../../topics/records/stream-records.ts";
import { splitCheckOf } from "../../topics/replica/split-gate.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { checkBatchSize } from "./append.ts";
import { readDeletableKeys } from "./deletable-keys.ts";
import { ERASURE, firstPlaceIn, JOBS, type Place } from "./deletion-progress.ts";
import {
  type DeletedCounts,
  type DeleteKeysRequest,
  DeletionTally,
  outOfTime,
} from "./deletion-tally.ts";
import { requireCommitted } from "./stable-offset.ts";
import { workEndMs } from "./work-time.ts";

/** How long the jobs that cannot be canceled wait for their erasure. It normally begins within a second. */
const ERASURE_WAIT_MS = 1_000;
const ERASURE_WAITS_MAX = 10;

export class PartitionDeletion {
  readonly #node: NodeSource;
  readonly #topic: Partition;
  readonly #request: DeleteKeysRequest;
  readonly #context: RequestContext;
  readonly #tally: DeletionTally;
  readonly #endMs: number;
  /** After a split, the partition hides keys that it has not deleted. */
  readonly #checkSplit: () => void;
  #place: Place;

  constructor(node: NodeSource, request: DeleteKeysRequest, context: RequestContext) {
    const topic = node.topicOf(request);
    const { index = 0, topic: whole = topic.info } = topic.partition ?? {};
    this.#node = node;
    this.#topic = topic;
    this.#checkSplit = splitCheckOf(topic);
    this.#request = request;
    this.#context = context;
    const { workMs = Number.POSITIVE_INFINITY } = request.progress.part ?? {};
    this.#endMs = Math.min(workEndMs(context), context.server.clock.monotonicMs() + workMs);
    this.#tally = new DeletionTally(request, whole, context, node.view.access.featureLevel);
    this.#place = this.#tally.start.places[0] ?? firstPlaceIn(index);
  }

  run(): Promise<DeletedCounts> {
    return this.#tally.report(
      () => this.#work().finally(this.#checkSplit),
      () => ({ nextPartition: 0, places: [this.#place] }),
    );
  }

  async #work(): Promise<void> {
    const [topic, context] = [this.#topic, this.#context];
    const { erase, named, selector, validateOnly } = this.#request;
    const { clock, draining } = context.server;
    if (!selector.isPrefix) checkKeyBelongs(topic.partition, selector.key);
    await topic.confirm({ caller: context });
    const keepsHistory = topic.info.effectiveSettings.eraseDeletedKeys === ERASE_OFF;
    if (erase && keepsHistory) throw erasureOff(topicOfName(named));
    this.#tally.keepsHistory = keepsHistory;
    for (let isFirst = true; this.#place.stage < ERASURE; isFirst = false) {
      if (context.reason !== undefined) throw context.reason;
      if (draining.aborted) throw draining.reason;
      this.#checkSplit();
      // Every call takes a step, so that even short ones make progress.
      const waitMs = context.meter?.waitMs ?? 0;
      if (!isFirst && clock.monotonicMs() + waitMs >= this.#endMs) throw outOfTime(named, context);
      // Reads from memory let no other work run.
      if (!isFirst) await pause(clock, waitMs);
      this.#place = await (this.#place.stage < JOBS ? this.#deletePage() : this.#cancelJobs());
    }
    if (!erase || validateOnly || this.#tally.start.part?.defersErasure) return;
    const { name, id: topicId } = topic.info;
    const call = { topic: name, topicId, selector, caller: context, endMs: this.#endMs };
    const scope = this.#tally.start.erasesAll ? "all" : "requested";
    await this.#node.view.eraseDeletedKeys({ ...call, scope });
  }

  async #deletePage(): Promise<Place> {
    const [topic, context] = [this.#topic, this.#context];
    const { selector, validateOnly } = this.#request;
    if (this.#place.endOffset === 0) {
      await topic.expiry.pass(
        { keys: [selector.key], isPrefix: selector.isPrefix === true },
        context,
      );
      // A list ends at the stable offset, and would omit the keys behind an open transaction.
      const keys = selector.isPrefix ? undefined : [selector.key];
      await requireCommitted(topic, { keys, purpose: "delete keys in" }, context);
      const { nextOffset } = topic.status();
      this.#place = { ...this.#place, endOffset: nextOffset, offset: nextOffset };
    }
    const place = this.#place;
    const position = { part: place.stage, readOffset: place.endOffset, before: place.offset };
    return await context.reserving(async () => {
      const page = await readDeletableKeys(topic, selector, position, context);
      if (page === "compacted") {
        if (validateOnly) this.#tally.add(-place.listedCount, 0);
        return firstPlaceIn(place.partition);
      }
      if (validateOnly) this.#tally.add(page.keys.length, 0);
      else await this.#appendTombstones(page.keys);
      const listedCount = place.listedCount + page.keys.length;
      if (page.next !== undefined)
        return { ...place, stage: page.next.part, offset: page.next.before, listedCount };
      if (listedCount === 0) await this.#endTrimmedIds();
      if (!validateOnly && !this.#tally.keepsHistory) await topic.noteDeletion({ caller: context });
      const { logEndOffset } = topic.status();
      return { ...place, stage: JOBS, endOffset: logEndOffset, offset: 0, listedCount: 0 };
    });
  }

  /** A tombstone ends the record IDs of its key. Those are hashes, so it is not known whether a key without records has any. */
  async #endTrimmedIds(): Promise<void> {
    const topic = this.#topic;
    const { selector, validateOnly } = this.#request;
    if (selector.isPrefix || validateOnly || this.#tally.keepsHistory || !topic.hasTrimmedIds)
      return;
    if (namesStates(selector.key)) return;
    const { firstOffset: from, logEndOffset: before } = topic.status();
    if ((await topic.lastTombstoneOf(selector.key, { from, before })) !== undefined) return;
    await this.#append([selector.key]);
    this.#tally.hasUncounted = true;
  }

  /** Halves a batch for as long as it is too large. */
  async #appendTombstones(keys: readonly Uint8Array[]): Promise<void> {
    if (keys.length === 0) return;
    try {
      await this.#append(keys);
      this.#tally.add(keys.length, 0);
    } catch (thrown) {
      if (!hasReason(thrown, "BATCH_TOO_LARGE") || keys.length === 1) throw thrown;
      const half = Math.ceil(keys.length / 2);
      await this.#appendTombstones(keys.slice(0, half));
      await this.#appendTombstones(keys.slice(half));
    }
  }

  async #append(keys: readonly Uint8Array[]): Promise<void> {
    const context = this.#context;
    const hasCause = this.#node.view.access.featureLevel >= LEVELS.deletionCause;
    const cause = hasCause ? CAUSE_DELETE_KEYS : undefined;
    const records = encodeRecords(keys.map((key) => ({ key, isTombstone: true, cause })));
    const size = { byteCount: records.bytes.length, recordCount: records.count };
    checkBatchSize(size, context.server.limits);
    this.#topic.deletions.begin(this.#request.selector.key, this.#topic.status().logEndOffset);
    const options = { caller: context, span: context.span, sender: context };
    await this.#topic
      .produce({ records }, { ...options, usesHeadroom: this.#erasesAtOnce })
      .catch((thrown: unknown) => this.#writeFailed(thrown));
  }

  get #erasesAtOnce(): boolean {
    return !this.#tally.keepsHistory && this.#node.view.access.featureLevel >= LEVELS.deletionCause;
  }

  /** If the partition has no room for more cancellations, it repeats the step until the erasure has removed the other jobs. */
  async #cancelJobs(): Promise<Place> {
    const context = this.#context;
    const { named, selector } = this.#request;
    for (let waitCount = 0; ; waitCount += 1) {
      try {
        return await this.#cancelSomeJobs();
      } catch (thrown) {
        if (!hasReason(thrown, "JOB_CHANGES_FULL") || !this.#erasesAtOnce) throw thrown;
        this.#topic.deletions.leaveToErasure(selector.key, this.#place.endOffset);
        if (waitCount === ERASURE_WAITS_MAX) throw thrown;
      }
      const { clock, draining } = context.server;
      if (clock.monotonicMs() + ERASURE_WAIT_MS >= workEndMs(context))
        throw outOfTime(named, context);
      await waitFor(clock, ERASURE_WAIT_MS, context, draining);
      if (context.reason !== undefined) throw context.reason;
    }
  }

  async #cancelSomeJobs(): Promise<Place> {
    const place = this.#place;
    const { selector, validateOnly } = this.#request;
    const call = {
      selector,
      from: place.offset,
      before: Math.min(place.endOffset, this.#topic.status().logEndOffset),
      isDryRun: validateOnly,
      count: (jobCount: number) => this.#tally.add(0, jobCount),
    };
    const offset = await this.#topic.jobs
      .cancelOfKeys(call, this.#context)
      .catch((thrown: unknown) => this.#writeFailed(thrown));
    if (offset !== undefined) return { ...place, offset };
    if (!validateOnly) this.#topic.deletions.end(selector.key);
    return { ...place, stage: ERASURE };
  }

  #writeFailed(thrown: unknown): never {
    if (!(thrown instanceof ProglogError) || thrown.metadata["outcome"] === "unknown")
      this.#tally.hasUncounted = true;
    throw thrown;
  }
}
