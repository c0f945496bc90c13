/*
 * The continuous archive on one server. ADR 65 gives the reasons.
 *
 * | file | job |
 * | --- | --- |
 * | this file | Starts a round at each archive interval, and the last uploads before a stop or a deletion. |
 * | `archive-membership.ts` | Identifies this server's archive, and compares it with the cluster's. |
 * | `led-archive.ts` | Uploads one topic, in the turns that `upload-turns.ts` gives. |
 * | `archived-offsets.ts` | Replicates how far each topic is archived, and confirms it before retention removes records. |
 * | `cluster-list.ts` | Saves the list of topics, tokens and grants. |
 * | `archive-cleanup.ts` | Deletes what has expired. |
 */

import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import type { ArchiveOptions } from "../node-options.ts";
import type { FlushRequest } from "../peers/peers.ts";
import type { LocalNode, OpenTopic } from "../replicas/reconciler.ts";
import { atMost, repeat } from "../waiting.ts";
import { ArchiveCleanup } from "./archive-cleanup.ts";
import { ArchiveMembership } from "./archive-membership.ts";
import { ArchiveSession } from "./archive-session.ts";
import { ArchivedOffsets } from "./archived-offsets.ts";
import { ClusterList } from "./cluster-list.ts";
import { LedArchive } from "./led-archive.ts";
import { UploadTurns } from "./upload-turns.ts";

/** Time between two looks at the catalogue and at the leaderships. A look makes no request unless these have changed. */
const WATCH_MS = 1_000;

/** An upload that has not completed a part for so long is reported: requests to a file server may never fail. */
const STALLED_MS = 600_000;

/** The longest wait for the last uploads. A stop waits twice: before it transfers its leaderships, and at its end. */
const FLUSH_MS_MAX = 5_000;

/** The part of a flush's time that another server may use, so that its response arrives in time. */
const PEER_SHARE = 0.9;

const CLOSING_MS_MAX = 2_000;

const TOPICS_NAMED_MAX = 10;

/** Uploads the topics that this node leads. A new leader reads from the archive where the previous one has ended. */
export class Archiver {
  /** Records that were removed before they were archived: on a full disk, or with their topic. */
  skippedRecords = 0;
  readonly offsets: ArchivedOffsets;
  readonly #node: LocalNode;
  readonly #session: ArchiveSession;
  readonly #membership: ArchiveMembership;
  readonly #list: ClusterList;
  readonly #cleanup: ArchiveCleanup;
  readonly #turns = new UploadTurns();
  readonly #led = new Map<number, LedArchive>();
  #closing: Promise<void> | undefined;

  /** @param options undefined: this server has no archive; "off": the operator has turned archiving off */
  constructor(node: LocalNode, options: ArchiveOptions | "off" | undefined) {
    this.#node = node;
    this.#session = new ArchiveSession(node, options === "off" ? undefined : options);
    this.#list = new ClusterList(this.#session);
    this.#cleanup = new ArchiveCleanup(this.#session);
    this.#membership = new ArchiveMembership(this.#session, options === "off", () => {
      this.#list.distrust();
      for (const led of this.#led.values()) led.distrust();
    });
    this.offsets = new ArchivedOffsets(this.#session, this.#membership, this.#led);
  }

  start(): void {
    const { clock, logger } = this.#node;
    const { signal, isConfigured } = this.#session;
    const retrying = (step: () => Promise<void>) => () =>
      step().catch((error) => {
        logger.debug("A step of the archiver failed and will be retried", { why: `${error}` });
      });
    const steps = [() => this.#membership.announce(), () => this.#watch()];
    for (const step of steps) void repeat(clock, WATCH_MS, signal, retrying(step));
    if (!isConfigured) return;
    this.#list.start();
    void repeat(clock, this.#session.options.intervalMs, signal, () => this.#round());
  }

  /** Ends uploads in progress: the next leader continues them. */
  close(): Promise<void> {
    this.#closing ??= this.#session.close(CLOSING_MS_MAX);
    return this.#closing;
  }

  // --- Status ---

  get uploadedBytes(): number {
    return this.#session.uploadedBytes;
  }

  get failureCount(): number {
    return this.#session.failureCount;
  }

  /** True if this server has no archive or another one than the cluster. */
  get isMismatched(): boolean {
    return this.#membership.mismatch !== undefined;
  }

  /** How far the archive is behind: of the topics that this node leads, the most. */
  get lag(): { readonly seconds: number; readonly records: number } {
    const nowMs = this.#node.clock.monotonicMs();
    let [seconds, records] = [0, 0];
    for (const led of this.#led.values()) {
      if (!led.isLed) continue;
      const count = this.#unarchivedCount(led);
      if (count === 0 && !this.#hasOtherChanges(led)) continue;
      seconds = Math.max(seconds, (nowMs - led.savedMs) / 1_000);
      records = Math.max(records, count);
    }
    return { seconds, records };
  }

  /** What fails, as the end of a sentence about this server; undefined: nothing. */
  get failure(): string | undefined {
    const nowMs = this.#node.clock.monotonicMs();
    const { mismatch, loss } = this.#membership;
    const stalledMs = [this.#membership, ...this.#led.values()]
      .map(({ activeMs = nowMs }) => activeMs)
      .find((activeMs) => nowMs - activeMs >= STALLED_MS);
    return mismatch ?? this.#session.failures.describe(nowMs, stalledMs) ?? loss;
  }

  /** Retention has removed records of a topic. Those that were not in the archive had to go: the disk was full. */
  removed(topic: OpenTopic, startOffset: number, beforeOffset: number): void {
    const from = Math.max(startOffset, this.offsets.of(topic));
    if (beforeOffset <= from) return;
    this.skippedRecords += beforeOffset - from;
    this.#node.logger.error("The disk is full; removed records that were not yet archived", {
      ...{ topic: topic.entry.name, firstOffset: from, endOffset: beforeOffset },
    });
  }

  /** True if the cluster or this server has an archive. */
  get #isArchived(): boolean {
    return this.#session.isConfigured || this.#node.catalogue.state.archive.archiveId !== "";
  }

  /** True if this server's uploads do not go to the cluster's archive. */
  get #isOutsider(): boolean {
    const { archiveId } = this.#node.catalogue.state.archive;
    return archiveId !== "" && !this.#membership.hasClusterArchive;
  }

  /** The offset below which the topic is known to be archived. */
  #archivedOffset(led: LedArchive): number {
    const recorded = this.offsets.of(led.open);
    return this.#isOutsider ? recorded : (led.endOffset ?? recorded);
  }

  #unarchivedCount(led: LedArchive): number {
    const { startOffset, nextOffset } = led.open.partition.machine.state;
    return Math.max(0, nextOffset - Math.max(startOffset, this.#archivedOffset(led)));
  }

  /** True if the archive may lack changes of consumer groups or settings. */
  #hasOtherChanges(led: LedArchive): boolean {
    const isTried = led.activeMs !== undefined || this.#session.failingMs !== undefined;
    return isTried ? led.isChanged : led.isKnownChanged;
  }

  // --- Rounds ---

  /** Brings {@link #led} up to date. @returns the topics that this node leads */
  #refresh(): LedArchive[] {
    const { catalogue, replicas } = this.#node;
    for (const [topicId, led] of this.#led) {
      const isDeleted = catalogue.state.wasDeleted(topicId);
      if (led.isLed && !isDeleted && this.#isArchived) continue;
      this.#led.delete(topicId);
      if (isDeleted) this.#deleted(led);
    }
    for (const open of this.#isArchived ? replicas.topics() : []) {
      const { entry, partition } = open;
      if (this.#led.has(entry.id) || !partition.raft.isLeaderReady) continue;
      if (partition.isStopped || partition.machine.state.isRestoring) continue;
      if (catalogue.state.wasDeleted(entry.id)) continue;
      const onEnd = () => this.offsets.record(led);
      const led: LedArchive = new LedArchive(this.#session, this.#turns, open, onEnd);
      this.#led.set(entry.id, led);
    }
    this.#session.failures.retain((task, topicId) => {
      if (topicId !== undefined) return this.#led.has(topicId);
      return task === "identify" || this.#membership.isListWriter;
    });
    return [...this.#led.values()];
  }

  async #watch(): Promise<void> {
    const topics = this.#refresh();
    for (const led of topics) this.offsets.record(led);
    // Without uploads, only the records show how long the archive has been behind.
    if (!this.#isOutsider && this.#session.failingMs === undefined) return;
    for (const led of topics) {
      if (led.isLed && (this.#isOutsider || led.endOffset === undefined))
        await led.dateFrom(this.#archivedOffset(led));
    }
  }

  /** Starts the uploads and clean-ups that are due. It waits for none, so a slow topic does not delay the next round. */
  async #round(): Promise<void> {
    if (this.#node.catalogue.state.clusterId === "") return;
    const isIdentified = await this.#membership.check();
    const topics = this.#refresh();
    const { isListWriter } = this.#membership;
    if (isIdentified) {
      for (const led of topics) if (led.isDue || led.isChanged) void led.save();
      if (isListWriter) void this.#list.save();
    }
    // Also if the check has failed: it writes, and the archive's disk may be full.
    this.#cleanup.tidy(topics);
    if (isListWriter) this.#cleanup.purge();
  }

  // --- The last uploads ---

  /**
   * Uploads now what this server leads, as far as the time allows.
   * @returns the IDs of the topics that are completely in the cluster's archive
   */
  async flush({ topicIds, timeoutMs }: FlushRequest): Promise<readonly number[]> {
    const wanted = new Set(topicIds);
    const isAll = wanted.size === 0;
    const topics = this.#refresh().filter(({ open }) => isAll || wanted.has(open.entry.id));
    const { isConfigured } = this.#session;
    if (!isConfigured || this.#node.catalogue.state.clusterId === "") return [];
    const saved: number[] = [];
    const upload = async () => {
      if (!(await this.#membership.check())) return;
      // A new leader compares all its topics with the archive. Those with new records come first.
      const isUrgent = (led: LedArchive) => Number(this.#unarchivedCount(led) > 0);
      const uploads = topics
        .toSorted((left, right) => isUrgent(right) - isUrgent(left))
        .map(async (led) => (await led.flush()) && saved.push(led.open.entry.id));
      await Promise.all([...uploads, isAll && this.#membership.isListWriter && this.#list.flush()]);
    };
    await atMost(this.#node.clock, Math.min(timeoutMs, FLUSH_MS_MAX), upload());
    return this.#isOutsider ? [] : [...saved];
  }

  /**
   * Has all servers upload, before this one transfers its leaderships. Its stop may end the quorum, without which the
   * others cannot upload any more.
   */
  async flushCluster(): Promise<void> {
    if (!this.#isArchived) return;
    const nodeIds = this.#node.catalogue.state.members().map(({ nodeId }) => nodeId);
    await this.#flushOn(nodeIds, { topicIds: [], timeoutMs: FLUSH_MS_MAX });
  }

  /** Uploads what this server still leads at the end of its stop, and logs what the archive lacks. */
  async flushAtStop(): Promise<void> {
    if (!this.#isArchived) return;
    const { logger, replicas } = this.#node;
    const hasWork = (led: LedArchive) => this.#unarchivedCount(led) > 0 || led.isChanged;
    const hasList = () => this.#session.isConfigured && this.#membership.isListWriter;
    if (this.#refresh().some(hasWork) || (hasList() && this.#list.isChanged))
      await this.flush({ topicIds: [], timeoutMs: FLUSH_MS_MAX });
    const unsaved = replicas.topics().flatMap((open) => {
      const count = this.#unsavedAtStop(open);
      return count === undefined ? [] : [{ name: open.entry.name, count }];
    });
    if (hasList() && this.#list.isChanged)
      logger.warn(
        "The server stops before it could save the list of topics and tokens in the archive",
      );
    if (unsaved.length === 0) return;
    logger.warn("The server stops before the archive has the last changes of some topics", {
      topics: namesOf(unsaved),
      topicCount: unsaved.length,
      recordCount: unsaved.reduce((sum, { count }) => sum + count, 0),
    });
  }

  /** The number of records that the archive lacks; undefined if it lacks nothing, or if another leader will upload them. */
  #unsavedAtStop(open: OpenTopic): number | undefined {
    const led = this.#led.get(open.entry.id);
    if (led !== undefined) {
      const count = this.#unarchivedCount(led);
      return count > 0 || led.isKnownChanged ? count : undefined;
    }
    const { raft, machine } = open.partition;
    const { startOffset, nextOffset, isRestoring } = machine.state;
    const isRecorded = this.#node.catalogue.state.archive.archiveId !== "";
    if (raft.leaderReplicaId !== undefined || isRestoring || !isRecorded) return undefined;
    const count = nextOffset - Math.max(startOffset, this.offsets.of(open));
    return count > 0 ? count : undefined;
  }

  /** Has the leaders of a topic's partitions upload them, before the topic is deleted. It is deleted in any case. */
  async flushBeforeDeletion(entries: readonly CatalogueEntry[], timeoutMs: number): Promise<void> {
    if (!this.#isArchived || entries.length === 0) return;
    const places = entries.flatMap(({ replicas, leaving }) => [...replicas, ...leaving]);
    const nodeIds = new Set(places.map(({ nodeId }) => nodeId));
    const topicIds = entries.map(({ id }) => id);
    const saved = await this.#flushOn([...nodeIds], { topicIds, timeoutMs });
    const isRestoring = (id: number) =>
      this.#node.replicas.topic(id)?.partition.machine.state.isRestoring === true;
    const unsaved = entries.filter(({ id }) => !saved.has(id) && !isRestoring(id));
    if (unsaved.length === 0) return;
    this.#session.failureCount += unsaved.length;
    this.#node.logger.warn("Failed to upload a topic to the archive before its deletion", {
      topics: namesOf(unsaved),
    });
  }

  /** Counts the records of a deleted topic that its last upload has missed. */
  #deleted(led: LedArchive): void {
    const recordCount = this.#unarchivedCount(led);
    if (recordCount === 0) return;
    this.skippedRecords += recordCount;
    const fields = { topic: led.open.entry.name, recordCount };
    this.#node.logger.error("A topic was deleted with records that were not yet archived", fields);
  }

  /** @returns the IDs of the topics that one of these servers has saved */
  async #flushOn(nodeIds: readonly string[], request: FlushRequest): Promise<Set<number>> {
    const { server, directory, peers } = this.#node;
    const timeoutMs = Math.min(request.timeoutMs, FLUSH_MS_MAX);
    const shorter = { ...request, timeoutMs: Math.floor(timeoutMs * PEER_SHARE) };
    const options = { timeoutMs, signal: this.#session.signal };
    const ask = async (nodeId: string) => {
      if (nodeId === server.nodeId) return await this.flush(request);
      if (directory.isUp(nodeId) === false) return [];
      // A server that cannot be reached, or is older than version 0.8.0, has saved nothing.
      return await peers.flushArchive(nodeId, shorter, options).catch(() => []);
    };
    return new Set((await Promise.all(nodeIds.map(ask))).flat());
  }
}

function namesOf(topics: readonly { readonly name: string }[]): string {
  const names = topics.slice(0, TOPICS_NAMED_MAX).map(({ name }) => name);
  const more = topics.length - names.length;
  return `${names.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}
