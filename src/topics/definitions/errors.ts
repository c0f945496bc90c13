import {
  type ErrorMetadata,
  type MetadataValues,
  ProglogError,
  toMetadata,
} from "../../base/errors.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import type { Reason } from "../../base/reasons.ts";
import { isServerTopic } from "../../base/topic-names.ts";

/** The outcome of a command that changed nothing. */
export interface Refusal {
  readonly kind: "refused";
  readonly reason: Reason;
  readonly metadata: ErrorMetadata;
}

export function refuse(reason: Reason, values: MetadataValues): Refusal {
  return { kind: "refused", reason, metadata: toMetadata(values) };
}

/** The error of a command that was refused when it was applied. The topic is named in it. */
export function refusalError({ reason, metadata }: Refusal, topic: string): ProglogError {
  const values: ErrorMetadata = { topic, whyNone: whyNone(topic), ...metadata };
  const isOfGroups = reason === "GROUP_LIMIT" && metadata["limit"] === "groups";
  const text = isOfGroups
    ? GROUPS_LIMIT
    : (REFUSALS[reason] ?? `Cannot change topic "{topic}": the change was rejected with ${reason}`);
  const message = text.replace(/\{(\w+)\}/g, (_, name) => values[name] ?? "?");
  return new ProglogError(reason, message, { metadata: { topic, ...metadata } });
}

const APPEND = 'Cannot append to topic "{topic}"';
const GROUP = 'consumer group "{group}" of topic "{topic}"';
const TRANSACTIONAL_ID = 'Cannot use transactional ID "{transactionalId}"';
const GROUPS_LIMIT =
  'Cannot create another consumer group on topic "{topic}": the limit of {limitMax} consumer groups has been reached';

/** What a refused command could not do, and why, with names of the refusal's metadata for their values. */
const REFUSALS: Readonly<Partial<Record<Reason, string>>> = {
  OFFSET_MISMATCH: `${APPEND}: its next offset is {nextOffset}, expected {expectedNextOffset}`,
  FENCED: `${APPEND}: fencing token {fencingToken} is lower than the current token {currentFencingToken}`,
  KEY_CHANGED: `${APPEND}: key {keyNumber} of unchanged_keys has changed since offset {unchangedSince} (it has a record at offset {offset}); read it again with GetLatest`,
  CONDITION_EXPIRED: `${APPEND}: unchanged_since must be between {windowStart} and {nextOffset}, got {unchangedSince}; read the keys again with GetLatest`,
  PRODUCER_UNKNOWN: `${APPEND}: producer "{producerId}" is unknown; open the producer first`,
  PRODUCER_FENCED: `${APPEND}: producer "{producerId}" with epoch {epoch} is fenced, because it was reopened with epoch {currentEpoch}`,
  SEQUENCE_GAP: `${APPEND}: expected sequence number {expectedSequence} from producer "{producerId}", got {sequence}`,
  SEQUENCE_TOO_OLD: `${APPEND}: sequence number {sequence} of producer "{producerId}" was already appended, and its response is no longer stored`,
  NOT_LEADER: `${APPEND}: its leader had not applied the setting stamp_writer yet; try again`,
  WRITER_UNKNOWN: `${APPEND}: the topic stamps its writers, but its leader cannot verify the caller of this forwarded request`,
  SCHEDULE_LIMIT: 'Cannot store the schedule in topic "{topic}": {why}',
  DELAYED_RECORDS_FULL: `${APPEND}: it would have more than {recordCountMax} delayed records that are not due yet`,
  OFFSET_OUT_OF_RANGE: `Cannot trim topic "{topic}" before offset {offset}: the topic's next offset is only {nextOffset}`,
  TOPIC_EXISTS: 'Cannot create topic "{topic}": the topic already exists',
  TOPIC_RESTORING:
    'Cannot use topic "{topic}": the topic is being restored and does not have all of its records yet',
  TOPIC_NOT_EMPTY:
    'Cannot restore to topic "{topic}": the topic has already been used, or was restored from a different archive',
  TOPIC_LIMIT:
    'Cannot create topic "{topic}": the cluster would exceed its limit of {topicCountMax} topics, in which each partition counts as one',
  TOPIC_RESERVED: 'Cannot delete topic "{topic}": the topic is reserved by the server',
  TOPIC_NOT_FOUND: 'Cannot delete topic "{topic}": {whyNone}',
  TOPIC_REPLACED:
    'Cannot delete topic "{topic}": the name now belongs to a different topic, with ID {topicId}',

  GROUP_NOT_FOUND: `Cannot use ${GROUP}: the consumer group does not exist`,
  GROUP_EXISTS: `Cannot create ${GROUP}: the consumer group already exists`,
  GROUP_LIMIT:
    'Cannot apply these consumer group settings on topic "{topic}": the sum of {limit} over all of its consumer groups must not exceed {limitMax}',
  GROUP_ASIDE_FULL: `Cannot receive from ${GROUP}: it has reached its limit of dead letters ({asideCount}, the first at offset {offset}); retry or skip some of them, or raise {limit}`,
  JOB_NOT_WAITING: `Cannot reschedule job {job} for ${GROUP}: its state is {state}`,
  JOB_NOT_DELAYED: `Cannot change job {job} for ${GROUP} and the other consumer groups at once: it is already due; change it in each group, without the option for all groups (all_groups in the API)`,
  JOB_SHARED: `Cannot change job {job} only for ${GROUP}: it is delayed, so the change would apply to the other consumer groups too; allow that with the option for all groups (all_groups in the API)`,
  JOB_CHANGES_FULL: `Cannot change another job for ${GROUP}: {limit} allows only {limitMax} canceled or postponed jobs that are waiting`,
  GROUP_MEMBERS_FULL: `Cannot receive from ${GROUP}: the maximum number of members already hold records`,
  CALL_SUPERSEDED: `Cannot complete call {sequence} of member "{member}" of ${GROUP}: a newer call from the same member has superseded it`,

  LEASE_LOST: `Cannot settle the record at offset {offset} for ${GROUP}: {why}`,
  TRANSACTION_PENDING: "Cannot continue the transaction yet: {why}; try again",
  TRANSACTION_LIMIT:
    'Cannot use topic "{topic}" in a transaction: the limit of {limitMax} {limit} has been reached',
  TRANSACTIONS_DISABLED: `${APPEND} in a transaction: its settings do not allow transactions`,
  TRANSACTION_NOT_FOUND: `${TRANSACTIONAL_ID}: it has expired, or this producer has not initialized it`,
  TRANSACTION_FENCED: `${TRANSACTIONAL_ID}: this producer is fenced, because {why}`,
  TRANSACTION_STATE_INVALID: `${TRANSACTIONAL_ID} for this request: {why}`,

  CLUSTER_FOUNDED:
    'Cannot bootstrap a cluster: this server already belongs to cluster "{clusterId}"',
  CLUSTER_NOT_FOUNDED: "Cannot add a server: the cluster has not been bootstrapped yet",
  SERVER_NOT_FOUND: 'Cannot use server "{serverId}": it is not a member of the cluster',
  SERVER_ID_TAKEN:
    'Cannot add server "{serverId}": a member with a different data directory already has this ID',
  SERVER_REMOVED:
    'Cannot add server "{serverId}": it was removed from the cluster, and a server ID cannot be reused',
  SERVER_TOO_OLD:
    'Cannot have server "{serverId}" in the cluster: it supports feature level {featureLevel}, but level {featureLevelMin} is required; upgrade proglog on that server',
  SERVER_LIMIT: "Cannot add a server: the limit of {serverCountMax} servers has been reached",
  SERVER_HAS_REPLICAS:
    'Cannot remove server "{serverId}": it still holds replicas ({replicaCount} remaining)',
  QUORUM_AT_RISK:
    'Cannot remove server "{serverId}": topic "{topic}" would be left without a voter',
  FIELD_INVALID: "Cannot change the cluster: {field} is too long or contains invalid characters",
  PLACEMENT_STALE:
    "Cannot place replicas: the servers or replicas changed after the placement was planned; try again",
  FEATURE_LEVEL_LOW:
    "Cannot change access control: this requires feature level {featureLevelMin}, but the cluster is at level {featureLevel}; when all servers run this version, run: proglog cluster upgrade",
  TOKEN_EXISTS: 'Cannot create token "{token}": the token already exists',
  TOKEN_NOT_FOUND: 'Cannot use token "{token}": the token does not exist',
  GRANT_NOT_FOUND: 'Cannot revoke grants from "{caller}": it has none of these grants',
  ACCESS_LIMIT: "Cannot grant access: the limit of {countMax} {limit} has been reached",
};

export function topicNotFound(topic: string): ProglogError {
  return new ProglogError("TOPIC_NOT_FOUND", `Cannot use topic "${topic}": ${whyNone(topic)}`, {
    metadata: { topic },
  });
}

function whyNone(topic: string): string {
  if (isServerTopic(topic)) return "the name is reserved for the server's internal topics";
  if (parsePartitionName(topic) === undefined) return "the topic does not exist";
  return "the topic does not exist, or does not have this partition";
}

export function topicRestoring(topic: string): ProglogError {
  return refusalError(refuse("TOPIC_RESTORING", {}), topic);
}

export function topicReplaced(topic: string, topicId: number, wantedId: number): ProglogError {
  return new ProglogError(
    "TOPIC_REPLACED",
    `Cannot use topic "${topic}": expected topic ID ${wantedId}, but the name now belongs to ID ${topicId}`,
    { metadata: { topic, topicId } },
  );
}

export function erasureOff(topic: string): ProglogError {
  return new ProglogError(
    "ERASURE_OFF",
    `Cannot erase the deleted keys of topic "${topic}": it keeps their histories, because its setting erase-deleted-keys is off`,
    { metadata: { topic } },
  );
}

export function outOfRange(
  topic: string,
  offset: number,
  range: { readonly firstOffset: number; readonly nextOffset: number },
): ProglogError {
  const { firstOffset, nextOffset } = range;
  return new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot read topic "${topic}" at offset ${offset}: its first offset is ${firstOffset} and its next offset is ${nextOffset}`,
    { metadata: { topic, offset, firstOffset, nextOffset } },
  );
}

/** The error for a condition over keys that looks back on too many bytes of records, or on a damaged one. */
export function cannotLookBack(topic: string, since: number, nextOffset: number): ProglogError {
  return new ProglogError(
    "CONDITION_EXPIRED",
    `Cannot append to topic "${topic}": there are too many records since offset ${since} to check their keys, or one of them is corrupt; read the keys again with GetLatest`,
    { metadata: { topic, unchangedSince: since, windowStart: since + 1, nextOffset } },
  );
}

/** `error` as the topic's readers see it: damage is named with the topic it is in. */
export function inTopic(error: unknown, topic: string): unknown {
  if (!(error instanceof ProglogError) || error.reason !== "STORE_CORRUPT") return error;
  const message = `Topic "${topic}" is corrupt: ${error.message}`;
  return new ProglogError(error.reason, message, {
    metadata: { topic, offset: "", ...error.metadata },
    cause: error.cause,
  });
}
