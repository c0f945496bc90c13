import { EMPTY_BYTES } from "../../../base/bytes.ts";
import { inherited } from "../../../base/cursor.ts";
import { forEachOf } from "../../../base/for-each.ts";
import { ownIdOf } from "../../../base/generations.ts";
import { allPartitions } from "../../../base/partitions.ts";
import { KIB } from "../../../base/units.ts";
import { topicReplaced } from "../../../topics/definitions/errors.ts";
import { SEARCH_MS_MAX } from "../../../topics/keys/keyed-records.ts";
import type { PartitionedTopic } from "../../../topics/records/partitioning.ts";
import { OBJECT_BYTES, PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, toCount } from "../../limits.ts";
import { fieldError } from "../../request-errors.ts";
import type { WholeOperation, WholeTopic } from "../../whole-topic.ts";
import { PAGE_BYTES_MAX } from "../key-page.ts";
import {
  cursorOfPlace,
  LIST_KEYS,
  type ListKeysRequest,
  type ListKeysResult,
  type ListPlace,
  type PartitionPlace,
} from "../list-keys.ts";
import { coveringChecked } from "./earlier-cursors.ts";
import { type HeldRecord, HeldRecords } from "./held-records.ts";
import { ListMerge, type ListSource } from "./list-merge.ts";

/** So many partitions are read at a time, or so few until their records are known to be small. */
const PARTS_AT_ONCE = 32;
const LARGE_PARTS_AT_ONCE = 4;
const SMALL_PART_BYTES_MAX = 128 * KIB;

/** A partition is asked for this multiple of its share of a page, so that few must be asked again. */
const MARGIN = 1.25;

/** The objects of a partition, and its parts of the tokens and of the cursor. */
const SOURCE_BYTES = 4 * OBJECT_BYTES;

/** A record may have a longer key than a request. */
const BOUND_BYTES_MAX = KIB;

export interface WholeListResult {
  readonly records: readonly HeldRecord[];
  readonly topicId: number;
  /** As of where the keys are listed, and where the next page begins. */
  readonly place: ListPlace;
  readonly hasMore: boolean;
}

/** {@link LIST_KEYS} for all partitions of a topic (ADR 106). */
export const LIST_ALL_KEYS: WholeOperation<ListKeysRequest, ListKeysResult | WholeListResult> = {
  ...LIST_KEYS,
  async serveWhole(whole, given) {
    const request = {
      ...given,
      place: given.place && (await continued(whole, given, given.place)),
    };
    const read = () => new WholeList(whole, request).read();
    return await whole.reserving(whole.topic.partitionCount, read);
  },
  meterResult(result, meter) {
    meter.use("records", "slice" in result ? result.slice.recordCount : result.records.length);
    return result;
  },
};

interface Source extends ListSource {
  /** Undefined until the partition has been read for the first page. */
  snapshot: Pick<PartitionPlace, "readOffset" | "cleanOffset"> | undefined;
  /** The number of keys that it was last asked for. */
  pageSize: number;
}

/** Reads one page. See `list-merge.ts`. */
class WholeList {
  readonly #whole: WholeTopic;
  readonly #request: ListKeysRequest;
  readonly #keysMax: number;
  readonly #held: HeldRecords;
  readonly #merge: ListMerge;
  readonly #sources: readonly Source[];
  #seenCount = 0;
  #seenBytes = 0;
  #partBytesMax = 0;
  /** The search of a partition has used up its time. */
  #isLate = false;

  constructor(whole: WholeTopic, request: ListKeysRequest) {
    const { context, topic } = whole;
    const { bounds, place } = request;
    const keysMax = toCount(request.pageSize, { fallback: PAGE_SIZE_DEFAULT, max: PAGE_SIZE_MAX });
    const options = { isAscending: bounds !== undefined, mayRepeat: !topic.isByKey, keysMax };
    this.#whole = whole;
    this.#request = request;
    this.#keysMax = keysMax;
    this.#held = new HeldRecords(context, request.sizes);
    this.#merge = new ListMerge(options, this.#held);
    // A list does not cover the partitions that were added empty after its first page.
    const count = place?.partitions.length ?? topic.partitionCount;
    this.#held.count(count * SOURCE_BYTES);
    this.#sources = allPartitions(count).map((partition) => {
      const snapshot = place?.partitions[partition];
      const before = snapshot?.before ?? Number.POSITIVE_INFINITY;
      const timeUs = snapshot?.timeUs || Number.POSITIVE_INFINITY;
      const mark = { key: bounds?.after ?? EMPTY_BYTES, timeUs, partition, before };
      // A partition that is read because of its time has a record for the page, and another one tells its next time.
      return { mark, snapshot, isEnded: before === 0, pageSize: snapshot?.timeUs ? 1 : 0 };
    });
  }

  async read(): Promise<WholeListResult> {
    const [merge, sources] = [this.#merge, this.#sources];
    const { context, topic } = this.#whole;
    const { clock } = context.server;
    let needed = merge.needed(sources);
    const untimed = needed.filter(({ mark }) => mark.timeUs === Number.POSITIVE_INFINITY);
    // The first responses show how large the records are.
    await this.#readAll(untimed.slice(0, LARGE_PARTS_AT_ONCE), needed.length);
    await this.#readAll(untimed.slice(LARGE_PARTS_AT_ONCE), needed.length);
    // The time counts from here, because no record could be returned earlier.
    const dueMs = clock.monotonicMs() + SEARCH_MS_MAX;
    // The partitions with the newest records come first, and the page may be full before the others are read.
    let width = untimed.length < needed.length ? LARGE_PARTS_AT_ONCE : sources.length;
    for (needed = merge.needed(sources); needed.length > 0; needed = merge.needed(sources)) {
      if (this.#isLate || clock.monotonicMs() >= dueMs) break;
      await this.#readAll(needed.slice(0, width), needed.length);
      width *= 2;
    }
    const { records, after } = merge.finish(needed[0]?.mark);
    const { bounds, place } = this.#request;
    const partitions = sources.map(({ snapshot, mark, isEnded }) => ({
      readOffset: snapshot?.readOffset ?? 0,
      cleanOffset: snapshot?.cleanOffset ?? 0,
      before: isEnded ? 0 : mark.before,
      timeUs: isEnded || mark.timeUs === Number.POSITIVE_INFINITY ? 0 : mark.timeUs,
    }));
    return {
      records,
      topicId: topic.id,
      place: { topicId: place?.topicId ?? topic.id, partitions, after: bounds && after },
      hasMore: merge.limit !== undefined || sources.some(({ isEnded }) => !isEnded),
    };
  }

  /** @param sharerCount the number of partitions that share the page */
  async #readAll(sources: readonly Source[], sharerCount: number): Promise<void> {
    const atOnce = this.#partBytesMax > SMALL_PART_BYTES_MAX ? LARGE_PARTS_AT_ONCE : PARTS_AT_ONCE;
    await forEachOf(sources, atOnce, async (source) => {
      if (this.#merge.needs(source)) await this.#read(source, sharerCount);
    });
  }

  async #read(source: Source, sharerCount: number): Promise<void> {
    const [whole, merge, request] = [this.#whole, this.#merge, this.#request];
    const { mark, snapshot } = source;
    const fitting = this.#seenCount && (PAGE_BYTES_MAX * this.#seenCount) / this.#seenBytes;
    const keysMax = Math.min(this.#keysMax, Math.ceil(fitting) || this.#keysMax);
    const room = Math.max(1, keysMax - merge.rankOf(mark));
    const share = Math.floor((MARGIN * room) / sharerCount) + 1;
    source.pageSize = Math.min(room, Math.max(share, 2 * source.pageSize));
    const { bounds } = request;
    const part: ListKeysRequest = {
      ...request,
      pageSize: source.pageSize,
      place: undefined,
      position: snapshot && { readOffset: snapshot.readOffset, before: mark.before, part: 0 },
      bounds: bounds && { after: mark.key, until: boundOf(merge.limit?.key) ?? bounds.until },
    };
    const page = await whole.run(LIST_KEYS, mark.partition, part, (attempt, own) =>
      whole.remote.listKeys(attempt, own),
    );
    const { byteLength, recordCount } = page.slice;
    source.snapshot ??= { readOffset: page.readOffset, cleanOffset: page.cleanOffset };
    this.#seenCount += recordCount;
    this.#seenBytes += byteLength;
    this.#partBytesMax = Math.max(this.#partBytesMax, byteLength);
    this.#isLate ||= recordCount === 0 && page.before > 0;
    // Otherwise the page has dropped earlier records of the partition meanwhile.
    if (source.mark === mark) merge.add(source, page);
    this.#held.count(source.mark.key.length);
  }
}

function boundOf(key: Uint8Array | undefined): Uint8Array | undefined {
  return key !== undefined && key.length <= BOUND_BYTES_MAX ? key : undefined;
}

/** After a split, each child continues where its parent was. @throws as {@link checkPlace} */
async function continued(
  whole: WholeTopic,
  { selector, sizes }: ListKeysRequest,
  place: ListPlace,
): Promise<ListPlace> {
  const { topic } = whole;
  checkPlace(place, topic);
  if (!topic.isByKey || place.topicId === topic.id) return place;
  await coveringChecked(whole, { ...selector, sizes }, cursorOfPlace(place));
  const partitions = inherited(place.partitions, topic).filter((one) => one !== undefined);
  return { ...place, topicId: topic.id, partitions };
}

/** @throws TOPIC_REPLACED, FIELD_INVALID */
function checkPlace({ topicId, partitions }: ListPlace, topic: PartitionedTopic): void {
  const generation = (topic.generations ?? [topic]).find(({ id }) => id === topicId);
  if (generation?.partitionCount === partitions.length) return;
  const isOfPartition = (at: number) => ownIdOf(topic.id, topic.generations, at) === topicId;
  if (generation === undefined && !allPartitions(topic.partitionCount).some(isOfPartition))
    throw topicReplaced(topic.name, topic.id, topicId);
  throw fieldError("page_token", "it does not belong to a list of all partitions of the topic");
}
