/*
 * What the leaders of partitions ask each other about transactions, with PeerService.CallTransactions. One such call
 * carries several requests. What a kind of request holds never changes: something new needs a new kind.
 */

import {
  BYTES,
  type Codec,
  type Decoded,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
  wordOf,
} from "../../base/codec.ts";
import { TRANSACTION_SETTLEMENT } from "../../topics/groups/commands.ts";
import { PENDING_OFFSET } from "../../topics/groups/kafka-offsets.ts";
import { FOUND_IDS } from "../../topics/records/annotations.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";
import { SPLIT } from "../../topics/state/splits.ts";
import {
  TRANSACTION_KEY,
  TRANSACTIONAL_PRODUCER,
  USED_TOPIC,
} from "../../topics/transactions/commands.ts";
import { DECISION } from "../../topics/transactions/decisions.ts";
import { PeerProtocol, type RequestIn, type ResponseIn } from "../peers/protocol.ts";

/** A transactional producer of Kafka's protocol that wants to use a partition. */
const CLAIM = struct({
  producer: TRANSACTIONAL_PRODUCER,
  owner: TEXT,
  /**
   * - `verify`: the producer must have added the partition, as for a Produce of version 1.
   * - `extend`: it must have begun the transaction, as for a TxnOffsetCommit of version 1.
   * - `begin`: the request begins a transaction if none is open, as in version 2.
   */
  mode: wordOf("way to join a transaction", { verify: 1, extend: 2, begin: 3 }),
});

export type Claim = Decoded<typeof CLAIM>;

/** See `TransactionSummary` and `OpenTransaction` in the API. */
const SUMMARY = struct({ count: INTEGER, oldestAgeMs: INTEGER, heldBackRecords: INTEGER });
const DESCRIBED = struct({
  key: TRANSACTION_KEY,
  owner: TEXT,
  transactionalId: optional(TEXT),
  ageMs: INTEGER,
  firstOffset: optional(INTEGER),
  heldBackRecords: INTEGER,
});

export type TransactionSummary = Decoded<typeof SUMMARY>;
export type DescribedTransaction = Decoded<typeof DESCRIBED>;

/** As `BYTES`, but without a copy. No budget counts the records of a peer's call, so they must be in memory only once. */
const VIEW: Codec<Uint8Array> = { write: BYTES.write, read: (reader) => reader.sized() };

const CONDITIONS = listOf(struct({ since: INTEGER, keys: listOf(BYTES) }));
const PART = {
  partitionId: INTEGER,
  records: listOf(VIEW),
  conditions: CONDITIONS,
  readOnly: CONDITIONS,
};
const OPTIONS: Codec<readonly RecordOptions[]> = listOf(
  struct({
    index: INTEGER,
    id: optional(TEXT),
    delayMs: optional(INTEGER),
    notBeforeUs: optional(INTEGER),
  }),
);
const APPEND = {
  key: TRANSACTION_KEY,
  writer: optional(TEXT),
  conditions: CONDITIONS,
  records: listOf(VIEW),
};
const RANGE = { firstOffset: INTEGER, lastOffset: INTEGER };
const ATTEMPT = { id: TEXT, retryAgeMs: optional(INTEGER), writer: optional(TEXT) };
const COMMITTED = optional(listOf(struct({ partitionId: INTEGER, ...RANGE })));
const DUPLICATES = listOf(struct({ index: INTEGER, offset: INTEGER }));
const EXTENDED_ATTEMPT = {
  ...ATTEMPT,
  parts: optional(listOf(struct({ ...PART, options: optional(OPTIONS) }))),
  input: optional(struct({ partitionId: INTEGER, settlement: TRANSACTION_SETTLEMENT })),
};
const REPORTED = optional(
  listOf(struct({ partitionId: INTEGER, ...RANGE, duplicates: DUPLICATES })),
);
const BATCH = struct({ writer: optional(TEXT), records: listOf(VIEW), options: optional(OPTIONS) });
const VERSION = struct({ offset: INTEGER, timeUs: INTEGER, isTombstone: FLAG });
const DURABILITY = wordOf("durability", { "not-synced": 1, "synced-one": 2, "synced-quorum": 3 });
const NOTHING = struct({});

export const TRANSACTION_CALLS = {
  /** Appends the records of a native transaction, if its conditions hold. It must not be repeated. */
  append: { tag: 1, request: struct(APPEND), response: struct(RANGE) },
  /** As `append`, with IDs and delays. `duplicates` has the indexes of the records that repeat an ID. */
  appendWithOptions: {
    tag: 51,
    request: struct({ ...APPEND, options: OPTIONS }),
    response: struct({ ...RANGE, duplicates: listOf(INTEGER) }),
  },
  /** As `appendWithOptions`, with the offsets of the earlier records that the duplicates repeat. */
  appendReporting: {
    tag: 53,
    request: struct({ ...APPEND, options: OPTIONS }),
    response: struct({ ...RANGE, duplicates: DUPLICATES }),
  },
  /** As `appendReporting`, if the partition has not split since its topic had so many partitions. */
  appendRouted: {
    tag: 78,
    request: struct({ ...APPEND, options: OPTIONS, partitionCount: INTEGER }),
    response: struct({ ...RANGE, duplicates: DUPLICATES }),
  },
  /** The splits of the partition and its ancestors, oldest first. */
  splits: { tag: 80, request: NOTHING, response: listOf(SPLIT) },
  /** Keeps delivered records in flight until the transaction ends. */
  hold: {
    tag: 50,
    request: struct({
      key: TRANSACTION_KEY,
      writer: optional(TEXT),
      settlement: TRANSACTION_SETTLEMENT,
    }),
    response: NOTHING,
  },
  /** Checks conditions, linearizably. */
  validate: { tag: 2, request: struct({ conditions: CONDITIONS }), response: NOTHING },
  stageOffset: {
    tag: 3,
    request: struct({ claim: CLAIM, pending: PENDING_OFFSET }),
    response: wordOf("verdict on an offset", { done: 1, fenced: 2, overtaken: 3, full: 4 }),
  },
  end: { tag: 4, request: struct({ key: TRANSACTION_KEY, isCommitted: FLAG }), response: NOTHING },

  // The requests of `key-calls.ts`, which are a part of no transaction.
  /** Finds the last record of each key. Without `countsOpen`, it waits for the transactions that have written them. */
  findVersions: {
    tag: 55,
    request: struct({ keys: listOf(BYTES), countsOpen: FLAG }),
    response: struct({ since: INTEGER, versions: listOf(optional(VERSION)) }),
  },
  /** Appends nothing. The response is absent unless all records repeat an ID. */
  findRepeats: { tag: 56, request: BATCH, response: optional(DUPLICATES) },
  /** As `findVersions`, and whether one of the keys is claimed. The leader must know that the topic has so many partitions. */
  findClaimed: {
    tag: 81,
    request: struct({ keys: listOf(BYTES), partitionCount: INTEGER }),
    response: struct({ since: INTEGER, versions: listOf(optional(VERSION)), isClaimed: FLAG }),
  },
  /** Appends nothing. The response has the records that repeat an ID. */
  findIds: { tag: 82, request: BATCH, response: FOUND_IDS },
  /** See `findOrderedBacklog`. */
  findOrderedBacklog: { tag: 90, request: NOTHING, response: optional(TEXT) },
  /** See `findUncommittedGroup`. */
  findUncommittedGroup: {
    tag: 91,
    request: struct({ groups: listOf(TEXT), validateOnly: FLAG }),
    response: optional(TEXT),
  },
  /** Appends the copies of tombstones. */
  appendCopies: { tag: 57, request: BATCH, response: NOTHING },
  /** The time is absent if the record has been removed. */
  describeRecord: {
    tag: 58,
    request: struct({ offset: INTEGER }),
    response: struct({ appendTimeUs: optional(INTEGER), durability: DURABILITY }),
  },

  // The requests to a coordinator.
  /** The response is false if the coordinator will never send a commit of this transaction again. */
  isLive: { tag: 10, request: struct({ number: INTEGER }), response: FLAG },
  /** The response is the number of the producer's open transaction, which includes the partition. */
  join: {
    tag: 11,
    request: struct({ claim: CLAIM, partitionId: INTEGER, topic: USED_TOPIC }),
    response: INTEGER,
  },
  abort: { tag: 12, request: struct({ name: TEXT, number: INTEGER }), response: NOTHING },
  /** The response has the decisions that a participant may still lack. */
  decisions: { tag: 13, request: NOTHING, response: listOf(DECISION) },
  /**
   * Runs a native transaction as its delegate. Without `parts`, it only asks for the outcome. The response is absent if an
   * earlier attempt was committed.
   */
  commit: {
    tag: 14,
    request: struct({ ...ATTEMPT, parts: optional(listOf(struct(PART))) }),
    response: COMMITTED,
  },
  /** As `commit`, with IDs, delays and the settlement of the home. */
  commitExtended: { tag: 52, request: struct(EXTENDED_ATTEMPT), response: COMMITTED },
  /** As `commitExtended`, with the duplicates of each partition. */
  commitReporting: {
    tag: 54,
    request: struct({ ...EXTENDED_ATTEMPT, refusesPartialDuplicates: FLAG }),
    response: REPORTED,
  },
  /** As `commitReporting`, with `TransactionPart.partitionCount`. */
  commitRouted: {
    tag: 79,
    request: struct({
      ...EXTENDED_ATTEMPT,
      parts: optional(
        listOf(struct({ ...PART, options: optional(OPTIONS), partitionCount: optional(INTEGER) })),
      ),
      refusesPartialDuplicates: FLAG,
    }),
    response: REPORTED,
  },

  // The requests of operators.
  /** Describes the `limit` oldest open transactions of a partition, without waking it. */
  list: {
    tag: 20,
    request: struct({ limit: INTEGER }),
    response: struct({ summary: SUMMARY, oldest: listOf(DESCRIBED) }),
  },
  deleteId: { tag: 21, request: struct({ name: TEXT }), response: NOTHING },
} as const;

export type CallKind = keyof typeof TRANSACTION_CALLS;
export type RequestOf<K extends CallKind> = RequestIn<typeof TRANSACTION_CALLS, K>;
export type ResponseOf<K extends CallKind> = ResponseIn<typeof TRANSACTION_CALLS, K>;

export const TRANSACTION_PROTOCOL = new PeerProtocol(TRANSACTION_CALLS);

export const REQUESTS = listOf(struct({ partitionId: INTEGER, tag: INTEGER, body: VIEW }));

/** One for each request. The body of an error is empty. */
export const RESPONSES = listOf(
  struct({
    error: optional(
      struct({
        reason: TEXT,
        message: TEXT,
        metadata: listOf(struct({ name: TEXT, value: TEXT })),
      }),
    ),
    body: BYTES,
  }),
);
