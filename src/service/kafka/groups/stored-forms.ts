import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import {
  BYTES,
  type Codec,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
  wordOf,
} from "../../../base/codec.ts";

/* The values of a group's parts in the catalogue. They are a released format: see docs/internals/formats.md. */

/** Begins every header. */
export const GROUP_TYPE = wordOf("type of a Kafka group", { classic: 1, consumer: 2, share: 3 });

const MEMBER = {
  instanceId: optional(TEXT),
  owner: TEXT,
  clientId: TEXT,
  clientHost: TEXT,
  rebalanceTimeoutMs: INTEGER,
};

export const CLASSIC_HEADER = struct({
  type: GROUP_TYPE,
  protocolType: TEXT,
  protocolName: TEXT,
  generation: INTEGER,
  leaderId: TEXT,
  isStable: FLAG,
});

export const CLASSIC_MEMBER = struct({
  ...MEMBER,
  sessionTimeoutMs: INTEGER,
  protocols: listOf(struct({ name: TEXT, metadata: BYTES })),
  assignment: BYTES,
});

export const CONSUMER_HEADER = struct({ type: GROUP_TYPE, epoch: INTEGER });

const PARTITIONS = listOf(struct({ topicId: INTEGER, partitions: listOf(INTEGER) }));

export const CONSUMER_MEMBER = struct({
  ...MEMBER,
  rackId: optional(TEXT),
  assignor: optional(TEXT),
  topicNames: listOf(TEXT),
  pattern: TEXT,
  matchedNames: listOf(TEXT),
  epoch: INTEGER,
  previousEpoch: INTEGER,
  commitEpochMin: INTEGER,
  isAway: FLAG,
  assigned: PARTITIONS,
  revoking: PARTITIONS,
});

/** A share group has the header of a consumer group. Since feature level 14. */
export const SHARE_MEMBER = struct({
  owner: TEXT,
  clientId: TEXT,
  clientHost: TEXT,
  rackId: optional(TEXT),
  topics: listOf(TEXT),
  epoch: INTEGER,
  assigned: listOf(struct({ name: TEXT, id: INTEGER, partitionCount: INTEGER })),
});

/** The topics in which a share group has a consumer group, and the caller that they count against. */
export const SHARE_TOPICS = struct({ owner: TEXT, names: listOf(TEXT) });

export function encoded<T>(codec: Codec<T>, value: NoInfer<T>): Uint8Array {
  const writer = new ByteWriter();
  codec.write(writer, value);
  return writer.finish();
}

/** @throws MalformedBytesError */
export function decoded<T>(codec: Codec<T>, bytes: Uint8Array): T {
  return codec.read(new ByteReader(bytes));
}
