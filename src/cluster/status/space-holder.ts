/* Finds the consumer group that keeps the most of this server's disk beyond retention, so that a full disk can name it (ADR 101). */
import { topicOfName } from "../../base/partitions.ts";
import type { RetentionHold } from "../../base/retention-hold.ts";
import { trimByAge, trimBySize } from "../../topics/cleanup/retention.ts";
import { neededFrom } from "../../topics/groups/dead-letters/retention.ts";
import { oldestLaggingOf } from "../../topics/groups/lag.ts";
import type { GroupState } from "../../topics/groups/state.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** A search reads the last record of each expired segment. It pauses for this multiple of its duration. */
const PAUSE_FACTOR = 100;

export class SpaceHolder {
  /** It is undefined while all disks have room. */
  largest: RetentionHold | undefined;
  readonly #node: LocalNode;
  #resumeMs = 0;
  /** The hold that the log has named since the disk became full. */
  #logged: RetentionHold | undefined;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** @param wasFull at the last measurement, which also asks the replicas */
  async update(wasFull = false): Promise<void> {
    const { clock, logger, space } = this.#node;
    const isFull = space.isFull || wasFull;
    if (!isFull && !space.isAnyNearlyFull) {
      [this.largest, this.#logged] = [undefined, undefined];
      return;
    }
    const startMs = clock.monotonicMs();
    if (startMs < this.#resumeMs) return;
    const hold = await this.#findLargest();
    this.largest = hold;
    this.#resumeMs = startMs + PAUSE_FACTOR * (clock.monotonicMs() - startMs);
    const isLogged = hold?.topic === this.#logged?.topic && hold?.group === this.#logged?.group;
    if (hold === undefined || isLogged || !(isFull || space.isNearlyFull)) return;
    this.#logged = hold;
    logger.warn("The disk is nearly full, and a consumer group keeps records beyond retention", {
      ...hold,
    });
  }

  async #findLargest(): Promise<RetentionHold | undefined> {
    const { errors, replicaIndex, space } = this.#node;
    const sums = new Map<string, RetentionHold>();
    for (const replica of [...replicaIndex.using("groups")]) {
      const holds = await this.#holdsIn(replica).catch(errors.tolerate(replica.entry.id));
      for (const hold of holds ?? []) {
        const key = `${hold.topic} ${hold.group}`;
        sums.set(key, { ...hold, bytes: hold.bytes + (sums.get(key)?.bytes ?? 0) });
      }
    }
    // A smaller hold has not filled the disk, and its jobs must not be dropped for it.
    const large = [...sums.values()].filter(({ bytes }) => bytes >= space.headroomBytes);
    return large.sort((left, right) => right.bytes - left.bytes)[0];
  }

  /** The leader's trims follow more exact rules (ADR 76). This is an estimate from the replica's own files. */
  async #holdsIn({ entry, machine }: LocalReplica): Promise<RetentionHold[]> {
    const { groups, startOffset, lastAppendTimeUs } = machine.state;
    const { retentionAgeMs, retentionBytes } = machine.effectiveSettings;
    const holding = [...groups.all()].filter(({ state }) => state.settings.holdsRetention === 1);
    if (holding.length === 0) return [];
    const nowUs = this.#node.clock.wallUs();
    const segments = machine.segments().filter(({ nextOffset }) => nextOffset > startOffset);
    const sizes = segments.map((one) => ({
      first: one.base,
      end: one.nextOffset,
      bytes: one.diskBytes,
    }));
    const input = { segments, startOffset, lastAppendTimeUs, nowUs, retentionAgeMs };
    const dueEnd = Math.max(
      await trimByAge(input, ({ nextOffset }) => machine.timeAt(nextOffset - 1)),
      retentionBytes === 0 ? 0 : trimBySize(sizes, retentionBytes),
    );
    const holdsBy = (heldFrom: (state: GroupState) => number) =>
      holding.flatMap(({ name, state }) => {
        const from = heldFrom(state);
        const held = sizes.filter(({ end }) => end > from && end <= dueEnd);
        const bytes = held.reduce((sum, one) => sum + one.bytes, 0);
        return bytes === 0 ? [] : { topic: topicOfName(entry.name), group: name, bytes };
      });
    // Retention can usually pass dead letters, so they are the cause only if no other job is.
    const holds = holdsBy(oldestLaggingOf);
    return holds.length > 0 ? holds : holdsBy((state) => neededFrom(state, nowUs));
  }
}
