/* `DeleteKeys` for all partitions of a topic, on the server that the client has called. */
import { hasReason, type ProglogError } from "../../base/errors.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { waitFor } from "../../base/wait.ts";
import type { Operation } from "../operation.ts";
import { PARTITIONS_AT_ONCE } from "../routing/all-partitions.ts";
import { SPANNED_PARTITION_BYTES } from "../service.ts";
import type { WholeTopic } from "../whole-topic.ts";
import {
  ERASURE,
  firstPlaceIn,
  invalidResumeToken,
  NO_PROGRESS,
  type Place,
  readResumeToken,
} from "./deletion-progress.ts";
import {
  type DeletedCounts,
  type DeleteKeysRequest,
  DeletionTally,
  outOfTime,
} from "./deletion-tally.ts";
import { workEndMs } from "./work-time.ts";

/** The partitions that delete at the same time. */
const PARTS_AT_ONCE = 16;

/** The partitions that have begun and not finished. The token has a place for each, and must fit into an error. */
const PLACES_MAX = 24;

type Deleting = Operation<DeleteKeysRequest, DeletedCounts>;

export class TopicDeletion {
  readonly #operation: Deleting;
  readonly #whole: WholeTopic;
  readonly #request: DeleteKeysRequest;
  readonly #tally: DeletionTally;
  readonly #endMs: number;
  readonly #places: Map<number, Place>;
  #nextPartition: number;
  #erasedCount: number;
  /** The first failure. The other partitions continue, so that an unavailable one does not keep their keys. */
  #failure: ProglogError | undefined;

  constructor(operation: Deleting, whole: WholeTopic, request: DeleteKeysRequest) {
    this.#operation = operation;
    this.#whole = whole;
    this.#request = request;
    this.#endMs = workEndMs(whole.context);
    const { featureLevel } = whole.node.view.access;
    this.#tally = new DeletionTally(request, whole.topic, whole.context, featureLevel);
    const { erasedCount, nextPartition, places } = this.#tally.start;
    if (places.length > PLACES_MAX || places.some(({ partition }) => partition >= nextPartition))
      throw invalidResumeToken();
    if (nextPartition > whole.topic.partitionCount || erasedCount > nextPartition)
      throw invalidResumeToken();
    this.#places = new Map(places.map((place) => [place.partition, place]));
    this.#nextPartition = nextPartition;
    this.#erasedCount = erasedCount;
  }

  run(): Promise<DeletedCounts> {
    return this.#tally.report(
      () => this.#work(),
      () => ({
        nextPartition: this.#nextPartition,
        places: [...this.#places.values()],
        erasedCount: this.#erasedCount,
      }),
    );
  }

  async #work(): Promise<void> {
    const { erase, named, selector, validateOnly } = this.#request;
    const { context, topic } = this.#whole;
    await context.items.reserve(
      PARTITIONS_AT_ONCE * (SPANNED_PARTITION_BYTES + selector.key.length),
    );
    const resumed = [...this.#places.values()];
    await Promise.all(Array.from({ length: PARTS_AT_ONCE }, () => this.#takeParts(resumed)));
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#places.size > 0 || this.#nextPartition < topic.partitionCount)
      throw outOfTime(named, context);
    if (erase && !validateOnly) await this.#erase();
  }

  /** A partition that is asked again may purge its journals again, so a later call skips the first ones that have finished. */
  async #erase(): Promise<void> {
    const left = allPartitions(this.#whole.topic.partitionCount).slice(this.#erasedCount);
    const erased = new Set<number>();
    await this.#whole.each(left, async (partition) => {
      const place = { ...firstPlaceIn(partition), stage: ERASURE };
      await this.#runPart(partition, this.#requestFor(place, false));
      erased.add(partition);
      while (erased.delete(this.#erasedCount)) this.#erasedCount += 1;
    });
  }

  /** Works on one partition after the other until the time is over. It never rejects. */
  async #takeParts(resumed: Place[]): Promise<void> {
    const { context } = this.#whole;
    const { clock } = context.server;
    for (let place = resumed.shift() ?? this.#begin(); place !== undefined;) {
      const next = await this.#continue(place);
      const waitMs = context.meter?.waitMs ?? 0;
      if (context.reason !== undefined || clock.monotonicMs() + waitMs >= this.#endMs) return;
      if (waitMs > 0) await waitFor(clock, waitMs, context);
      place = next ?? resumed.shift() ?? this.#begin();
    }
  }

  #begin(): Place | undefined {
    const partition = this.#nextPartition;
    if (partition === this.#whole.topic.partitionCount || this.#places.size >= PLACES_MAX)
      return undefined;
    const place = firstPlaceIn(partition);
    this.#places.set(partition, place);
    this.#nextPartition += 1;
    return place;
  }

  /** @returns where the partition continues, unless it has finished or failed */
  async #continue(place: Place): Promise<Place | undefined> {
    const { partition } = place;
    const tally = this.#tally;
    // The part begins with the keys that it has listed, so that its count cannot fall below 0.
    const add = ({ keyCount, jobCount, keepsHistory }: DeletedCounts) => {
      tally.add(keyCount - place.listedCount, jobCount);
      tally.keepsHistory ||= keepsHistory;
    };
    const request = this.#requestFor(place, true);
    try {
      add(await this.#runPart(partition, request));
      this.#places.delete(partition);
      return undefined;
    } catch (thrown) {
      const error = this.#whole.context.toError(thrown);
      const { resumeToken, outcome } = error.metadata;
      if (resumeToken) {
        const progress = readResumeToken(resumeToken, request);
        add(progress);
        this.#places.set(partition, progress.places[0] ?? place);
      }
      if (hasReason(error, "DELETION_PENDING")) return this.#places.get(partition);
      tally.hasUncounted ||= outcome === "unknown";
      this.#failure ??= error;
      return undefined;
    }
  }

  #requestFor(place: Place, defersErasure: boolean): DeleteKeysRequest {
    const { meter, server } = this.#whole.context;
    // Only this server knows the caller's rate limit, which applies between the steps.
    const isPaced = meter !== undefined && defersErasure;
    const leftMs = isPaced ? 0 : Math.ceil(this.#endMs - server.clock.monotonicMs());
    const { erase, selector, validateOnly } = this.#request;
    const topic = partitionName(this.#whole.topic.name, place.partition);
    const progress = {
      ...NO_PROGRESS,
      keyCount: place.listedCount,
      erasesAll: this.#tally.start.erasesAll,
      part: { workMs: Math.max(0, leftMs), defersErasure },
      places: [place],
    };
    return { topic, named: topic, selector, validateOnly, erase, progress };
  }

  #runPart(partition: number, request: DeleteKeysRequest): Promise<DeletedCounts> {
    const whole = this.#whole;
    return whole.run(this.#operation, partition, request, (attempt, own) =>
      whole.remote.deleteKeys(attempt, own),
    );
  }
}
