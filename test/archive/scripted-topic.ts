import assert from "node:assert/strict";
import { backUpCluster } from "../../src/archive/format/cluster-archive.ts";
import {
  type ArchivedPart,
  type ArchiveHead,
  directoryOf,
  hashOf,
  type StoredHead,
} from "../../src/archive/format/heads.ts";
import { encodeList, toStored } from "../../src/archive/format/part-lists.ts";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import type { PartitionSource } from "../../src/archive/format/partition-source.ts";
import { RestorePlanner } from "../../src/archive/restoring/restore-plan.ts";
import type { ArchiveStore } from "../../src/archive/stores/store.ts";
import { Upload } from "../../src/archive/upload.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { DAY_MS } from "../../src/base/units.ts";
import {
  type ArchivedBlock,
  type CapturedPartition,
  encodeBlock,
} from "../../src/storage/record-block.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { MemoryStore } from "./memory-store.ts";

/** The fields of a topic that decide what its blocks contain. */
interface Content {
  readonly removed?: readonly number[];
  readonly value?: string;
  /** By offset. Any other record was appended at ten times its offset. */
  readonly timesUs?: Readonly<Record<number, number>>;
}

export function blockOf(
  firstOffset: number,
  endOffset: number,
  { removed = [], value = "value", timesUs = {} }: Content = {},
): Uint8Array {
  const offsets = Float64Array.from(
    { length: endOffset - firstOffset },
    (_, at) => firstOffset + at,
  ).filter((offset) => !removed.includes(offset));
  return encodeBlock({
    firstOffset,
    endOffset,
    offsets,
    count: offsets.length,
    appendTimesUs: offsets.map((offset) => timesUs[offset] ?? 10 * offset),
    bytes: Buffer.alloc(value.length * offsets.length, value),
    starts: Uint32Array.from(offsets, (_, at) => at * value.length),
    ends: Uint32Array.from(offsets, (_, at) => (at + 1) * value.length),
  });
}

/** Such as `0-2 2-6`, with exclusive ends. */
export function rangesOf(ranges: readonly { first: number; end: number }[] = []): string {
  return ranges.map(({ first, end }) => `${first}-${end}`).join(" ");
}

export const NO_TRANSACTION_OPEN = {
  lastUseUs: 1,
  hasConsumers: false,
  logEndOffset: 0,
  heldCount: 0,
};

/**
 * A topic of the cluster `c` without a server, and its archive. A test sets the fields, and so
 * reaches in one step what takes a real topic a race or weeks. Its blocks have two offsets.
 */
export class ScriptedTopic implements PartitionSource, Content {
  readonly clusterId = "c";
  topicId = 1;
  name = "t";
  store = new MemoryStore();
  startOffset = 0;
  nextOffset = 0;
  compactedTo = 0;
  marksBefore = 0;
  timeResets: number[] = [];
  removed: number[] = [];
  value = "value";
  timesUs: Record<number, number> = {};
  /** Override the results of {@link capture} and {@link read}. */
  captured: Partial<CapturedPartition> = {};
  blockFields: Partial<ArchivedBlock> = {};
  beforeRead: (firstOffset: number) => unknown = () => {};

  with(fields: Partial<ScriptedTopic>): this {
    return Object.assign(this, fields);
  }

  /** Its time is 5 µs after the last record. */
  async capture(): Promise<CapturedPartition> {
    const { clusterId, name, nextOffset, startOffset, topicId } = this;
    const lastAppendTimeUs = this.timesUs[nextOffset - 1] ?? 10 * Math.max(0, nextOffset - 1);
    const state = new PartitionState({ ...this, settings: {}, lastAppendTimeUs }).encode();
    const rest = { timeUs: lastAppendTimeUs + 5, diskBytes: 0, topicsMade: 99 };
    return { clusterId, topicId, name, startOffset, nextOffset, state, ...rest, ...this.captured };
  }

  async read(first: number, end: number): Promise<ArchivedBlock> {
    await this.beforeRead(first);
    if (first < this.startOffset || first >= this.nextOffset)
      throw new ProglogError("OFFSET_OUT_OF_RANGE", `The topic lacks offset ${first}`);
    const endOffset = Math.min(end, first + 2);
    return {
      block: blockOf(first, endOffset, this),
      endOffset,
      marksBefore: this.marksBefore,
      ...this.blockFields,
    };
  }

  open(): Promise<PartitionArchive> {
    return PartitionArchive.openToWrite(this.store, this.clusterId, this.topicId);
  }

  async head(): Promise<ArchiveHead> {
    return (await this.open()).head ?? assert.fail("The archive has no head");
  }

  async beginUpload(): Promise<Upload> {
    return new Upload(await this.open(), await this.capture(), this, DAY_MS);
  }

  /** Grows to each of these ends, and uploads a part and a head. The first upload writes two heads. */
  async save(...ends: number[]): Promise<this> {
    for (const nextOffset of ends)
      assert.ok(await (await this.with({ nextOffset }).beginUpload()).run());
    return this;
  }

  /** Writes the next head as another writer would. */
  async amend(
    changes: { [Name in keyof StoredHead]?: StoredHead[Name] | undefined } = {},
  ): Promise<this> {
    const { heads } = await this.open();
    assert.ok(await heads.commit({ ...heads.newest, ...changes } as StoredHead));
    return this;
  }

  /** Uploads a part that no head lists. */
  async putPart(first: number, end: number, content: Content = this): Promise<ArchivedPart> {
    return await (await this.open()).putPart([blockOf(first, end, content)], { first, end });
  }

  /** Writes a head that names its parts through a list. @returns the key of the list */
  async moveToList(): Promise<string> {
    const body = encodeList((await this.head()).parts);
    const list = { first: 0, end: this.nextOffset, bytes: body.length, sha256: hashOf([body]) };
    const key = (await this.open()).keyOf(list);
    await this.store.put(key, body);
    await this.amend({ parts: [], lists: [[toStored(list)]] });
    return key;
  }

  keys(directory: string): string[] {
    const prefix = directoryOf(this.clusterId, this.topicId) + directory;
    return [...this.store.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
  }

  /** Changes the last byte of an object. @returns its key */
  damage(directory: string, at = -1): string {
    const key =
      this.keys(directory).at(at) ?? assert.fail(`There is no such object in ${directory}`);
    const bytes = this.store.objects.get(key) ?? assert.fail();
    this.store.objects.set(key, bytes.with(-1, (bytes.at(-1) ?? 0) ^ 1));
    return key;
  }

  lose(directory: string, from?: number, to?: number): this {
    for (const key of this.keys(directory).slice(from, to)) this.store.objects.delete(key);
    return this;
  }

  /** Writes a head whose state is in an object, as a large one is. */
  async moveStateToObject(): Promise<this> {
    const [{ heads, states }, { state: bytes }] = [await this.open(), await this.capture()];
    const object = [hashOf([bytes]), bytes.length] as const;
    await this.store.put(states.keyOf(object), bytes);
    const large = {
      objects: [object],
      extents: [[0, 0, bytes.length] as const],
      inHead: "",
      sha256: object[0],
    };
    return await this.amend({ state: { ...(heads.newest?.state ?? assert.fail()), large } });
  }

  async planner(): Promise<RestorePlanner> {
    const archive = await PartitionArchive.openToRestore(this.store, this.clusterId, this.topicId);
    return RestorePlanner.of(archive) ?? assert.fail("The archive has no backup");
  }
}

/** See {@link ScriptedTopic.save}. */
export function savedTopic(...ends: number[]): Promise<ScriptedTopic> {
  return new ScriptedTopic().save(...ends);
}

/** Saves a list of the cluster `c`. @param ids by the names of the topics */
export function saveList(
  store: ArchiveStore,
  timeUs: number,
  ids: Record<string, number> = {},
  access?: string,
) {
  const topics = Object.entries(ids).map(([name, topicId]) => ({ name, topicId }));
  return backUpCluster(store, "c", DAY_MS, async () => ({
    clusterId: "c",
    timeUs,
    topics,
    access,
  }));
}
