/*
 * What servers ask each other for Kafka's protocol, with PeerService.CallKafka. A request is `[kind u8]` and the fields
 * that {@link KAFKA_CALLS} lists. What a kind holds never changes: something new needs a new kind.
 */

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
import { PeerProtocol, type RequestIn, type ResponseIn } from "../peers/protocol.ts";

const PARTITION_IDS = listOf(INTEGER);

const PARTITION_RESULT = struct({
  /** `unavailable`: the server does not lead the partition, or cannot serve it now. A change may still be applied. */
  status: wordOf("result of a partition", {
    done: 1,
    fenced: 2,
    overtaken: 3,
    full: 4,
    restoring: 5,
    unavailable: 6,
    unstable: 7,
  }),
  /** Why it is unavailable, or which memory is full. */
  problem: TEXT,
  /** What a read has found. */
  committed: optional(struct({ offset: INTEGER, metadata: TEXT, commitTimeUs: INTEGER })),
});

export type PartitionResult = Decoded<typeof PARTITION_RESULT>;

const REPLICA_OFFSETS = struct({
  partitionId: INTEGER,
  term: INTEGER,
  /** It leads in that term, and has applied everything that was acknowledged before. */
  isLeader: FLAG,
  /** It has applied all entries of its journal. */
  isApplied: FLAG,
  /** Its state has some of the offsets that were asked for. */
  hasOffsets: FLAG,
  startOffset: INTEGER,
  nextOffset: INTEGER,
  /** Only a leader lists them. The metadata is empty unless one group was asked for. */
  offsets: listOf(struct({ group: TEXT, offset: INTEGER, metadata: TEXT, commitTimeUs: INTEGER })),
});

export type ReplicaOffsets = Decoded<typeof REPLICA_OFFSETS>;

const READ = {
  request: struct({ group: TEXT, partitionIds: PARTITION_IDS }),
  response: listOf(PARTITION_RESULT),
};

const SCAN = {
  request: struct({
    /** Undefined selects all, in both fields. */
    group: optional(TEXT),
    partitionIds: optional(PARTITION_IDS),
    firstId: INTEGER,
  }),
  /** `nextId` is the `firstId` of the next page, if there is one. */
  response: struct({ replicas: listOf(REPLICA_OFFSETS), nextId: optional(INTEGER) }),
};

export const KAFKA_CALLS = {
  /** Changes a group's offsets in partitions that the server leads. The response has a result for each. */
  change: {
    tag: 1,
    request: struct({
      group: TEXT,
      term: INTEGER,
      sequence: INTEGER,
      changes: listOf(
        struct({
          partitionId: INTEGER,
          committed: optional(struct({ offset: INTEGER, metadata: TEXT })),
        }),
      ),
    }),
    response: listOf(PARTITION_RESULT),
  },
  /** Reads them, linearizably. */
  read: { tag: 2, ...READ },
  /** Reports the replicas on the server in ID order, from `firstId` on, and wakes no quiesced leader. */
  scan: { tag: 3, ...SCAN },
  /** As `read`, but a partition in which the group has a pending offset is `unstable`. */
  readStable: { tag: 20, ...READ },
  /** As `scan`, with the pending offsets of transactions in place of the committed ones. */
  scanPending: { tag: 21, ...SCAN },
  /** The recent lag of a group in the partitions of a topic that the server has led, oldest first. */
  lagSamples: {
    tag: 9,
    request: struct({ topicId: INTEGER, group: TEXT }),
    response: listOf(struct({ lagRecords: INTEGER, partitionCount: INTEGER })),
  },
  /** The leaders that the replicas on the server know. `leaderReplicaId` is 0 for none. */
  leaders: {
    tag: 4,
    request: struct({}),
    response: listOf(struct({ partitionId: INTEGER, term: INTEGER, leaderReplicaId: INTEGER })),
  },
  /** The partitions whose consumers a leader may send to the server. */
  readable: { tag: 22, request: struct({}), response: PARTITION_IDS },
  /** Whether a consumer group of these partitions has a limit, according to a leader if the server has one. */
  groupLimits: {
    tag: 23,
    request: struct({ partitionIds: PARTITION_IDS }),
    response: struct({ isLeader: FLAG, hasLimit: FLAG }),
  },
  /** Has the leader of the catalogue change the configs of a share group. An empty value deletes one. */
  configure: {
    tag: 5,
    request: struct({ group: TEXT, configs: listOf(struct({ name: TEXT, value: TEXT })) }),
    response: struct({}),
  },
} as const;

export type KafkaCallKind = keyof typeof KAFKA_CALLS;
export type RequestOf<K extends KafkaCallKind> = RequestIn<typeof KAFKA_CALLS, K>;
export type ResponseOf<K extends KafkaCallKind> = ResponseIn<typeof KAFKA_CALLS, K>;

export const KAFKA_PROTOCOL = new PeerProtocol(KAFKA_CALLS);
