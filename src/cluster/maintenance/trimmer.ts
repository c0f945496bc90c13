/* The leader's decision which records retention removes. It must not depend on which replica leads (ADR 76). */

import { LEVELS } from "../../base/features.ts";
import { longestRetention, type RetentionLimits } from "../../metadata/retention-defaults.ts";
import { trimByAge, trimBySize } from "../../topics/cleanup/retention.ts";
import { neededFrom, runnableFrom } from "../../topics/groups/dead-letters/retention.ts";
import type { GroupState } from "../../topics/groups/state.ts";
import type { Obstacle } from "../../topics/jobs/keeper.ts";
import type { TrimCause } from "../../topics/partition-handle.ts";
import {
  differsMuch,
  type RecordSizes,
  sizesWithin,
  totalBytesOf,
} from "../../topics/state/record-sizes.ts";
import { splitOffsetOf } from "../../topics/state/splits.ts";
import type { Archiver } from "../backup/archiver.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { ReplicaReports } from "./replica-reports.ts";
import type { TrimHold } from "./trim-hold.ts";

/** Where the jobs that consumer groups keep have ended a trim. */
interface Stop {
  readonly offset: number;
  readonly stop: Obstacle | "no-gain";
}

const OBSTACLES: Readonly<Record<Obstacle, string>> = {
  "key-deleted": "its key was deleted, and it must not outlast the tombstone",
  corrupt: "a record is corrupt",
  "too-large": "its record is too large to be copied",
  "too-many": "the partition keeps too many scattered dead letters",
  "disk-full": "the disk has no space for its copy",
};

export class Trimmer {
  readonly #node: LocalNode;
  readonly #archiver: Archiver;
  readonly #hold: TrimHold;
  /** The calls of {@link trim} that are in progress, by topic ID. */
  readonly #running = new Map<number, Promise<boolean>>();
  /** The IDs of the topics whose proposed sizes have not been applied yet. */
  readonly #recording = new Set<number>();
  /** The IDs of the topics whose consumer groups hold back retention, and were reported. */
  readonly #held = new Set<number>();
  /** Those of the calls that are in progress, by topic ID. */
  readonly #stops = new Map<number, Stop>();

  constructor(node: LocalNode, archiver: Archiver, hold: TrimHold) {
    this.#node = node;
    this.#archiver = archiver;
    this.#hold = hold;
  }

  /**
   * Applies retention to a topic, if this node leads it.
   * @returns false if records are due, and none were removed because of the archive or an erasure
   */
  async trim(topic: LocalReplica, reports: ReplicaReports): Promise<boolean> {
    const { entry, raft } = topic;
    if (!raft.isLeaderReady) return true;
    this.#hold.noteAbsences(topic);
    const running =
      this.#running.get(entry.id) ??
      this.#trimByBoth(topic, reports).finally(() => {
        this.#running.delete(entry.id);
        this.#stops.delete(entry.id);
      });
    this.#running.set(entry.id, running);
    return await running;
  }

  async #trimByBoth(topic: LocalReplica, reports: ReplicaReports): Promise<boolean> {
    const { state } = topic.machine;
    const { startOffset } = state;
    const byAge = await this.#trimByAge(topic, reports);
    const bySize = await this.#trimBySize(topic, reports);
    const wanted = Math.min(Math.max(byAge, bySize), state.stableOffset);
    const stop = this.#stops.get(topic.entry.id);
    this.#reportHold(topic, wanted, stop);
    const due = Math.min(stop?.offset ?? wanted, this.#keptByGroupsFrom(topic));
    return due <= startOffset || state.startOffset > startOffset;
  }

  /** Logs when consumer groups begin to keep records below `wanted`, which retention would otherwise remove. */
  #reportHold({ entry, machine: { state } }: LocalReplica, wanted: number, last?: Stop): void {
    const obstacle = last?.stop === "no-gain" ? undefined : last?.stop;
    const heldFrom = (group: GroupState) =>
      obstacle ? neededFrom(group, this.#expiryTimeUs) : this.#heldByGroupFrom(group);
    const groups = wanted > state.startOffset ? state.groups.holdersBelow(wanted, heldFrom) : [];
    if (groups.length === 0) {
      this.#held.delete(entry.id);
    } else if (!this.#held.has(entry.id)) {
      this.#held.add(entry.id);
      this.#node.logger.warn("Consumer groups keep records beyond a topic's retention", {
        topic: entry.name,
        groups: groups.join(","),
        ...(obstacle && { cause: `Retention cannot pass a dead letter: ${OBSTACLES[obstacle]}` }),
      });
    }
  }

  /** @returns the offset below which records have expired */
  async #trimByAge(topic: LocalReplica, reports: ReplicaReports): Promise<number> {
    const { machine: replica } = topic;
    const retentionAgeMs = this.#limitOf(topic, "retentionAgeMs");
    if (retentionAgeMs === 0 || !this.#node.clockWatch.isTrusted) return 0;
    const { startOffset, lastAppendTimeUs } = replica.state;
    const nowUs = this.#node.clock.wallUs();
    const input = {
      segments: replica.segments(),
      startOffset,
      lastAppendTimeUs,
      nowUs,
      retentionAgeMs,
    };
    const expired = await trimByAge(input, ({ nextOffset }) => replica.timeAt(nextOffset - 1));
    // An open record may begin to wait before the trim is proposed.
    const { delays, stableOffset } = replica.state;
    const wanted = Math.min(expired, delays.waiting.oldestOffset, stableOffset);
    await this.#remove(topic, reports, wanted, { reason: "retention-age", retentionAgeMs });
    return wanted;
  }

  /** @returns the offset below which records exceed the limit */
  async #trimBySize(replica: LocalReplica, reports: ReplicaReports): Promise<number> {
    const { compactor, divider, sizes: meter, state } = replica.machine;
    if (this.#limitOf(replica, "retentionBytes") === 0) return 0;
    await meter.initialize();
    // Another replica may already have carried out a compaction, so the size of its range is unknown until this one has.
    // The same holds for the segments that still have foreign records.
    const countedFrom = Math.max(
      compactor.isDue ? state.compaction.endOffset : 0,
      divider.isPending ? splitOffsetOf(state.lineage) : 0,
    );
    const recorded = state.sizes;
    const sizes = await meter.measure();
    const retentionBytes = this.#limitOf(replica, "retentionBytes");
    if (retentionBytes === 0 || state.sizes !== recorded) return 0;
    const cause = {
      reason: "retention-bytes",
      retentionBytes,
      sizeBytes: totalBytesOf(sizes),
    } as const;
    // Kept copies must not push other records out.
    const wanted = trimBySize(sizes, retentionBytes + state.kept.bytes, countedFrom);
    await this.#remove(replica, reports, wanted, cause);
    const kept = sizesWithin(sizes, state.startOffset, state.nextOffset);
    const mayRecord = !replica.raft.isDiskFull;
    if (mayRecord && replica.raft.isLeaderReady && differsMuch(recorded, kept, retentionBytes))
      this.#record(replica, kept);
    return wanted;
  }

  /** Does not wait, because a topic without a majority would delay all others. The next round repeats a failed proposal. */
  #record({ entry, handle }: LocalReplica, sizes: RecordSizes): void {
    if (this.#recording.has(entry.id)) return;
    this.#recording.add(entry.id);
    const forget = () => this.#recording.delete(entry.id);
    void handle.recordSizes(sizes).catch(this.#node.errors.tolerate(entry.id)).then(forget);
  }

  /** The topic's own limit, or else the most generous default of all members. */
  #limitOf({ machine }: LocalReplica, name: keyof RetentionLimits): number {
    const { catalogue, settings } = this.#node;
    const { effectiveSettings, state } = machine;
    const limit = effectiveSettings[name];
    if (limit === 0 || state.settings[name] !== undefined) return limit;
    // A server that has just joined does not know the members.
    const members = catalogue.state.members();
    if (members.length === 0) return 0;
    const others = members.filter(({ nodeId }) => nodeId !== this.#node.server.nodeId);
    const defaults = others.map(({ nodeId }) => catalogue.state.retentionOf(nodeId));
    return longestRetention([settings.topicDefaults, ...defaults])[name];
  }

  /** Trims the topic up to `wanted`, except for records that are still needed. */
  async #remove(
    replica: LocalReplica,
    reports: ReplicaReports,
    wanted: number,
    cause: TrimCause,
  ): Promise<void> {
    const { state, copies } = replica.machine;
    const { startOffset } = state;
    if (wanted <= startOffset) return;
    // Full disks override the archive's hold, but never that of a consumer group (ADR 76).
    const isOutOfSpace = await reports.isOutOfSpace(replica);
    const heldFrom = isOutOfSpace ? this.#keptByGroupsFrom(replica) : this.#heldFrom(replica);
    const limit = Math.min(wanted, heldFrom, state.stableOffset);
    if (limit <= startOffset) return;
    if (!isOutOfSpace && !(await this.#archiver.offsets.confirm(replica, startOffset, limit)))
      return;
    const { settings } = state;
    const isAllowed = (beforeOffset: number) =>
      state.settings === settings &&
      this.#keptByGroupsFrom(replica) >= beforeOffset &&
      (isOutOfSpace || !copies.holdsTrims);
    if (!isAllowed(limit)) return;
    const trim = await replica.handle.keeper.prepare(limit, this.#expiryTimeUs);
    const { beforeOffset, holders, stop } = trim;
    if (stop !== undefined && stop !== "paused")
      this.#stops.set(replica.entry.id, { offset: beforeOffset, stop });
    if (!isOutOfSpace && (await this.#hold.findHolders(replica, beforeOffset)).length > 0) return;
    const isDue = () => isAllowed(beforeOffset) && trim.isDue();
    if (beforeOffset <= startOffset || !isDue()) return;
    const { firstOffset } = await replica.handle.trim(beforeOffset, {}, cause, isDue, holders);
    if (firstOffset < beforeOffset) return;
    this.#archiver.removed(replica, startOffset, beforeOffset, isOutOfSpace);
    if (stop === "paused") await this.#remove(replica, reports, wanted, cause);
  }

  /** Records from here on stay, because consumer groups have not finished them or the archive does not have them. */
  #heldFrom(replica: LocalReplica): number {
    return Math.min(this.#keptByGroupsFrom(replica), this.#archiver.offsets.of(replica));
  }

  #keptByGroupsFrom({ machine: { state } }: LocalReplica): number {
    const heldFrom = state.groups.heldFrom(this.#heldByGroupFrom);
    // No consumer group has finished the records that are not due.
    return heldFrom === undefined
      ? Number.POSITIVE_INFINITY
      : Math.min(heldFrom, state.delays.waiting.oldestOffset);
  }

  readonly #heldByGroupFrom = (state: GroupState): number =>
    this.#node.hasLevel(LEVELS.keptLetters)
      ? runnableFrom(state)
      : neededFrom(state, this.#expiryTimeUs);

  /** No dead letter expires by a clock that may be wrong. */
  get #expiryTimeUs(): number {
    const { clock, clockWatch } = this.#node;
    return clockWatch.isTrusted ? clock.wallUs() : 0;
  }
}
