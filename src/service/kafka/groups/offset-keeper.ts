import type { Budget } from "../../../base/budget.ts";
import type { Clock } from "../../../base/environment.ts";
import type {
  CommitStamp,
  CommittedOffsets,
  FoundOffset,
  OffsetChange,
  TopicPartition,
} from "../../../cluster/kafka/committed-offsets.ts";

const DAY_MS = 24 * 3_600_000;
const OFFSET_RETENTION_MS = 7 * DAY_MS;
/** A group's latest commit is at most this much older than its last use. */
const RENEWAL_MS = DAY_MS;
const LIFETIME_MS = OFFSET_RETENTION_MS + RENEWAL_MS;
/** A coordinator must itself have seen a group unused for this long, so that members can return after a long outage. */
const IDLE_MS_MIN = DAY_MS;

/** The memory of a remembered offset beside its characters, each of which may take two bytes. */
const REMEMBERED_BYTES = 256;
const OWNER = "coordinator";
const REMEMBERED_METADATA_MAX = 64;

/** The last change of an offset that this coordinator has sent. */
interface Sent {
  readonly offset: number;
  readonly metadata: string;
  isAcknowledged: boolean;
}

/** Sends the changes of offsets to their partitions in order, for one term, and expires those of unused groups. */
export class OffsetKeeper {
  readonly #offsets: CommittedOffsets;
  readonly #term: number;
  readonly #clock: Clock;
  #sequence = 0;
  readonly #inFlight = new Map<string, Set<Promise<unknown>>>();
  /** Lets a commit that changes nothing be skipped, so that it does not wake an idle partition. */
  readonly #sent = new Map<string, Sent>();
  readonly #memory: Budget;
  /** Since when each group with offsets is known to have had no members and no commits. {@link expire} creates it. */
  #idleSinceMs: Map<string, number> | undefined;
  /** The group whose offsets {@link expire} is reading. A change of that group resets it. */
  #rewriting: string | undefined;

  /** @param memory for remembering offsets */
  constructor(offsets: CommittedOffsets, term: number, clock: Clock, memory: Budget) {
    this.#memory = memory;
    this.#offsets = offsets;
    this.#term = term;
    this.#clock = clock;
  }

  noteUse(group: string): void {
    this.#idleSinceMs?.delete(group);
  }

  /** Whether the partition is known to have this offset already. */
  isUnchanged(group: string, change: OffsetChange): boolean {
    const sent = this.#sent.get(keyOf(group, change));
    if (sent?.isAcknowledged !== true) return false;
    return sent.offset === change.committed?.offset && sent.metadata === change.committed.metadata;
  }

  /** The next change of this offset is sent even if it repeats the last one. */
  forget(group: string, partition: TopicPartition): void {
    this.#forgetKey(keyOf(group, partition));
  }

  #forgetKey(key: string): void {
    if (this.#sent.delete(key)) this.#memory.release(OWNER, rememberedBytesOf(key));
  }

  /**
   * A later call wins over an earlier one, whichever arrives first. Of several changes of one partition, the last counts.
   * @returns the error of each change, or undefined
   */
  change(group: string, changes: readonly OffsetChange[]): Promise<unknown[]> {
    this.#noteChange(group);
    return this.#send(group, changes);
  }

  /** Orders the offsets of a transaction among the other changes. The caller sends them, within {@link track}. */
  stampPending(group: string, partitions: readonly TopicPartition[]): CommitStamp {
    this.#noteChange(group);
    for (const partition of partitions) this.forget(group, partition);
    return this.#nextStamp();
  }

  #noteChange(group: string): void {
    this.noteUse(group);
    if (this.#rewriting === group) this.#rewriting = undefined;
  }

  #nextStamp(): CommitStamp {
    this.#sequence += 1;
    return { term: this.#term, sequence: this.#sequence };
  }

  async #send(group: string, changes: readonly OffsetChange[]): Promise<unknown[]> {
    const latest = new Map(changes.map((change) => [keyOf(group, change), change]));
    const needed = [...latest].filter(([, change]) => !this.isUnchanged(group, change));
    if (needed.length === 0) return changes.map(() => undefined);
    const sent = needed.map(([key, change]) => this.#remember(key, change));
    const sending = this.#offsets.change(
      group,
      this.#nextStamp(),
      needed.map(([, change]) => change),
    );
    const results = await this.track(group, sending);
    const errors = new Map<string, unknown>();
    for (const [at, [key]] of needed.entries()) {
      const [result, one] = [results[at], sent[at]];
      if (result?.status === "rejected") errors.set(key, result.reason);
      else if (one !== undefined) one.isAcknowledged = true;
    }
    return changes.map((change) => errors.get(keyOf(group, change)));
  }

  /** Makes {@link settled} wait for `work`. */
  async track<T>(group: string, work: Promise<T>): Promise<T> {
    const all = this.#inFlight.get(group) ?? new Set();
    this.#inFlight.set(group, all.add(work));
    try {
      return await work;
    } finally {
      all.delete(work);
      if (all.size === 0) this.#inFlight.delete(group);
    }
  }

  /** Resolves when the changes of the group that are in flight now have ended. */
  async settled(group: string): Promise<void> {
    await Promise.allSettled(this.#inFlight.get(group) ?? []);
  }

  /**
   * Deletes the offsets of groups that have been unused for the whole retention. The next coordinator does not know when
   * a group last had members, so the offsets of a group that is in use are committed again when they are a day old.
   */
  async expire(hasMembers: (group: string) => boolean): Promise<void> {
    this.#sent.clear();
    this.#memory.release(OWNER, this.#memory.bytes);
    const groups = await this.#offsets.groups();
    const before = this.#idleSinceMs;
    const nowMs = this.#clock.monotonicMs();
    const idle = [...groups.keys()].filter((group) => !hasMembers(group));
    const idleSinceMs = new Map(idle.map((group) => [group, before?.get(group) ?? nowMs]));
    this.#idleSinceMs = idleSinceMs;
    const expiredBeforeUs = this.#offsets.earliestNowUs(LIFETIME_MS) - LIFETIME_MS * 1_000;
    for (const [group, { commitTimeUs, topics }] of groups) {
      const ageMs = (this.#clock.wallUs() - commitTimeUs) / 1_000;
      const isIdle = () => nowMs - (idleSinceMs.get(group) ?? nowMs) >= IDLE_MS_MIN;
      if (hasMembers(group) || before?.has(group) === false) {
        if (ageMs >= RENEWAL_MS) await this.#rewrite(group, topics, renewalOf, () => true);
      } else if (commitTimeUs <= expiredBeforeUs && isIdle()) {
        const isOld = (one: FoundOffset) => one.commitTimeUs <= expiredBeforeUs;
        await this.#rewrite(group, topics, deletionOf, (found) => isIdle() && found.every(isOld));
      }
    }
  }

  /** Changes all offsets of a group, unless another change comes between reading and writing them. */
  async #rewrite(
    group: string,
    topics: readonly string[],
    changeOf: (found: FoundOffset) => OffsetChange,
    isStillDue: (found: readonly FoundOffset[]) => boolean,
  ): Promise<void> {
    this.#rewriting = group;
    await this.settled(group);
    // A change would supersede the offsets of an open transaction, whose input would then be processed twice.
    if ((await this.#offsets.findPending(group, topics)).length > 0) return;
    const found = await this.#offsets.find(group, topics);
    if (this.#rewriting === group && isStillDue(found))
      await this.#send(group, found.map(changeOf));
  }

  #remember(key: string, { committed }: OffsetChange): Sent | undefined {
    this.#forgetKey(key);
    if (committed === undefined || committed.metadata.length > REMEMBERED_METADATA_MAX)
      return undefined;
    if (!this.#memory.tryTake(OWNER, rememberedBytesOf(key))) return undefined;
    const sent = { ...committed, isAcknowledged: false };
    this.#sent.set(key, sent);
    return sent;
  }
}

export function deletionOf({ partition, topic, topicId }: TopicPartition): OffsetChange {
  return { topic, topicId, partition, committed: undefined };
}

function renewalOf(found: FoundOffset): OffsetChange {
  return { ...deletionOf(found), committed: { offset: found.offset, metadata: found.metadata } };
}

function rememberedBytesOf(key: string): number {
  return REMEMBERED_BYTES + 2 * (key.length + REMEMBERED_METADATA_MAX);
}

function keyOf(group: string, { partition, topicId }: TopicPartition): string {
  return `${topicId}/${partition}/${group}`;
}
