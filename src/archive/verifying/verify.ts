/* Finds damage in the archive of a topic or a cluster. Nothing here writes. */

import { setImmediate } from "node:timers/promises";
import {
  bytesEqual,
  concat,
  EMPTY_BYTES,
  MalformedBytesError,
  readVarint,
} from "../../base/bytes.ts";
import { hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { decodeBlock, decompressedBytesOf } from "../../storage/record-block.ts";
import { findList } from "../format/cluster-archive.ts";
import { damagedObject, isUnreadable, readObject } from "../format/damaged-objects.ts";
import {
  fromAnyCopy,
  originalOf,
  READ_BYTES,
  readRanges,
  WRONG_SIZE,
} from "../format/hashed-objects.ts";
import {
  type ArchivedPart,
  directoryOf,
  encodePart,
  Heads,
  padded,
  type StoredHead,
} from "../format/heads.ts";
import { PartitionArchive } from "../format/partition-archive.ts";
import type { StateObject } from "../format/state-layout.ts";
import { hashInSteps } from "../stores/hashing.ts";
import { type ArchiveStore, isCold } from "../stores/store.ts";

/** The longest varint. */
const LENGTH_BYTES_MAX = 10;

export interface Damage {
  /** "orphans" stands for several parts (see `Orphans`), and its key is their directory. */
  readonly kind: "head" | "state" | "list" | "part" | "orphans";
  readonly key: string;
  /** Such as "it is missing". */
  readonly why: string;
  /** For a part or a list: its offsets, size and hash. */
  readonly part?: ArchivedPart | undefined;
  /** The last backup needs the object. Otherwise only restores of an earlier time do. */
  readonly isCurrent: boolean;
  /** For a head: the store fails to read it, so it may be intact. */
  readonly isUnreadable?: true;
}

export interface CheckOptions {
  /** Objects that are read at the same time; default: 1. */
  readonly concurrency?: number;
  /** Is awaited after each read, so it can limit the rate. `bytes` is 0 for a head. */
  readonly onRead?: (bytes: number) => Promise<void> | void;
}

/** For people, to follow the name of a topic and a colon. */
export function describeDamage({ kind, key, why, part, isCurrent }: Damage): string {
  const offsets = part === undefined ? "" : ` with offsets ${part.first} to ${part.end - 1}`;
  const affected = isCurrent ? "The last backup needs it" : "The last backup does not need it";
  if (kind === "orphans") return `in "${key}", ${why}. ${affected}`;
  return `the ${kind} "${key}"${offsets} is damaged: ${why}. ${affected}`;
}

/**
 * The objects that the newest intact head of a partition refers to. A writer may merge and delete objects meanwhile, so what
 * the methods find is only a suspicion until {@link confirm} has seen it again under a newer head.
 */
export class PartitionCheck {
  readonly archive: PartitionArchive;
  /** Of all generations, each once, by their keys. That is the order of their offsets. */
  readonly parts: readonly ArchivedPart[];
  /** Damaged lists and orphans, which show while the parts are collected. */
  readonly #listDamage: readonly Damage[];
  readonly #current: ReadonlySet<string>;
  readonly #options: CheckOptions;
  /** What the heads that were read need for their states, by keys. */
  readonly #states = new Map<string, { readonly object: StateObject; isCurrent: boolean }>();

  private constructor(
    archive: PartitionArchive,
    parts: readonly ArchivedPart[],
    current: ReadonlySet<string>,
    listDamage: readonly Damage[],
    options: CheckOptions,
  ) {
    this.archive = archive;
    this.parts = parts;
    this.#current = current;
    this.#listDamage = listDamage;
    this.#options = options;
  }

  /** @throws what the store throws, and never ARCHIVE_DAMAGED, as all methods */
  static async open(
    store: ArchiveStore,
    clusterId: string,
    topicId: number,
    options: CheckOptions = {},
  ): Promise<PartitionCheck> {
    const archive = await PartitionArchive.openToVerify(store, clusterId, topicId);
    const head = archive.heads.newest;
    const parts = new Map<string, ArchivedPart>();
    const current = new Set<string>();
    const damage = new Map<string, Damage>();
    for (const records of [...(head?.earlier ?? []), head?.renewal, head]) {
      if (records === undefined) continue;
      const listed = await archive.readLists(records, (part, error) => {
        const key = archive.keyOf(part);
        const isCurrent = records === head;
        damage.set(key, { kind: "list", key, why: whyOf(error), part, isCurrent });
      });
      for (const part of listed) {
        const key = archive.keyOf(part);
        parts.set(key, part);
        if (records === head && part.end > (head.state?.startOffset ?? 0)) current.add(key);
      }
    }
    if (head?.orphans !== undefined) {
      const key = `${archive.directory}parts/`;
      const why = `a lost manifest listed records between offsets ${head.orphans.first} and ${head.orphans.end - 1} that cannot be restored without it`;
      damage.set(key, { kind: "orphans", key, why, isCurrent: false });
    }
    const sorted = [...parts].sort(([left], [right]) => (left < right ? -1 : 1));
    const ordered = sorted.map(([, part]) => part);
    return new PartitionCheck(archive, ordered, current, [...damage.values()], options);
  }

  /** The newest intact one. */
  get head(): StoredHead | undefined {
    return this.archive.heads.newest;
  }

  /** Reads the heads that `isWanted` selects by their keys and the number of newer ones. */
  checkHeads(isWanted: (key: string, age: number) => boolean): Promise<readonly Damage[]> {
    const { store, directory, states } = this.archive;
    return checkHeads<StoredHead>(
      store,
      `${directory}heads/`,
      this.#options,
      isWanted,
      (head, age) => {
        for (const object of head.state?.large?.objects ?? []) {
          const key = states.keyOf(object);
          const isCurrent = age === 0 || this.#states.get(key)?.isCurrent === true;
          this.#states.set(key, { object, isCurrent });
        }
      },
    );
  }

  /** Checks the state objects of the heads that {@link checkHeads} has read. @param isFull false: only their sizes */
  async checkStates(
    isFull: boolean,
    isWanted = (_key: string) => true,
  ): Promise<readonly Damage[]> {
    const { states } = this.archive;
    const wanted = [...this.#states].filter(([key]) => isWanted(key));
    const listed = isFull || wanted.length === 0 ? [] : await states.list();
    const sizes = new Map(listed.map(({ key, bytes }) => [key, bytes]));
    const found: Damage[] = [];
    await forEachOf(
      wanted,
      this.#options.concurrency ?? 1,
      async ([key, { object, isCurrent }]) => {
        const [, bytes] = object;
        if (sizes.get(key) === bytes) return;
        await states.read(object).catch((error) => {
          if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
          found.push({ kind: "state", key, why: whyOf(error), isCurrent });
        });
        await this.#options.onRead?.(bytes);
      },
    );
    return found;
  }

  /** Finds damaged lists, and parts that are missing or have another size. It reads no part. */
  async checkListing(): Promise<readonly Damage[]> {
    const missing = await this.archive.findMissing(this.parts);
    return [...this.#listDamage, ...missing.map((part) => this.#damageOf(part, WRONG_SIZE))];
  }

  /** Finds the parts that a restore cannot read until they are retrieved from their storage class. */
  async checkStorageClasses(): Promise<readonly Damage[]> {
    const { store, directory } = this.archive;
    const why = "it must be retrieved from its storage class before it can be read";
    const cold = new Set<string>();
    for await (const { key, hasColdClass } of store.list(`${directory}parts/`))
      if (hasColdClass) cold.add(originalOf(key));
    const suspects = this.parts
      .map((part) => this.#damageOf(part, why))
      .filter(({ key }) => cold.has(key));
    const found: Damage[] = [];
    await forEachOf(suspects, this.#options.concurrency ?? 1, async (suspect) => {
      // A retrieved object keeps its class.
      const probe = (copy: string) => readObject(store, copy, { start: 0, end: 1 });
      await fromAnyCopy(store, suspect.key, probe).catch((error) => {
        if (isCold(error)) found.push(suspect);
        else if (hasReason(error, "ARCHIVE_DAMAGED")) found.push({ ...suspect, why: whyOf(error) });
        else throw error;
      });
    });
    return found;
  }

  /** Reads every byte of the parts. */
  async checkParts(parts: readonly ArchivedPart[]): Promise<readonly Damage[]> {
    const found: Damage[] = [];
    await forEachOf(parts, this.#options.concurrency ?? 1, async (part) => {
      const why = await this.#read(part);
      if (why !== undefined) found.push(this.#damageOf(part, why));
    });
    return found;
  }

  /** Those of the suspects that the newest head still refers to, and that are still damaged, by their keys. */
  async confirm(suspects: readonly Damage[]): Promise<readonly Damage[]> {
    if (suspects.length === 0) return [];
    const { store, clusterId, topicId } = this.archive;
    const now = await PartitionCheck.open(store, clusterId, topicId, this.#options);
    const keys = new Set(suspects.map(({ key }) => key));
    const isSuspect = (key: string) => keys.has(key);
    const parts = now.parts.filter((part) => isSuspect(now.archive.keyOf(part)));
    const missing = new Set(await now.archive.findMissing(parts));
    const hasStates = suspects.some(({ kind }) => kind === "state");
    const found = [
      ...(await now.checkHeads((key) => hasStates || isSuspect(key))),
      ...(await now.checkStates(true, isSuspect)),
      ...now.#listDamage.filter(({ key }) => isSuspect(key)),
      ...[...missing].map((part) => now.#damageOf(part, WRONG_SIZE)),
      ...(await now.checkParts(parts.filter((part) => !missing.has(part)))),
    ];
    return found.sort((left, right) => (left.key < right.key ? -1 : 1));
  }

  #damageOf(part: ArchivedPart, why: string): Damage {
    const key = this.archive.keyOf(part);
    return { kind: "part", key, why, part, isCurrent: this.#current.has(key) };
  }

  /** @returns what is wrong with the part */
  async #read(part: ArchivedPart): Promise<string | undefined> {
    const { store } = this.archive;
    try {
      return await fromAnyCopy(store, this.archive.keyOf(part), async (key) => {
        const blocks = new BlockCheck(part);
        const sha256 = await hashInSteps(this.#ranges(key, part, blocks));
        if (sha256 !== part.sha256) throw damagedObject(store, key, "checksum mismatch");
        return blocks.flaw;
      });
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      await this.#options.onRead?.(0);
      return whyOf(error);
    }
  }

  /** The bytes of a part, which `blocks` gets too. */
  async *#ranges(
    key: string,
    part: ArchivedPart,
    blocks: BlockCheck,
  ): AsyncGenerator<Uint8Array, void, void> {
    for await (const bytes of readRanges(this.archive.store, key, part.bytes)) {
      await this.#options.onRead?.(bytes.length);
      await blocks.add(bytes);
      yield bytes;
    }
  }
}

/** Checks that the bytes of a part are blocks that decode, and that cover its offsets without a gap. */
class BlockCheck {
  byteCount = 0;
  readonly #part: ArchivedPart;
  #nextOffset: number;
  /** The beginning of a block that continues in the next piece. */
  #rest: Uint8Array = EMPTY_BYTES;
  #flaw: string | undefined;

  constructor(part: ArchivedPart) {
    this.#part = part;
    this.#nextOffset = part.first;
  }

  /** What is wrong, once all pieces have been added. */
  get flaw(): string | undefined {
    const isComplete = this.#rest.length === 0 && this.#nextOffset === this.#part.end;
    return this.#flaw ?? (isComplete ? undefined : `its blocks end at offset ${this.#nextOffset}`);
  }

  async add(piece: Uint8Array): Promise<void> {
    let decompressedBytes = 0;
    let position = 0;
    if (this.byteCount === 0) {
      const [header = EMPTY_BYTES] = encodePart([]);
      position = header.length;
      const isPart = bytesEqual(piece.subarray(0, position), header);
      if (!isPart) this.#flaw = "it is not a part of an archived topic";
    }
    this.byteCount += piece.length;
    const length = { value: 0, next: -1 };
    while (this.#flaw === undefined && position < piece.length) {
      const rest = this.#rest;
      const start = [
        rest.subarray(0, LENGTH_BYTES_MAX),
        piece.subarray(position, position + LENGTH_BYTES_MAX),
      ];
      const prefix = concat(start);
      readVarint(prefix, 0, length);
      if (length.next < 0 ? prefix.length >= LENGTH_BYTES_MAX : length.value > this.#part.bytes) {
        this.#flaw = `the block at offset ${this.#nextOffset} has an impossible length`;
        return;
      }
      const framedBytes = length.next < 0 ? LENGTH_BYTES_MAX : length.next + length.value;
      const taken = piece.subarray(position, position + framedBytes - rest.length);
      position += taken.length;
      this.#rest = rest.length === 0 ? taken : concat([rest, taken]);
      if (this.#rest.length < framedBytes) return;
      const block = this.#rest.subarray(length.next);
      this.#flaw = this.#check(block);
      this.#rest = EMPTY_BYTES;
      decompressedBytes += decompressedBytesOf(block);
      if (decompressedBytes < READ_BYTES) continue;
      // A piece can decompress to gigabytes, and a server must continue to serve.
      await setImmediate();
      decompressedBytes = 0;
    }
  }

  #check(bytes: Uint8Array): string | undefined {
    try {
      const { firstOffset, endOffset } = decodeBlock(bytes);
      if (firstOffset !== this.#nextOffset) {
        return `a block begins at offset ${firstOffset}, expected ${this.#nextOffset}`;
      }
      this.#nextOffset = endOffset;
      return undefined;
    } catch (error) {
      if (!(error instanceof MalformedBytesError)) throw error;
      return `the block at offset ${this.#nextOffset} cannot be decoded (${error.message})`;
    }
  }
}

/**
 * Reads the heads in a directory. One that a writer deletes meanwhile is not damage.
 * @param isWanted gets the key of a head, and the number of newer ones
 */
async function checkHeads<T extends { readonly clusterId: string; readonly topicId?: number }>(
  store: ArchiveStore,
  directory: string,
  { concurrency = 1, onRead }: CheckOptions,
  isWanted: (key: string, age: number) => boolean = () => true,
  onHead: (head: T, age: number) => void = () => {},
): Promise<readonly Damage[]> {
  const heads = new Heads<T>(store, directory);
  const found: Damage[] = [];
  const sequences = (await heads.sequences()).toReversed();
  await forEachOf([...sequences.entries()], concurrency, async ([age, sequence]) => {
    const key = `${directory}${padded(sequence)}`;
    if (!isWanted(key, age)) return;
    const flaw = await heads.find(sequence).then(
      (head) => {
        const owner = head?.topicId === undefined ? "cluster" : `topics/${head.topicId}`;
        const isForeign = head !== undefined && !directory.endsWith(`/${owner}/heads/`);
        if (head !== undefined && !isForeign) onHead(head, age);
        return isForeign ? { why: "it belongs in another directory" } : undefined;
      },
      (error) => {
        if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
        return { why: whyOf(error), ...(isUnreadable(error) && { isUnreadable: true as const }) };
      },
    );
    await onRead?.(0);
    if (flaw !== undefined) found.push({ kind: "head", key, ...flaw, isCurrent: age === 0 });
  });
  return found.sort((left, right) => (left.key < right.key ? -1 : 1));
}

/** Reads all lists of topics that a cluster has saved. */
export async function checkClusterLists(
  store: ArchiveStore,
  clusterId: string,
  options: CheckOptions = {},
): Promise<readonly Damage[]> {
  const directory = `${directoryOf(clusterId, undefined)}heads/`;
  const suspects = new Set((await checkHeads(store, directory, options)).map(({ key }) => key));
  const found =
    suspects.size === 0
      ? []
      : await checkHeads(store, directory, options, (key) => suspects.has(key));
  // The listing does not show a newest list that is missing.
  const { damage } = await findList(store, clusterId);
  const key = `${damage?.metadata["key"]}`;
  if (damage === undefined || found.some((one) => one.key === key)) return found;
  return [...found, { kind: "head", key, why: whyOf(damage), isCurrent: true }];
}

/** The end of the message of `damagedObject`. */
export function whyOf({ message }: Error): string {
  return message.replace(/^.* is corrupt: /s, "");
}
