/** A partition, by the name and ID of its whole topic. */
export interface TopicPartition {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
}

export interface CommittedOffset {
  readonly offset: number;
  /** The client's own text. */
  readonly metadata: string;
  readonly commitTimeUs: number;
}

/** Orders the changes of coordinators. A partition ignores a change that arrives after one with a higher stamp. */
export interface CommitStamp {
  /** The term of the catalogue in which the coordinator leads it. */
  readonly term: number;
  /** Rises with each change of that coordinator. */
  readonly sequence: number;
}

export interface OffsetChange extends TopicPartition {
  /** Undefined deletes the group's offset. */
  readonly committed: Omit<CommittedOffset, "commitTimeUs"> | undefined;
}

export interface GroupPartition extends TopicPartition {
  readonly group: string;
}

export interface FoundOffset extends GroupPartition, CommittedOffset {}

/**
 * The offsets that Kafka's consumer groups have committed. Each is in the replicated state of its partition, so these
 * methods call the leaders of the partitions, with one call for each server. They authorize nothing, and they settle
 * within a few seconds, also if leaders are missing.
 */
export interface CommittedOffsets {
  /**
   * Has one result for each change. Its errors are TOPIC_NOT_FOUND, GROUP_LIMIT, FENCED if a later coordinator has
   * written, FIELD_INVALID for an offset that is no safe integer of 0 or more, TOPIC_RESTORING, and NO_QUORUM, whose
   * outcome is unknown.
   */
  change(
    group: string,
    stamp: CommitStamp,
    changes: readonly OffsetChange[],
  ): Promise<PromiseSettledResult<void>[]>;
  /**
   * Sees every change that was acknowledged before the call. A value is undefined if nothing is committed.
   * @param mustBeStable a partition fails with TRANSACTION_PENDING if an open transaction has an offset of the group
   */
  read(
    group: string,
    partitions: readonly TopicPartition[],
    mustBeStable?: boolean,
  ): Promise<PromiseSettledResult<CommittedOffset | undefined>[]>;
  /** All offsets of a group, by default in all topics. @throws NO_QUORUM if some may be missing */
  find(group: string, topics?: readonly string[]): Promise<FoundOffset[]>;
  /**
   * The offsets of open transactions, by default of all groups. Call it before {@link find}, so that a transaction that
   * commits in between is not missed by both. @throws NO_QUORUM if some may be missing
   */
  findPending(group?: string, topics?: readonly string[]): Promise<GroupPartition[]>;
  /** Each group that has offsets, with its topics and its latest commit. @throws NO_QUORUM if some may be missing */
  groups(): Promise<
    Map<string, { readonly topics: readonly string[]; readonly commitTimeUs: number }>
  >;
  /** The time by which offsets expire. It is before the wall clock while that is in doubt: see `ClockWatch`. */
  earliestNowUs(lifetimeMs: number): number;
}
