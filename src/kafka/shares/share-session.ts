import { KafkaError } from "../../base/kafka-errors.ts";
import { waitFor } from "../../base/wait.ts";
import type { ServerContext } from "../../service/context.ts";
import { invalid } from "../../service/kafka/groups/errors.ts";
import { checkShareMemberId } from "../../service/kafka/groups/share-group.ts";
import { checkShareGroupId } from "../../service/kafka/shares/coordination.ts";
import { shareMemberName } from "../../service/kafka/shares/records.ts";
import type { ShareLease } from "../../service/kafka/shares/share-lease.ts";
import { nextEpoch } from "../session-epochs.ts";

/** The partitions of one session, and the memory of each. */
export const SESSION_PARTITIONS_MAX = 10_000;
const PARTITION_BYTES = 320;

/** A client may close its connection, and then send its last acknowledgements on a new one within this time. */
const RECONNECT_MS = 1_000;

export interface SessionPartition {
  readonly topicId: string;
  readonly index: number;
  /** False if the client no longer fetches it. */
  isWanted: boolean;
  /** The member may hold records of it, which go back when the session is closed. */
  mayBeHeld: boolean;
  /** The last delivery in this session, while the member may hold records. */
  lease?: ShareLease | undefined;
}

/**
 * The partitions that a member of a share group fetches on one connection, since its requests list only the changes. What
 * the member holds is not here, but in the replicated state of the partitions.
 */
export class ShareSession {
  readonly group: string;
  readonly memberId: string;
  /** Its name in the consumer groups. */
  readonly member: string;
  /** When the member last got records, by the monotonic clock. */
  acquiredMs = Number.NEGATIVE_INFINITY;
  /** The last value of `backlogProgress`, and when it was first seen. */
  backlog = { progress: 0, sinceMs: Number.NEGATIVE_INFINITY };
  /** While the member holds the last attempt of a record, it gets no others, which would share its failure. */
  lastAttempt: ShareLease | undefined;
  /** In the order of their turns. */
  readonly #partitions = new Map<string, SessionPartition>();
  #nextEpoch = 1;

  /** @throws INVALID_GROUP_ID, INVALID_REQUEST */
  constructor(group: string, memberId: string, host: string) {
    checkShareGroupId(group);
    checkShareMemberId(memberId);
    this.group = group;
    this.memberId = memberId;
    this.member = shareMemberName(host, memberId);
  }

  get size(): number {
    return this.#partitions.size;
  }

  get byteCount(): number {
    return this.size * PARTITION_BYTES;
  }

  partitions(): Iterable<SessionPartition> {
    return this.#partitions.values();
  }

  /** @throws INVALID_SHARE_SESSION_EPOCH */
  advance(epoch: number): void {
    if (epoch !== this.#nextEpoch) {
      const message = `The share session expects the epoch ${this.#nextEpoch}, not ${epoch}`;
      throw new KafkaError("INVALID_SHARE_SESSION_EPOCH", "FENCED", message);
    }
    this.#nextEpoch = nextEpoch(epoch);
  }

  /** Returns the partition, which need not be in the session. */
  find(topicId: string, index: number): SessionPartition {
    return (
      this.#partitions.get(topicId + index) ?? { topicId, index, isWanted: false, mayBeHeld: false }
    );
  }

  /** @throws INVALID_REQUEST */
  add(topicId: string, index: number): void {
    if (this.size >= SESSION_PARTITIONS_MAX && !this.#partitions.has(topicId + index))
      throw invalid(`A share session can have at most ${SESSION_PARTITIONS_MAX} partitions`);
    const partition = this.find(topicId, index);
    partition.isWanted = true;
    this.#partitions.set(topicId + index, partition);
  }

  forget(topicId: string, index: number): void {
    const partition = this.find(topicId, index);
    partition.isWanted = false;
    if (!partition.mayBeHeld) this.#partitions.delete(topicId + index);
  }

  /** Reports that the connection was lost. See `ShareLease.abandon`. */
  abandon({ clock, draining }: Pick<ServerContext, "clock" | "draining">): void {
    const leases = [...this.partitions()].flatMap(({ lease }) => lease ?? []);
    if (leases.length === 0 || draining.aborted) return;
    void waitFor(clock, RECONNECT_MS, draining).then(() => {
      if (!draining.aborted) for (const lease of leases) void lease.abandon();
    });
  }

  /** Lets all other partitions go first. */
  endTurn(partition: SessionPartition): void {
    const key = partition.topicId + partition.index;
    if (this.#partitions.delete(key)) this.#partitions.set(key, partition);
  }
}
