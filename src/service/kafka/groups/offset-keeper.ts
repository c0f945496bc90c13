import type { Clock } from "../../../base/environment.ts";
import { ProglogError } from "../../../base/errors.ts";
import type {
  CommittedOffsets,
  OffsetChange,
  TopicPartition,
} from "../../../cluster/kafka/committed-offsets.ts";

export const OFFSET_RETENTION_MS = 7 * 24 * 3_600_000;

const REMEMBERED_MAX = 100_000;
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
  /** Since when each group with offsets is known to have had no members and no commits. */
  #idleSinceMs = new Map<string, number>();

  constructor(offsets: CommittedOffsets, term: number, clock: Clock) {
    this.#offsets = offsets;
    this.#term = term;
    this.#clock = clock;
  }

  noteUse(group: string): void {
    this.#idleSinceMs.delete(group);
  }

  /** Whether the partition is known to have this offset already. */
  isUnchanged(group: string, change: OffsetChange): boolean {
    const sent = this.#sent.get(keyOf(group, change));
    if (sent?.isAcknowledged !== true) return false;
    return sent.offset === change.committed?.offset && sent.metadata === change.committed.metadata;
  }

  /**
   * A later call wins over an earlier one, whichever arrives first. Of several changes of one partition, the last counts.
   * @returns the error of each change, or undefined
   */
  async change(group: string, changes: readonly OffsetChange[]): Promise<unknown[]> {
    this.noteUse(group);
    const latest = new Map(changes.map((change) => [keyOf(group, change), change]));
    const needed = [...latest].filter(([, change]) => !this.isUnchanged(group, change));
    if (needed.length === 0) return changes.map(() => undefined);
    const sent = needed.map(([key, change]) => this.#remember(key, change));
    this.#sequence += 1;
    const stamp = { term: this.#term, sequence: this.#sequence };
    const sending = this.#offsets.change(
      group,
      stamp,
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
   * Deletes the offsets of groups that this coordinator has seen unused for the whole retention. It knows nothing about
   * earlier terms, so a fail-over, a restart or a restore begins that time again.
   */
  async expire(hasMembers: (group: string) => boolean): Promise<void> {
    // The next commit of every active group is sent, which keeps its commit time recent.
    this.#sent.clear();
    try {
      const groups = [...(await this.#offsets.groups()).keys()].filter((one) => !hasMembers(one));
      const nowMs = this.#clock.monotonicMs();
      this.#idleSinceMs = new Map(groups.map((one) => [one, this.#idleSinceMs.get(one) ?? nowMs]));
      const isExpired = (group: string) =>
        nowMs - (this.#idleSinceMs.get(group) ?? nowMs) >= OFFSET_RETENTION_MS;
      for (const group of groups.filter(isExpired)) {
        const found = await this.#offsets.find(group);
        if (isExpired(group)) await this.change(group, found.map(deletionOf));
      }
    } catch (thrown) {
      // The next check tries again.
      if (!(thrown instanceof ProglogError)) throw thrown;
    }
  }

  #remember(key: string, { committed }: OffsetChange): Sent | undefined {
    this.#sent.delete(key);
    if (committed === undefined || committed.metadata.length > REMEMBERED_METADATA_MAX)
      return undefined;
    if (this.#sent.size >= REMEMBERED_MAX) return undefined;
    const sent = { ...committed, isAcknowledged: false };
    this.#sent.set(key, sent);
    return sent;
  }
}

export function deletionOf({ partition, topic, topicId }: TopicPartition): OffsetChange {
  return { topic, topicId, partition, committed: undefined };
}

function keyOf(group: string, { partition, topicId }: TopicPartition): string {
  return `${topicId}/${partition}/${group}`;
}
