import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import {
  type Decoded,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
  wordOf,
} from "../../base/codec.ts";
import { assert } from "../../base/errors.ts";
import { DAY_MS } from "../../base/units.ts";
import type { Refusal } from "../errors.ts";
import { USED_TOPIC } from "./commands.ts";
import { exceeded } from "./errors.ts";

export const TRANSACTIONAL_IDS_MAX = 100_000;
export const TRANSACTIONAL_ID_LIFETIME_MS = 7 * DAY_MS;
/** An ID is not evicted sooner after its last use, so that its producer can learn the outcome of its commit. */
export const EVICTION_IDLE_MS = 15 * 60_000;
/** A caller gets new IDs until it uses this multiple of what is free. The rest is for transactions and other callers. */
const OWNER_WEIGHT = 7;
/** In UTF-16 code units. */
export const TRANSACTIONAL_ID_LENGTH_MAX = 512;
export const TRANSACTION_TIMEOUT_MS_MAX = 3_600_000;

/** The memory of an ID and of each of its topics beside their texts, and that of each partition of its transaction. */
const ID_BYTES = 768;
const TOPIC_BYTES = 96;
const PARTITION_BYTES = 16;

const TRANSACTIONAL_ID = struct({
  name: TEXT,
  producerId: INTEGER,
  epoch: INTEGER,
  timeoutMs: INTEGER,
  usedUs: INTEGER,
  /** The caller that initialized it last, and a digest of that caller's grants. */
  owner: TEXT,
  scope: TEXT,
  topics: listOf(USED_TOPIC),
  /** Rises when one of the three fields above changes. They decide who may take the ID over. */
  revision: INTEGER,
  /** The epoch before the present one and what ended it, unless another instance of the producer has taken over. */
  previous: optional(
    struct({
      producerId: INTEGER,
      epoch: INTEGER,
      cause: wordOf("end of an epoch", { init: 1, commit: 2, abort: 3, timeout: 4 }),
    }),
  ),
  open: optional(struct({ number: INTEGER, beginUs: INTEGER, partitionIds: listOf(INTEGER) })),
  /** The transaction that was decided last. */
  last: optional(struct({ number: INTEGER, isCommitted: FLAG, isOfThisEpoch: FLAG })),
});

/** What the coordinator knows about one transactional producer of Kafka's protocol. */
export type TransactionalId = Decoded<typeof TRANSACTIONAL_ID>;

const TABLE = struct({ lastNumber: INTEGER, ids: listOf(TRANSACTIONAL_ID) });

export interface IdLimits {
  readonly bytesMax: number;
  /** Without it, any idle ID is evicted without a trace, as at feature level 15. */
  readonly keepsFences?: boolean;
}

interface OwnerUse {
  /** The IDs without an open transaction, least recently used first. */
  readonly idle: Set<TransactionalId>;
  bytes: number;
  openBytes: number;
}

/** Stores the transactional IDs within their limits: a part of `TopicState`. `kafka-rules.ts` decides how they change. */
export class TransactionalIdTable {
  /** Least recently used first. */
  readonly #all = new Map<string, TransactionalId>();
  readonly #open = new Map<number, TransactionalId>();
  readonly #owners = new Map<string, OwnerUse>();
  #bytes = 0;
  #lastNumber = 0;
  #evictedUs = 0;

  get isUnused(): boolean {
    return this.#all.size === 0 && this.#lastNumber === 0 && this.#evictedUs === 0;
  }

  /** The latest use of an ID that was evicted and would not have expired yet; 0 if there is none. */
  get evictedUs(): number {
    return this.#evictedUs;
  }

  get all(): ReadonlyMap<string, TransactionalId> {
    return this.#all;
  }

  /** The IDs that have an open transaction, by its number. */
  get open(): ReadonlyMap<number, TransactionalId> {
    return this.#open;
  }

  get memoryBytes(): number {
    return this.#bytes;
  }

  /** Infinity if every ID has an open transaction, and none was evicted. */
  get oldestIdUs(): number {
    const evictedUs = this.#evictedUs || Number.POSITIVE_INFINITY;
    for (const { open, usedUs } of this.#all.values())
      if (open === undefined) return Math.min(usedUs, evictedUs);
    return evictedUs;
  }

  /** Numbers follow the clock, so that even a coordinator that has lost its last entries repeats none. */
  takeNumber(clockUs: number): number {
    this.#lastNumber = Math.max(this.#lastNumber + 1, clockUs);
    return this.#lastNumber;
  }

  /** As {@link set}, for an ID that may have grown. It evicts other IDs if necessary, but only those that `mayEvict`. */
  admit(
    id: TransactionalId,
    { bytesMax, keepsFences }: IdLimits,
    mayEvict: (id: TransactionalId) => boolean,
  ): Refusal | undefined {
    const before = this.#all.get(id.name);
    const openBytes =
      (this.#owners.get(id.owner)?.openBytes ?? 0) - (before?.open ? bytesOf(before) : 0);
    if (id.open !== undefined && openBytes + bytesOf(id) > bytesMax / 2)
      return exceeded("bytes of one caller's open transactions", Math.floor(bytesMax / 2));
    const growth = bytesOf(id) - (before === undefined ? 0 : bytesOf(before));
    const countMax = TRANSACTIONAL_IDS_MAX - Number(before === undefined);
    // A leader with a lower limit than its predecessor stops the growth, and does not evict the difference.
    const keptMax = Math.max(bytesMax, this.#bytes);
    const formerBytes = this.#bytes;
    const exceedsShare = () =>
      keepsFences &&
      before === undefined &&
      this.#bytes + growth > formerBytes &&
      !this.#isWithinShare(id, bytesMax);
    const usedUsMax = keepsFences ? id.usedUs - EVICTION_IDLE_MS * 1_000 : Number.POSITIVE_INFINITY;
    while (this.#bytes + growth > keptMax || this.#all.size > countMax || exceedsShare()) {
      const victim = this.#victimFor(id, usedUsMax, mayEvict);
      if (victim === undefined) return exceeded("bytes of transactional IDs", bytesMax);
      assert(victim.open === undefined, "An ID with an open transaction is evicted");
      this.delete(victim.name);
      if (keepsFences) this.#evictedUs = Math.max(this.#evictedUs, victim.usedUs);
    }
    this.set(id);
    return undefined;
  }

  set(id: TransactionalId): void {
    this.delete(id.name);
    this.#all.set(id.name, id);
    const { idle } = this.#count(id, 1);
    if (id.open === undefined) idle.add(id);
    else this.#open.set(id.open.number, id);
  }

  delete(name: string): void {
    const id = this.#all.get(name);
    if (id === undefined) return;
    this.#all.delete(name);
    this.#count(id, -1).idle.delete(id);
    if (id.open !== undefined) this.#open.delete(id.open.number);
  }

  expire(beforeUs: number): void {
    if (this.#evictedUs < beforeUs) this.#evictedUs = 0;
    for (const { name, open, usedUs } of this.#all.values())
      if (open === undefined && usedUs < beforeUs) this.delete(name);
  }

  /** Bytes: see {@link TABLE}. {@link evictedUs} follows as a varint, unless it is 0. */
  encode(writer: ByteWriter): void {
    TABLE.write(writer, { lastNumber: this.#lastNumber, ids: [...this.#all.values()] });
    if (this.#evictedUs > 0) writer.varint(this.#evictedUs);
  }

  static decode(reader: ByteReader): TransactionalIdTable {
    const { lastNumber, ids } = TABLE.read(reader);
    const table = new TransactionalIdTable();
    table.#lastNumber = lastNumber;
    if (reader.remaining > 0) table.#evictedUs = reader.varint();
    for (const id of ids) table.set(id);
    return table;
  }

  #count(id: TransactionalId, sign: 1 | -1): OwnerUse {
    const use = this.#owners.get(id.owner) ?? { idle: new Set(), bytes: 0, openBytes: 0 };
    const bytes = sign * bytesOf(id);
    this.#bytes += bytes;
    use.bytes += bytes;
    if (id.open !== undefined) use.openBytes += bytes;
    assert(
      use.openBytes >= 0 && use.openBytes <= use.bytes && use.bytes <= this.#bytes,
      "One caller has %s bytes of open IDs and %s bytes of IDs, of %s in total",
      use.openBytes,
      use.bytes,
      this.#bytes,
    );
    if (use.bytes === 0) this.#owners.delete(id.owner);
    else this.#owners.set(id.owner, use);
    return use;
  }

  #isWithinShare(added: TransactionalId, bytesMax: number): boolean {
    const use = this.#owners.get(added.owner);
    const bytes = bytesOf(added);
    return (
      (use?.bytes ?? 0) + bytes <= OWNER_WEIGHT * (bytesMax - this.#bytes - bytes) &&
      (use?.idle.size ?? 0) < OWNER_WEIGHT * (TRANSACTIONAL_IDS_MAX - this.#all.size)
    );
  }

  /** The oldest idle ID of the caller that uses the most memory, or else of the caller that needs the room. */
  #victimFor(
    { name, owner }: TransactionalId,
    usedUsMax: number,
    mayEvict: (id: TransactionalId) => boolean,
  ) {
    let [largest, mostBytes] = ["", 0];
    // The order of this map differs between replicas, so names break ties.
    for (const [other, { bytes }] of this.#owners) {
      if (bytes > mostBytes || (bytes === mostBytes && other < largest))
        [largest, mostBytes] = [other, bytes];
    }
    for (const candidate of [largest, owner]) {
      for (const id of this.#owners.get(candidate)?.idle ?? []) {
        if (id.usedUs > usedUsMax) break;
        if (id.name !== name && mayEvict(id)) return id;
      }
    }
    return undefined;
  }
}

function bytesOf({ name, open, owner, scope, topics }: TransactionalId): number {
  let bytes = ID_BYTES + 2 * (name.length + owner.length) + scope.length;
  for (const { topic } of topics) bytes += TOPIC_BYTES + topic.length;
  return bytes + (open?.partitionIds.length ?? 0) * PARTITION_BYTES;
}
