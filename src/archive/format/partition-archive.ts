import { MalformedBytesError } from "../../base/bytes.ts";
import { hasReason, type ProglogError } from "../../base/errors.ts";
import { type Generations, hasSplit } from "../../base/generations.ts";
import { DAY_MS, HOUR_MS } from "../../base/units.ts";
import { isCompressedBlock } from "../../storage/record-block.ts";
import { hashInSteps } from "../stores/hashing.ts";
import { type ArchiveStore, type StoredObject, unlessRefused } from "../stores/store.ts";
import { assumedRanges, orderOf } from "./compacted-ranges.ts";
import {
  damagedObject,
  readObject,
  UNREADABLE,
  unlessCorrupt,
  unlessDamaged,
} from "./damaged-objects.ts";
import {
  deleteHashed,
  fromAnyCopy,
  type MayExpire,
  originalOf,
  putHashed,
  readHashed,
} from "./hashed-objects.ts";
import {
  type ArchivedPart,
  type ArchivedRecords,
  type ArchivedState,
  type ArchiveHead,
  decodePart,
  directoryOf,
  encodePart,
  Heads,
  hashOf,
  PARTITION_FORMAT,
  padded,
  SPLIT_FORMAT,
  type StoredHead,
  type StoredPart,
  type StoredRecords,
  stateOf,
} from "./heads.ts";
import { PartDraft } from "./part-draft.ts";
import { encodeList, endsList, findEntries, fromStored, toStored } from "./part-lists.ts";
import { StateObjects } from "./state-objects.ts";

/** How long parts and lists stay after the last head that lists them was replaced: a restore may be reading them. */
export const UNUSED_MS = DAY_MS;

/**
 * Of the heads of an hour only the last one is kept. A part that none of these lists was merged in the hour of its
 * first head, and so within this time after it was written.
 */
const THINNED_MS = 2 * HOUR_MS;

/** Others may have put something among the parts. */
const PART_NAME = /\/parts\/(\d{16})-(\d{16})-([0-9a-f]{64})(?:-\d{1,6})?$/;

/** A page of a bucket's listing has so many objects. */
const LISTED_PER_REQUEST = 1_000;

/** A partition in an archive, or a `WholeTopic`, without its records. */
export interface ArchivedTopic {
  readonly clusterId: string;
  readonly topicId: number;
  readonly name: string;
  /** See {@link ArchiveHead}. */
  readonly createTimeUs?: number | undefined;
  readonly partitionCount?: number | undefined;
  /** Set if partitions have been added to the topic. */
  readonly generations?: Generations;
  /** Undefined: its first backup has not ended, so that it cannot be restored. */
  readonly state: ArchivedState | undefined;
  /** See {@link ArchivedRecords}. */
  readonly life: number;
  /** Set if the newest head is damaged. The other fields then come from the last intact one. */
  readonly damage?: string | undefined;
}

/** The archive of one partition: heads, and the parts that they list. A part is named by its hash. */
export class PartitionArchive {
  /** Damage that was found since the archive was opened, whether or not it was repaired. */
  damage: string | undefined;
  /** The size of the parts that repairs have uploaded. */
  repairedBytes = 0;
  /** The keys of damaged parts that a repair has left for a later one. */
  readonly postponed = new Set<string>();
  /** The newest one that is known here; undefined: there is no archive yet. */
  head: ArchiveHead | undefined;
  /** A part has had a compressed block. Every later head says so, because older parts stay for restores of earlier times. */
  hasCompressedBlocks = false;
  readonly store: ArchiveStore;
  readonly clusterId: string;
  readonly topicId: number;
  /** Ends with "/". */
  readonly directory: string;
  readonly heads: Heads<StoredHead>;
  readonly states: StateObjects;
  readonly #lists: PartLists;
  #isWriter = false;
  /** The sequence of the newest head, if that was damaged. */
  #damagedSequence: number | undefined;

  private constructor(store: ArchiveStore, clusterId: string, topicId: number) {
    this.store = store;
    this.clusterId = clusterId;
    this.topicId = topicId;
    this.directory = directoryOf(clusterId, topicId);
    this.heads = new Heads(store, `${this.directory}heads/`);
    this.states = new StateObjects(store, `${this.directory}states/`, this.#mayExpire);
    this.#lists = new PartLists(store, (part) => this.keyOf(part), this.#mayExpire);
  }

  /** @throws ARCHIVE_DAMAGED, and what the store throws, as all methods */
  static async open(
    store: ArchiveStore,
    clusterId: string,
    topicId: number,
  ): Promise<PartitionArchive> {
    const archive = new PartitionArchive(store, clusterId, topicId);
    await archive.#refresh();
    return archive;
  }

  /** Opens an archive for writing, with the newest undamaged head. Damaged lists are rebuilt if possible. */
  static async openToWrite(
    store: ArchiveStore,
    clusterId: string,
    topicId: number,
  ): Promise<PartitionArchive> {
    const archive = await PartitionArchive.openToVerify(store, clusterId, topicId);
    archive.#isWriter = true;
    await archive.#load();
    return archive;
  }

  /** Reads only the newest undamaged head, as `heads.newest`. {@link head} stays undefined. */
  static async openToVerify(
    store: ArchiveStore,
    clusterId: string,
    topicId: number,
  ): Promise<PartitionArchive> {
    const archive = new PartitionArchive(store, clusterId, topicId);
    archive.damage = await archive.heads.refreshWhole();
    if (archive.damage !== undefined) archive.#damagedSequence = archive.heads.sequence;
    return archive;
  }

  /**
   * Opens an archive with the newest undamaged head. A damaged list takes the place of the parts that it lists, so it
   * affects only a reader that needs their offsets, as a damaged part does.
   */
  static async openToRestore(
    store: ArchiveStore,
    clusterId: string,
    topicId: number,
  ): Promise<PartitionArchive> {
    const archive = new PartitionArchive(store, clusterId, topicId);
    archive.damage = await archive.heads.refreshWhole();
    archive.#lists.keepsDamaged = true;
    await archive.#load();
    return archive;
  }

  /** What the newest undamaged head says of a topic; undefined: there is no such head. */
  static async describe(
    store: ArchiveStore,
    clusterId: string,
    topicId: number,
  ): Promise<ArchivedTopic | undefined> {
    const heads = new Heads<StoredHead>(store, `${directoryOf(clusterId, topicId)}heads/`);
    const damage = await heads.refreshWhole();
    return heads.newest && { ...describe(heads.newest), ...(damage !== undefined && { damage }) };
  }

  /** True until a new head has superseded a damaged one. {@link head} is an older one until then. */
  get isHeadDamaged(): boolean {
    return this.#damagedSequence === this.heads.sequence;
  }

  /** The records that a head of this topic lists. */
  recordsOf(head: StoredHead): Promise<ArchivedRecords> {
    return this.partsOf(head, () => compactedTo(head));
  }

  /** @param compactedTo for records that release 0.2.0 archived: how far compaction may have been then */
  async partsOf(records: StoredRecords, compactedTo: () => number): Promise<ArchivedRecords> {
    const { marksBefore, life = 0, read, compacted = assumedRanges(compactedTo()) } = records;
    const [parts, { divisions }] = [await this.#lists.load(records), records];
    return { parts, marksBefore, life, compacted, read, ...(divisions && { divisions }) };
  }

  /** The parts of `records`, without those of damaged lists. */
  readLists(
    records: StoredRecords,
    onDamaged: (list: ArchivedPart, error: ProglogError) => void,
  ): Promise<readonly ArchivedPart[]> {
    return this.#lists.load(records, undefined, async (list, error) => {
      onDamaged(list, error);
      return [];
    });
  }

  /** For a writer: the parts of `records`. A list that cannot be rebuilt stands for its parts, as one damaged part. */
  listedBy(records: StoredRecords, onLost = () => {}): Promise<readonly ArchivedPart[]> {
    let objects: Promise<readonly ArchivedPart[]> | undefined;
    return this.#lists.load(records, undefined, async (list, error) => {
      this.damage ??= error.message;
      objects ??= this.listParts();
      const entries = findEntries(list, await objects);
      if (entries === undefined) onLost();
      else await this.#lists.put(entries);
      return entries ?? [list];
    });
  }

  /** `stored` with other parts. It writes the lists for them. */
  async withParts<T extends StoredRecords>(stored: T, parts: readonly ArchivedPart[]): Promise<T> {
    const records = { parts, marksBefore: 0, life: 0, compacted: [] };
    const saved = await this.#lists.save(records);
    return { ...stored, parts: saved.parts, lists: saved.lists };
  }

  /**
   * See {@link Heads.commit}.
   * @param isRenewed the records of `head` replace the present ones, which are kept for restores of an earlier time
   */
  async commit(head: ArchiveHead, isRenewed = false): Promise<boolean> {
    const {
      state,
      renewal,
      clusterId,
      topicId,
      name,
      createTimeUs,
      partitionCount,
      generations,
      trims,
      origin,
      orphans,
    } = head;
    const earlier = [...head.earlier, ...(isRenewed ? this.#replacedBy(head) : [])];
    const save = (records: ArchivedRecords) => this.#lists.save(records);
    const stored: StoredHead = {
      clusterId,
      topicId,
      name,
      createTimeUs,
      partitionCount,
      generations,
      trims,
      origin,
      orphans,
      ...(await save(head)),
      ...(state && { state: { ...state, bytes: Buffer.from(state.bytes).toString("base64") } }),
      ...(renewal && { renewal: await save(renewal) }),
      ...(earlier.length > 0 && { earlier }),
      ...(this.hasCompressedBlocks && { compressed: true }),
    };
    const format = hasSplit(generations) ? SPLIT_FORMAT : PARTITION_FORMAT;
    const isFirst = await this.heads.commit(stored, format);
    if (isFirst) this.head = { ...head, earlier };
    else await this.#load();
    return isFirst;
  }

  /** The present records as an entry of `earlier`; none when they never were complete. */
  #replacedBy({ state: next }: ArchiveHead): ArchiveHead["earlier"] {
    const { newest } = this.heads;
    if (newest?.state === undefined || this.head === undefined || next === undefined) return [];
    const { parts, lists, state } = newest;
    const { marksBefore, life, compacted, divisions } = this.head;
    const optional = { ...(lists && { lists }), ...(divisions && { divisions }) };
    const records = { parts, ...optional, marksBefore, life, compacted };
    const { nextOffset, timeUs } = state;
    return [{ ...records, nextOffset, timeUs, replacedUs: next.timeUs }];
  }

  /** @param content the blocks of the offsets from `first` to `end` */
  async putPart(
    content: readonly Uint8Array[] | PartDraft,
    { first, end }: Pick<ArchivedPart, "first" | "end">,
  ): Promise<ArchivedPart> {
    const isDraft = content instanceof PartDraft;
    const blocks = isDraft ? content.blocks : content;
    this.hasCompressedBlocks ||= blocks.some(isCompressedBlock);
    const pieces = encodePart(blocks);
    const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
    const sha256 = await (isDraft ? content.digest() : hashInSteps(pieces));
    const part = { first, end, bytes, sha256 };
    await putHashed(this.store, this.keyOf(part), pieces, this.#mayExpire);
    return part;
  }

  /** The hash that {@link putPart} would give. */
  hashOfPart(blocks: readonly Uint8Array[]): Promise<string> {
    return hashInSteps(encodePart(blocks));
  }

  async readPart(part: ArchivedPart): Promise<readonly Uint8Array[]> {
    const key = this.keyOf(part);
    const bytes = await readHashed(this.store, key, part.bytes);
    try {
      const blocks = decodePart(bytes);
      // The head that said so may be lost, and the part may be listed again.
      this.hasCompressedBlocks ||= blocks.some(isCompressedBlock);
      return blocks;
    } catch (cause) {
      if (!(cause instanceof MalformedBytesError)) throw cause;
      throw damagedObject(this.store, key, cause.message);
    }
  }

  /** Throws ARCHIVE_DAMAGED when one of the parts is missing or cut off. Their bytes are not read. */
  async checkParts(parts: readonly ArchivedPart[]): Promise<void> {
    const [missing] = await this.findMissing(parts);
    if (missing !== undefined) throw this.missingPart(missing);
  }

  missingPart(part: ArchivedPart): ProglogError {
    return damagedObject(this.store, this.keyOf(part), "it is missing or truncated");
  }

  /** Those of the parts that are missing or have another size. Their bytes are not read. */
  async findMissing(parts: readonly ArchivedPart[]): Promise<readonly ArchivedPart[]> {
    // Listing a long archive takes many more requests than probing a few of its parts.
    const isFew = parts.length * LISTED_PER_REQUEST < (this.head?.parts.length ?? 0);
    const listed = isFew || parts.length === 0 ? [] : await this.listParts();
    const copies = Map.groupBy(listed, (part) => this.keyOf(part));
    const missing: ArchivedPart[] = [];
    for (const part of parts) {
      const key = this.keyOf(part);
      if (copies.get(key)?.some(({ bytes }) => bytes === part.bytes)) continue;
      // The list may be older than the part.
      const probe = fromAnyCopy(this.store, key, async (copy) => {
        const last = await readObject(this.store, copy, {
          start: part.bytes - 1,
          end: part.bytes + 1,
        });
        if (last?.length !== 1) throw this.missingPart(part);
        return last;
      });
      if ((await unlessDamaged(probe)) === undefined) missing.push(part);
    }
    return missing;
  }

  /** The objects that are named like parts, whether or not a head lists them, with their present sizes. */
  async listParts(): Promise<readonly ArchivedPart[]> {
    // A copy counts only if its size differs from the original's.
    const found = new Map<string, ArchivedPart>();
    for await (const { key, bytes } of this.store.list(`${this.directory}parts/`)) {
      const [, first, end, sha256] = PART_NAME.exec(key) ?? [];
      if (sha256 !== undefined)
        found.set(`${originalOf(key)} ${bytes}`, {
          first: Number(first),
          end: Number(end),
          bytes,
          sha256,
        });
    }
    return [...found.values()];
  }

  /**
   * Deletes old heads, but for some that `--until` needs, and the parts and lists that no head has listed for a day. Newer
   * ones stay in any case: another writer may be about to list them.
   *
   * @param nowMs by the clock here, which may be wrong
   * @param keepMs how long heads are kept
   * @returns true when parts are left that the newest head does not list: a later call deletes them
   */
  async tidy(nowMs: number, keepMs: number): Promise<boolean> {
    // The parts that only the damaged head lists may be the last copy of their records.
    if (this.isHeadDamaged) return true;
    const keptMs = Math.max(keepMs, UNUSED_MS);
    const spared = this.head?.orphans?.heads;
    // Some recent heads are always due, so a lock on them must not keep older objects for ever.
    const headRefusal = await unlessRefused(() =>
      this.heads.thin(nowMs, keptMs, ({ state }) => state?.timeUs, spared),
    );
    const usedMs = Math.min(nowMs, this.heads.storeMs) - UNUSED_MS;
    let hasUnusedStates = false;
    const stateRefusal = await unlessRefused(async () => {
      hasUnusedStates = await this.states.tidy(this.heads, usedMs);
    });
    const hasUnlistedParts = await this.#tidyParts(usedMs);
    const refusal = headRefusal ?? stateRefusal;
    if (refusal !== undefined) throw refusal;
    return hasUnlistedParts || hasUnusedStates;
  }

  /** Deletes the parts and lists that no head has listed since `usedMs`. @returns true if unlisted ones are left */
  async #tidyParts(usedMs: number): Promise<boolean> {
    const objects: StoredObject[] = [];
    for await (const object of this.store.list(`${this.directory}parts/`)) {
      if (PART_NAME.test(object.key)) objects.push(object);
    }
    const copies = Map.groupBy(objects, ({ key }) => originalOf(key));
    // After the parts were listed: this writer may have slept while another one has used them.
    await this.#refresh();
    const unlisted = new Set(copies.keys());
    await this.#spare(unlisted, this.heads.newest);
    const isOld = (key: string) =>
      copies.get(key)?.every(({ modifiedMs }) => modifiedMs < usedMs - THINNED_MS);
    const unused = new Set([...unlisted].filter(isOld));
    const sequences = unused.size === 0 ? [] : await this.heads.validSince(usedMs);
    for (let at = 0; at < sequences.length && unused.size > 0; at += READS_MAX) {
      const some = sequences.slice(at, at + READS_MAX);
      const heads = await Promise.all(some.map((one) => unlessCorrupt(this.heads.find(one))));
      for (const head of heads) {
        // It may list any of them.
        if (head === UNREADABLE) return true;
        await this.#spare(unused, head);
      }
    }
    await deleteHashed(this.store, objects, unused);
    return unlisted.size > unused.size;
  }

  /** True for an object that is not recent, and to which the newest head does not refer. */
  readonly #mayExpire: MayExpire = async (key) => {
    const { newest, storeMs } = this.heads;
    for await (const { modifiedMs } of this.store.list(key))
      if (modifiedMs >= storeMs - THINNED_MS) return false;
    const unused = new Set([key]);
    for (const object of newest?.state?.large?.objects ?? [])
      unused.delete(this.states.keyOf(object));
    await this.#spare(unused, newest);
    return unused.size > 0;
  };

  async #refresh(): Promise<void> {
    await this.heads.refresh();
    await this.#load();
  }

  async #load(): Promise<void> {
    const { newest } = this.heads;
    if (newest === undefined) return;
    const { clusterId, topicId, name, createTimeUs, trims, origin, orphans, earlier = [] } = newest;
    const renewal = newest.renewal && (await this.#renewalOf(newest.renewal, newest));
    let isListLost = false;
    const onLost = () => {
      isListLost = true;
    };
    const records = this.#isWriter
      ? {
          ...(await this.recordsOf({ ...newest, parts: [], lists: [] })),
          parts: await this.listedBy(newest, onLost),
        }
      : await this.recordsOf(newest);
    this.hasCompressedBlocks ||= newest.compressed === true;
    const state = stateOf(newest);
    const { partitionCount, generations } = newest;
    const topic = { clusterId, topicId, name, createTimeUs, partitionCount, generations };
    this.head = { ...topic, trims, origin, orphans, ...records, state, renewal, earlier };
    // The parts of a lost list stay, in case it is put back: the topic may not have their records.
    if (!isListLost) return;
    const kept = this.#replacedBy(this.head).map((entry) => {
      return { ...entry, timeUs: entry.timeUs - 1, replacedUs: this.heads.storeMs * 1_000 };
    });
    this.head = { ...this.head, earlier: [...earlier, ...kept] };
  }

  /** Starts anew when one of its lists is lost: the present records are complete without it. */
  async #renewalOf(records: StoredRecords, head: StoredHead): Promise<ArchivedRecords> {
    try {
      return await this.partsOf(records, () => compactedTo(head));
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      return { parts: [], marksBefore: 0, life: records.life ?? 0, compacted: [] };
    }
  }

  /** Removes from `keys` those of the parts and lists of a head. */
  async #spare(keys: Set<string>, head: StoredHead | undefined): Promise<void> {
    const spare = (part: ArchivedPart) => keys.delete(this.keyOf(part));
    const spareRange = async (range: Pick<ArchivedPart, "first" | "end">) => {
      for (const key of keys) {
        const [, first, end] = PART_NAME.exec(key) ?? [];
        if (Number(first) >= range.first && Number(end) <= range.end) keys.delete(key);
      }
      return [];
    };
    if (head?.orphans !== undefined) await spareRange(head.orphans);
    for (const records of head === undefined ? [] : recordsIn(head)) {
      // Any object with its offsets may be an entry of a damaged list.
      (await this.#lists.load(records, spare, spareRange)).forEach(spare);
    }
  }

  keyOf({ first, end, sha256 }: ArchivedPart): string {
    return `${this.directory}parts/${padded(first)}-${padded(end)}-${sha256}`;
  }
}

function describe(head: StoredHead): ArchivedTopic {
  const { clusterId, topicId, name, createTimeUs, partitionCount, generations, life = 0 } = head;
  return {
    clusterId,
    topicId,
    name,
    createTimeUs,
    partitionCount,
    ...(generations && { generations }),
    state: stateOf(head),
    life,
  };
}

function compactedTo(head: StoredHead): number {
  const state = stateOf(head);
  return state === undefined ? 0 : orderOf(state.bytes, state.nextOffset).compactedTo;
}

function recordsIn(head: StoredHead): readonly StoredRecords[] {
  const { renewal, earlier = [] } = head;
  return [head, ...(renewal === undefined ? [] : [renewal]), ...earlier];
}

/** Most parts in the head itself, which take about 25 kB. */
const LISTED_MAX = 256;

/** The last parts stay out of lists, since they will be merged. */
const OPEN_MIN = 32;

/** Lists and heads are read side by side. */
const READS_MAX = 8;

/**
 * The parts of an archived topic, as its head names them. A head is written with everything that is new. So of many
 * parts it has only the last ones; the others are in objects that it names, and many of these in further ones.
 *
 * Where such a list ends depends on the hash of its last part alone. So all writers make the same ones, and what comes
 * at the end, or goes at the start, leaves those in between as they are.
 */
class PartLists {
  /** Makes {@link load} return a damaged list in place of its parts. Never set for an archive that is written. */
  keepsDamaged = false;
  readonly #store: ArchiveStore;
  readonly #keyOf: (part: ArchivedPart) => string;
  readonly #mayExpire: MayExpire;
  /** Contents of the lists that were read or written here, by their hashes. */
  readonly #known = new Map<string, readonly ArchivedPart[]>();
  /** The same lists, by the hashes of their last parts. */
  readonly #byEnd = new Map<string, { list: ArchivedPart; parts: readonly ArchivedPart[] }>();

  constructor(store: ArchiveStore, keyOf: (part: ArchivedPart) => string, mayExpire: MayExpire) {
    this.#store = store;
    this.#keyOf = keyOf;
    this.#mayExpire = mayExpire;
  }

  /** Writes the lists that are not there yet. */
  async save(records: ArchivedRecords): Promise<StoredRecords> {
    const levels: StoredPart[][] = [];
    for (let items = records.parts; items.length > 0;) {
      const lists = listsOf(items);
      const listed = lists.reduce((count, list) => count + list.length, 0);
      levels.push(items.slice(listed).map(toStored));
      const made: ArchivedPart[] = [];
      for (const list of lists) made.push(await this.put(list));
      items = made;
    }
    const [parts = [], ...lists] = levels;
    const { marksBefore, life, compacted, divisions, read } = records;
    const listed = { parts, ...(lists.length > 0 && { lists }), ...(divisions && { divisions }) };
    return { ...listed, marksBefore, ...(life > 0 && { life }), compacted, read };
  }

  /**
   * @param onList is called with each list
   * @param onDamaged gives what stands for the entries of a damaged list
   * @throws ARCHIVE_DAMAGED, and what the store throws
   */
  async load(
    { parts, lists = [] }: StoredRecords,
    onList: (list: ArchivedPart) => void = () => {},
    onDamaged?: (list: ArchivedPart, error: ProglogError) => Promise<readonly ArchivedPart[]>,
  ): Promise<readonly ArchivedPart[]> {
    const read = (list: ArchivedPart) =>
      this.#read(list).catch((error) => {
        if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
        if (onDamaged !== undefined) return onDamaged(list, error);
        if (this.keepsDamaged) return [list];
        throw error;
      });
    let items: ArchivedPart[] = [];
    for (const level of [parts, ...lists].toReversed()) {
      const found: ArchivedPart[] = [];
      for (let at = 0; at < items.length; at += READS_MAX) {
        const some = items.slice(at, at + READS_MAX);
        some.forEach(onList);
        found.push(...(await Promise.all(some.map(read))).flat());
      }
      items = [...found, ...level.map(fromStored)];
    }
    return items;
  }

  async put(parts: readonly ArchivedPart[]): Promise<ArchivedPart> {
    const last = parts.at(-1)?.sha256 ?? "";
    const known = this.#byEnd.get(last);
    const isKnown = known?.parts.length === parts.length;
    if (isKnown && parts.every((part, at) => part === known.parts[at])) return known.list;
    const body = encodeList(parts);
    const [first, end] = [parts[0]?.first ?? 0, parts.at(-1)?.end ?? 0];
    const list = { first, end, bytes: body.length, sha256: hashOf([body]) };
    await putHashed(this.#store, this.#keyOf(list), [body], this.#mayExpire);
    this.#remember(list, parts);
    return list;
  }

  async #read(list: ArchivedPart): Promise<readonly ArchivedPart[]> {
    const known = this.#known.get(list.sha256);
    if (known !== undefined) return known;
    const body = await readHashed(this.#store, this.#keyOf(list), list.bytes);
    const stored: StoredPart[] = JSON.parse(new TextDecoder().decode(body));
    const parts = stored.map(fromStored);
    this.#remember(list, parts);
    return parts;
  }

  #remember(list: ArchivedPart, parts: readonly ArchivedPart[]): void {
    this.#known.set(list.sha256, parts);
    this.#byEnd.set(parts.at(-1)?.sha256 ?? "", { list, parts });
  }
}

/** The first items in lists of 64 on average; none when there are few. */
function listsOf(items: readonly ArchivedPart[]): ArchivedPart[][] {
  const lists: ArchivedPart[][] = [];
  if (items.length <= LISTED_MAX) return lists;
  let from = 0;
  for (const [at, item] of items.slice(0, -OPEN_MIN).entries()) {
    if (!endsList(item)) continue;
    lists.push(items.slice(from, at + 1));
    from = at + 1;
  }
  return lists;
}
