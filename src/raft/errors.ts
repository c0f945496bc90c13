import { madeByNewer, ProglogError } from "../base/errors.ts";

export interface NamedPartition {
  readonly partitionId: number;
  /** What messages call it, such as `topic "orders"`. */
  readonly name: string;
}

/** Nothing was proposed. */
export function notLeader(
  { name, partitionId }: NamedPartition,
  leaderReplica: number | undefined,
): ProglogError {
  const message = `Cannot append to ${name}: this replica is not the leader`;
  return new ProglogError("NOT_LEADER", message, {
    metadata: { topicId: partitionId, leaderReplica, outcome: "none" },
  });
}

/** The entry may still be appended: there is no leader that knows. */
export function outcomeUnknown({ name, partitionId }: NamedPartition): ProglogError {
  const message = `Cannot determine whether the append to ${name} succeeded: the topic lost its leader`;
  return new ProglogError("NO_QUORUM", message, {
    metadata: { topicId: partitionId, outcome: "unknown" },
  });
}

/** A majority answers, but does not store the entry: disks are full or hang, here or elsewhere. */
export function notStored({ name, partitionId }: NamedPartition, waitedMs: number): ProglogError {
  const message = `Cannot acknowledge the append to ${name}: a majority of its replicas did not store it within ${waitedMs} ms`;
  return new ProglogError("NO_QUORUM", message, { metadata: { topicId: partitionId } });
}

/** The error at a deadline when no majority has answered for so long. */
export function quorumSilent(
  { name, partitionId }: NamedPartition,
  silentMs: number,
): ProglogError {
  const message = `Cannot acknowledge the append to ${name}: a majority of its replicas has not responded for ${silentMs} ms`;
  return new ProglogError("NO_QUORUM", message, { metadata: { topicId: partitionId } });
}

/** A change of membership was not proposed. */
export function confChangePending({ name, partitionId }: NamedPartition): ProglogError {
  const message = `Cannot change the replicas of ${name}: another change is in progress`;
  return new ProglogError("CONF_CHANGE_PENDING", message, { metadata: { topicId: partitionId } });
}

export function notAVoter({ name, partitionId }: NamedPartition, replicaId: number): ProglogError {
  const message = `Cannot make replica ${replicaId} the leader of ${name}: it is not a voter`;
  return new ProglogError("NOT_A_VOTER", message, {
    metadata: { topicId: partitionId, replicaId },
  });
}

export function transferFailed(
  { name, partitionId }: NamedPartition,
  replicaId: number,
): ProglogError {
  const message = `Cannot transfer the leadership of ${name}: replica ${replicaId} did not take over in time. It may be behind or unreachable`;
  return new ProglogError("NO_QUORUM", message, { metadata: { topicId: partitionId, replicaId } });
}

/** The core has failed in this partition, which is opened again from disk. */
export function partitionFailed(
  { name, partitionId }: NamedPartition,
  cause: unknown,
): ProglogError {
  const message = `Cannot continue with ${name}: its replica on this server is being reopened`;
  return new ProglogError("NOT_LEADER", message, { metadata: { topicId: partitionId }, cause });
}

export const CONTRADICTED =
  "The other servers lost entries that this replica has committed, and continued without them";

export const OUTVOTED =
  "A topic's replica differs from the majority of its replicas, and is set aside";

/** The leader whose log contradicts a replica, or a member of the majority that does. */
export interface Contradictor {
  readonly nodeId: string;
  readonly replicaId: number;
  /** An offset at which it is known to have another record. */
  readonly differentOffset?: number;
  /** Set if a comparison of replicas has found the difference, and not Raft. */
  readonly outvoted?: Outvoted;
}

export interface Outvoted {
  /** The replicas have the same records below this offset. */
  readonly agreedOffset?: number | undefined;
  /** The replica's checkpoint has the outcomes that differ. A replay of the journal may not repeat them. */
  readonly isSaved: boolean;
}

/**
 * A leader has other entries where this replica has committed ones: the other replicas have lost acknowledged
 * entries, and continued without them. This replica may have the only copy of them. A replica that has applied the same
 * entries with other outcomes than the majority is treated alike.
 */
export class LogContradictedError extends Error {
  override readonly name = "LogContradictedError";
  readonly leader: Contradictor;

  constructor(message: string, leader: Contradictor) {
    super(message);
    this.leader = leader;
  }
}

/** The journal lacks an entry that must be applied next: damage. */
export function entryMissing(
  replicaId: number,
  neededIndex: number,
  foundIndex: number,
): ProglogError {
  const message = `Cannot recover replica ${replicaId}: expected entry ${neededIndex} in the journal, got entry ${foundIndex}`;
  return new ProglogError("JOURNAL_CORRUPT", message, {
    metadata: { replicaId, index: neededIndex },
  });
}

/** The journal has an entry of an unknown kind, which must not be skipped. */
export function entryUnknown(replicaId: number, index: number, kind: number): ProglogError {
  return madeByNewer(`entry ${index} of replica ${replicaId}, of kind ${kind}`, {
    metadata: { replicaId, index },
  });
}

/** Nothing was journalled. */
export function diskFull(why: string): ProglogError {
  return new ProglogError("DISK_FULL", `Cannot append: ${why}`);
}

/** Nothing was journalled, and nothing will be. */
export function draining(): ProglogError {
  return new ProglogError("DRAINING", "Cannot append: the server is stopping");
}

/**
 * The command cannot be encoded, for example because a value does not fit. An earlier check should have refused it.
 */
export function commandUnfit(cause: unknown): ProglogError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new ProglogError("INTERNAL", `Nothing was changed. ${why}`, {
    metadata: { outcome: "none" },
    cause,
  });
}

/** The entry was committed, and no replica could read it. */
export function entryRefused(): ProglogError {
  return new ProglogError("INTERNAL", "Nothing was changed: no server can decode the command", {
    metadata: { outcome: "none" },
  });
}
