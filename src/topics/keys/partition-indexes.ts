import type { RecordSpans } from "../../base/bytes.ts";
import type { ProglogError } from "../../base/errors.ts";
import { KEY_INDEX_OFF } from "../definitions/settings.ts";
import { hashOfKey, type KeyHash } from "../records/key-hash.ts";
import type { KeySelector } from "../records/reads.ts";
import {
  hashAnyTombstone,
  hashDeletedKey,
  hashIndexed,
  indexedPrefixOf,
  PREFIX_DEPTH_MAX,
  prefixHasher,
} from "./indexed-hashes.ts";
import type { KeyFiles } from "./key-files.ts";
import { type IndexUse, KeyIndex, type KeyIndexOptions, type Pace } from "./key-index.ts";
import type { Source } from "./last-record.ts";

/** Where an index lists the records that a reader wants. */
export interface Listing {
  readonly index: KeyIndex;
  readonly hash: KeyHash;
  /** The bytes of the key or prefix that the hash covers. If they are not all, the index lists other records too. */
  readonly keyBytes: number;
  /** No longer prefix is indexed. */
  readonly isDeepest: boolean;
}

export interface TombstoneIndexes {
  /** Lists each tombstone under the hash of its key. */
  readonly byKey: KeyIndex;
  /** Lists all of them under `ANY_TOMBSTONE`. */
  readonly all: KeyIndex;
}

interface IndexesOptions extends Source {
  /** Those of the key index. The other indexes keep theirs beside them. */
  readonly files: KeyFiles;
  /** Called at the first search of the key index. */
  readonly onFirstRead: (() => void) | undefined;
  /** Whether the replica's files may have records that the topic has erased. */
  readonly hasErasedRecords: () => boolean;
}

/** All indexes of one replica: that of its keys, and those of prefixes and tombstones if its settings need them (ADR 105). */
export class PartitionIndexes {
  readonly keys: KeyIndex;
  /** It rises whenever the indexes of prefixes are replaced. */
  prefixVersion = 0;
  readonly #options: IndexesOptions;
  #all: readonly KeyIndex[];
  #delimiter = 0;
  /** By depth, from 1. */
  #prefixes: readonly KeyIndex[] = [];
  #tombstones: TombstoneIndexes | undefined;
  /** The deletion of the indexes of an earlier delimiter. */
  #retiring: Promise<unknown> | undefined;
  #gone: ProglogError | undefined;

  constructor(options: IndexesOptions) {
    const { files, reader, state, onFirstRead } = options;
    this.#options = options;
    const use = this.#useOfKeys;
    this.keys = new KeyIndex({ files, reader, state, onFirstRead, use, hash: hashIndexed });
    this.#all = [this.keys];
    this.followState();
  }

  readonly #useOfKeys = (): IndexUse => {
    const { settings, isReadByKey } = this.#options.state;
    if (settings.keyIndex === KEY_INDEX_OFF) return "off";
    return isReadByKey ? "kept" : "on-demand";
  };

  readonly #useOfTombstones = (): IndexUse => {
    const { state, hasErasedRecords } = this.#options;
    return state.settings.eraseDeletedKeys === 1 || hasErasedRecords() ? "kept" : "off";
  };

  /**
   * Creates and deletes indexes. It must be called after every change of the settings, of the flag `isReadByKey`, or of
   * the result of `hasErasedRecords`.
   * @returns whether a deletion has begun
   */
  followState(): boolean {
    const { settings } = this.#options.state;
    const delimiter = settings.keyIndex === KEY_INDEX_OFF ? 0 : (settings.prefixDelimiter ?? 0);
    const isRetiring = delimiter !== this.#delimiter && this.#prefixes.length > 0;
    if (delimiter !== this.#delimiter) this.#replacePrefixes(delimiter);
    if (this.#useOfTombstones() === "kept") this.#tombstones ??= this.#createTombstones();
    return this.#all.filter((index) => index.followState()).length > 0 || isRetiring;
  }

  #replacePrefixes(delimiter: number): void {
    const old = this.#prefixes;
    const retired = old.map((index) => Promise.all([index.discard(), index.close()]));
    this.#retiring = Promise.all([this.#retiring, ...retired]).then(() => undefined);
    this.#all = this.#all.filter((index) => !old.includes(index));
    this.#delimiter = delimiter;
    this.prefixVersion += 1;
    this.#prefixes = Array.from({ length: delimiter === 0 ? 0 : PREFIX_DEPTH_MAX }, (_, at) =>
      this.#create(`prefix-${delimiter}-${at + 1}`, prefixHasher(delimiter, at + 1), () => "kept"),
    );
  }

  #createTombstones(): TombstoneIndexes {
    return {
      byKey: this.#create("deleted", hashDeletedKey, this.#useOfTombstones),
      all: this.#create("tombstones", hashAnyTombstone, this.#useOfTombstones),
    };
  }

  #create(variant: string, hash: KeyIndexOptions["hash"], use: () => IndexUse): KeyIndex {
    const { files, reader, state } = this.#options;
    const index = new KeyIndex({ files: files.ofVariant(variant), reader, state, use, hash });
    if (this.#gone !== undefined) index.waiters.close(this.#gone);
    this.#all = [...this.#all, index];
    return index;
  }

  /** While the topic does not need them, their searches scan it. */
  get tombstones(): TombstoneIndexes {
    this.#tombstones ??= this.#createTombstones();
    return this.#tombstones;
  }

  /** @returns undefined if no index helps. For a prefix, the result changes with {@link prefixVersion} */
  listingOf({ key, isPrefix }: KeySelector): Listing | undefined {
    if (key.length === 0) return undefined;
    if (!isPrefix)
      return { index: this.keys, hash: hashOfKey(key), keyBytes: key.length, isDeepest: true };
    const { keyBytes, depth } = indexedPrefixOf(key, this.#delimiter);
    const index = this.#prefixes[depth - 1];
    const hash = hashOfKey(key.subarray(0, keyBytes));
    return index && { index, hash, keyBytes, isDeepest: depth === PREFIX_DEPTH_MAX };
  }

  /** The delimiter of the indexed prefixes; 0 if there are none. */
  get delimiter(): number {
    return this.#delimiter;
  }

  /** Whether any index is to be kept current. */
  get isWanted(): boolean {
    return this.#all.some((index) => index.isWanted);
  }

  /** See `KeyIndex.isBehind`. */
  get isBehind(): boolean {
    return this.#all.some((index) => index.isBehind);
  }

  /** Whether an index that all replicas keep is far behind. */
  get isFarBehind(): boolean {
    return this.#all.some((index) => index.isKept && index.isFarBehind);
  }

  /** The most offsets that an index which is behind has yet to scan. */
  get missingCount(): number {
    return Math.max(...this.#all.map((index) => (index.isBehind && index.missingCount) || 0));
  }

  /** Hot. See `KeyIndex.appended`. */
  appended(records: RecordSpans, firstOffset: number): void {
    for (const index of this.#all) index.appended(records, firstOffset);
  }

  /** Takes a step with each index, so that they read the same records one after the other. See `KeyIndex.catchUp`. */
  async catchUp(topicBytes: number, pace: Pace): Promise<"current" | "advanced" | "stuck"> {
    const results = new Set<string>();
    for (const index of this.#all)
      if (index.isWanted && this.#all.includes(index))
        results.add(await index.catchUp(topicBytes, pace));
    if (results.has("stuck")) return "stuck";
    return results.has("advanced") ? "advanced" : "current";
  }

  /** Another server's snapshot, or the end of a restore, has replaced the state. */
  reset(): void {
    for (const index of this.#all) index.reset();
    this.followState();
  }

  /** Forgets all keys, also those in files. */
  async discard(): Promise<void> {
    await Promise.all(this.#all.map((index) => index.discard()));
  }

  /** All records below `offset` are gone. */
  async freeBefore(offset: number): Promise<void> {
    for (const index of this.#all) await index.freeBefore(offset);
  }

  /** See `KeyFiles.scrub`. It also deletes the files of indexes whose deletion a crash has interrupted. */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<void> {
    for (const index of this.#all) if (this.#all.includes(index)) await index.scrub(pace);
    const isUsed = (variant: string) => this.#all.some((index) => index.variant === variant);
    await this.#options.files.removeVariants(isUsed);
  }

  /** Resolves when no file is being made, merged or deleted. */
  async idle(): Promise<void> {
    await Promise.all([this.#retiring, ...this.#all.map((index) => index.idle())]);
  }

  /** Fails all readers that wait, now and later. */
  failWaiters(error: ProglogError): void {
    this.#gone ??= error;
    for (const { waiters } of this.#all) waiters.close(error);
  }

  async close(): Promise<void> {
    await Promise.all([this.#retiring, ...this.#all.map((index) => index.close())]);
  }
}
