import { backUpCluster, listedTopics } from "../../archive/cluster-archive.ts";
import { awaitsExpiry, needsRenewal } from "../../archive/expiry.ts";
import { type ArchivedRecords, endOf } from "../../archive/heads.ts";
import { purgeDeletedTopics } from "../../archive/purge.ts";
import type { ArchiveStore } from "../../archive/store.ts";
import { TopicArchive } from "../../archive/topic-archive.ts";
import { beginRenewal, findFault, type TopicSource, Upload } from "../../archive/upload.ts";
import { ByteWriter } from "../../base/bytes.ts";
import { hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { Serial } from "../../base/serial.ts";
import { HOUR_MS, MIB } from "../../base/units.ts";
import { PART_LISTS_LEVEL } from "../../metadata/feature-levels.ts";
import type { ArchiveOptions } from "../node-options.ts";
import type { LocalNode, OpenTopic } from "../replicas/reconciler.ts";
import { atMost, callerOf, repeat } from "../waiting.ts";
import { ArchiveFailures, type ArchiveTask } from "./archive-failures.ts";
import { captureTopic, readBlock } from "./backups.ts";

/** Topics with little to upload, which mostly wait for the store, are uploaded side by side, others one by one. */
const SMALL_BYTES_MAX = MIB;
const SMALL_SIDE_BY_SIDE = 8;

/** Attempts while other writers change the archive at the same time. After that the next round continues. */
const ATTEMPTS_MAX = 3;

const TIDY_MS = HOUR_MS;
const TIDY_RETRY_MS = 60_000;
const TIDIED_SIDE_BY_SIDE = 8;

/** An upload that has not completed a part for so long is reported: requests to a file server may never fail. */
const STALLED_MS = 600_000;

const CLOSING_MS_MAX = 5_000;

/** What is known of a topic's archive while this node leads the topic. */
interface LedArchive {
  archive: TopicArchive | undefined;
  isBusy: boolean;
  /** Entry of the last command that is in the archive; -1: not known yet. */
  savedIndex: number;
  /** Since when something may wait for the archive. */
  savedMs: number;
  /** The archive has the records below this offset; undefined: not known yet. */
  endOffset: number | undefined;
  tidiedMs: number;
  /** When the upload in progress began, or last completed a part. */
  activeMs: number;
  /** Nothing was uploaded since a clean-up that left nothing to expire. */
  isTidy: boolean;
  /** The next upload opens the archive again. */
  isStale: boolean;
  /** The next round uploads even if the topic has not changed. */
  isDue: boolean;
  /** All records, read again in the background. The next upload replaces the archived ones with them. */
  renewal: ArchivedRecords | "reading" | undefined;
}

/**
 * Uploads new records of the topics that this node leads. The progress is in the archive itself, so a new leader continues
 * where the previous one has ended.
 *
 * Clean-up runs beside the uploads, which never wait for it. It writes no head of a topic: that is left to the next upload.
 */
export class Archiver {
  uploadedBytes = 0;
  failureCount = 0;
  /** Removed from their topics, since the disk was full, before they were in the archive. */
  skippedRecords = 0;
  readonly #node: LocalNode;
  readonly #options: ArchiveOptions | undefined;
  readonly #abort = new AbortController();
  readonly #led = new Map<number, LedArchive>();
  #store: ArchiveStore | undefined;
  #running: Promise<void> | undefined;
  /** Undefined: no large topic is being uploaded. */
  #savingLarge: Promise<void> | undefined;
  /** Undefined: no topic is being cleaned up. */
  #tidying: Promise<void> | undefined;
  #purging: Promise<void> | undefined;
  #purgedMs = Number.NEGATIVE_INFINITY;
  readonly #renewals = new Serial();
  readonly #failures = new ArchiveFailures();
  /** Since when nothing could be saved; undefined: the last attempt has worked. */
  #failingMs: number | undefined;
  /** The last saved state of the cluster, without its time. */
  #savedCluster = "";

  /** @param options undefined: there is no archive */
  constructor(node: LocalNode, options: ArchiveOptions | undefined) {
    this.#node = node;
    this.#options = options;
  }

  start(): void {
    if (this.#options === undefined) return;
    const { intervalMs } = this.#options;
    this.#running = repeat(this.#node.clock, intervalMs, this.#abort.signal, () => this.#run());
  }

  /** Ends uploads in progress: the next leader continues them. */
  async close(): Promise<void> {
    this.#abort.abort();
    // The folder may be on a file server that is silent: nothing ends a request to it.
    const ending = Promise.all([
      ...[this.#running, this.#savingLarge],
      ...[this.#tidying, this.#purging, this.#renewals.idle()],
    ]);
    await atMost(this.#node.clock, CLOSING_MS_MAX, ending);
    await this.#store?.close();
  }

  /** Records from here on are not in the archive yet, and should stay. */
  heldFrom(topicId: number): number {
    if (this.#options === undefined) return Number.POSITIVE_INFINITY;
    return this.#led.get(topicId)?.endOffset ?? 0;
  }

  /** Retention has removed records of a topic. Those that were not in the archive had to go: the disk was full. */
  removed({ id, name }: OpenTopic["entry"], startOffset: number, beforeOffset: number): void {
    const from = Math.max(startOffset, this.heldFrom(id));
    if (beforeOffset <= from) return;
    this.skippedRecords += beforeOffset - from;
    this.#node.logger.error("The disk is full; removed records that were not yet archived", {
      ...{ topic: name, firstOffset: from, endOffset: beforeOffset },
    });
  }

  /** How far the archive is behind: of the topics that this node leads, the most. */
  get lag(): { readonly seconds: number; readonly records: number } {
    const nowMs = this.#node.clock.monotonicMs();
    let [seconds, records] = [0, 0];
    for (const { entry, partition } of this.#topics()) {
      const led = this.#led.get(entry.id);
      if (led === undefined || partition.raft.lastCommandIndex <= led.savedIndex) continue;
      seconds = Math.max(seconds, (nowMs - led.savedMs) / 1_000);
      const { startOffset, nextOffset } = partition.machine.state;
      const from = Math.max(led.endOffset ?? nextOffset, startOffset);
      records = Math.max(records, nextOffset - from);
    }
    return { seconds, records };
  }

  /** What fails, as the end of a sentence about this server; undefined: nothing. */
  get failure(): string | undefined {
    const nowMs = this.#node.clock.monotonicMs();
    const stalled = [...this.#led.values()].find(({ isBusy, activeMs }) => {
      return isBusy && nowMs - activeMs >= STALLED_MS;
    });
    return this.#failures.describe(nowMs, stalled?.activeMs);
  }

  #topics(): OpenTopic[] {
    return this.#node.replicas.topics().filter(({ partition }) => {
      return partition.raft.isLeaderReady && !partition.machine.state.isRestoring;
    });
  }

  async #run(): Promise<void> {
    const topics = this.#topics();
    const ids = new Set(topics.map(({ entry }) => entry.id));
    for (const topicId of this.#led.keys()) if (!ids.has(topicId)) this.#led.delete(topicId);
    for (const id of ids) if (!this.#led.has(id)) this.#led.set(id, this.#begin());
    const { isLedHere } = this.#node.catalogue;
    this.#failures.retain((topicId) => (topicId === undefined ? isLedHere : ids.has(topicId)));
    const due = topics.filter(({ entry, partition }) => {
      const led = this.#led.get(entry.id);
      return led?.isDue === true || partition.raft.lastCommandIndex > (led?.savedIndex ?? -1);
    });
    const large = due.filter((topic) => this.#isLarge(topic));
    const save = (topic: OpenTopic, isPatient: boolean) =>
      this.#try("upload", topic, () => this.#save(topic, isPatient));
    // It may take hours: the next looks do not wait for it.
    this.#savingLarge ??= forEachOf(large, 1, (topic) => save(topic, true)).finally(() => {
      this.#savingLarge = undefined;
    });
    const small = due.filter((topic) => !large.includes(topic));
    await Promise.all([
      forEachOf(small, SMALL_SIDE_BY_SIDE, (topic) => save(topic, false)),
      this.#try("upload", undefined, () => this.#saveCluster()),
    ]);
    this.#tidying ??= forEachOf(topics, TIDIED_SIDE_BY_SIDE, (topic) => this.#tidy(topic)).finally(
      () => {
        this.#tidying = undefined;
      },
    );
    this.#purging ??= this.#purge().finally(() => {
      this.#purging = undefined;
    });
  }

  #begin(): LedArchive {
    const nowMs = this.#node.clock.monotonicMs();
    const nothing = { archive: undefined, isBusy: false, savedIndex: -1, endOffset: undefined };
    const cleaning = {
      tidiedMs: nowMs,
      isTidy: false,
      isStale: false,
      isDue: false,
      renewal: undefined,
    };
    return { ...nothing, ...cleaning, savedMs: this.#failingMs ?? nowMs, activeMs: nowMs };
  }

  /** False while it is not known how far the archive is. */
  #isLarge({ entry, partition }: OpenTopic): boolean {
    const led = this.#led.get(entry.id);
    if (led?.endOffset === undefined) return false;
    const renewal = led.archive?.head?.renewal;
    const endOffset = renewal === undefined ? led.endOffset : (endOf(renewal) ?? 0);
    const from = Math.max(endOffset, partition.machine.state.startOffset);
    return partition.machine.bytesFrom(from) > SMALL_BYTES_MAX;
  }

  /**
   * Records a failure of `work`, which a later round repeats.
   * @param topic undefined: the work is for the whole cluster
   * @param work resolves to false when it has not attempted anything
   */
  async #try(
    task: ArchiveTask,
    topic: OpenTopic | undefined,
    work: () => Promise<unknown>,
  ): Promise<void> {
    if (this.#abort.signal.aborted) return;
    const { logger, clock } = this.#node;
    try {
      if ((await work()) === false) return;
      this.#failures.remove(task, topic?.entry.id);
      if (task === "upload" && !this.#failures.has(task)) this.#failingMs = undefined;
    } catch (error) {
      if (this.#abort.signal.aborted) return;
      // The topic was deleted meanwhile, or another server leads it and continues.
      if (topic !== undefined && (topic.partition.isStopped || !topic.partition.raft.isLeaderReady))
        return;
      this.failureCount += 1;
      const fields = { archive: this.#options?.name, ...(topic && { topic: topic.entry.name }) };
      if (task === "upload") {
        const isFirst = this.#failingMs === undefined;
        if (isFirst) logger.warn("Failed to upload to the archive; retrying", fields, error);
        this.#failingMs ??= clock.monotonicMs();
      } else if (!this.#failures.has(task)) {
        logger.warn("Failed to remove expired data from the archive", fields, error);
      }
      this.#failures.add(task, topic?.entry.id, error, clock.monotonicMs());
    }
  }

  async #open(): Promise<ArchiveStore> {
    if (this.#options === undefined) throw new Error("No archive is configured");
    this.#store ??= await this.#options.open(this.#abort.signal);
    return this.#store;
  }

  /** @param isPatient false: others wait for this topic, so it ends soon, and the next look goes on */
  async #save(open: OpenTopic, isPatient: boolean): Promise<boolean> {
    const led = this.#led.get(open.entry.id);
    if (led === undefined || led.isBusy || this.#options === undefined) return false;
    led.isBusy = true;
    led.activeMs = this.#node.clock.monotonicMs();
    try {
      return await this.#upload(open, led, this.#options, isPatient);
    } finally {
      led.isBusy = false;
    }
  }

  #sourceOf(open: OpenTopic): TopicSource {
    return {
      capture: async () => {
        await open.partition.raft.readIndex(callerOf(this.#abort.signal));
        return captureTopic(this.#node, open);
      },
      read: (first, end) => readBlock(open.handle, first, end),
    };
  }

  async #openArchive({ entry }: OpenTopic): Promise<TopicArchive> {
    const { catalogue, hasLevel } = this.#node;
    const { clusterId } = catalogue.state;
    return await TopicArchive.openToWrite(
      await this.#open(),
      clusterId,
      entry.id,
      hasLevel(PART_LISTS_LEVEL),
    );
  }

  /** @returns false when the topic is left to a patient upload */
  async #upload(
    open: OpenTopic,
    led: LedArchive,
    { retentionMs }: ArchiveOptions,
    isPatient: boolean,
  ): Promise<boolean> {
    const { clock, logger } = this.#node;
    const { entry, partition } = open;
    const source = this.#sourceOf(open);
    if (led.isStale) led.archive = undefined;
    led.isStale = false;
    if (led.archive === undefined) {
      const archive = await this.#openArchive(open);
      if (led.endOffset === undefined) await this.#takeOver(led, archive, partition.machine);
      const why = await findFault(archive, source);
      led.archive = archive;
      if (why !== undefined) {
        const fields = { topic: entry.name, why };
        logger.error("The archive does not match the topic; uploading all records again", fields);
      }
    }
    if (typeof led.renewal === "object") {
      const records = led.renewal;
      led.renewal = undefined;
      await beginRenewal(led.archive, records);
    }
    if (!isPatient && this.#isLarge(open)) return false;
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt += 1) {
      // After the head was read: what another leader has saved is not older than this.
      await partition.raft.readIndex(callerOf(this.#abort.signal));
      // Both in one turn: what comes later is for the next look.
      const { lastCommandIndex } = partition.raft;
      const captured = captureTopic(this.#node, open);
      const savedMs = clock.monotonicMs();
      const upload = new Upload(led.archive, captured, source, retentionMs, () => {
        led.activeMs = clock.monotonicMs();
      });
      const isDone = await upload.run(isPatient ? Number.POSITIVE_INFINITY : 1);
      this.uploadedBytes += upload.uploadedBytes;
      led.endOffset = led.archive.head?.state?.nextOffset ?? 0;
      if (!isDone) continue;
      led.savedIndex = lastCommandIndex;
      led.savedMs = savedMs;
      led.isTidy = false;
      led.isDue = false;
      break;
    }
    return true;
  }

  #isTidyDue(topicId: number | undefined, lastMs: number): boolean {
    const pauseMs = this.#failures.hasFailed("tidy", topicId) ? TIDY_RETRY_MS : TIDY_MS;
    return this.#node.clock.monotonicMs() - lastMs >= pauseMs;
  }

  /** Deletes what has expired in the archive of a topic, once an hour. */
  async #tidy(open: OpenTopic): Promise<void> {
    const { clock } = this.#node;
    const led = this.#led.get(open.entry.id);
    if (led === undefined || this.#options === undefined) return;
    // No head lists the parts of a renewal yet, and one of them may have the name of an expired part.
    if (led.renewal !== undefined) return;
    if (led.isTidy || !this.#isTidyDue(open.entry.id, led.tidiedMs)) return;
    const { retentionMs } = this.#options;
    led.tidiedMs = clock.monotonicMs();
    await this.#try("tidy", open, async () => {
      const { savedMs } = led;
      const archive = await this.#openArchive(open);
      const hasUnlisted = await archive.tidy(clock.wallUs() / 1_000, retentionMs);
      const isWaiting = hasUnlisted || (archive.head !== undefined && awaitsExpiry(archive.head));
      // Objects may be gone since the archive was compared with the topic.
      led.isStale = true;
      // Only a new head expires records and advances the store's clock, so a quiet topic needs one too.
      led.isDue ||= isWaiting;
      led.isTidy = !isWaiting && led.savedMs === savedMs;
      if (!needsRenewal(archive, retentionMs)) return this.#failures.remove("renew", open.entry.id);
      led.renewal = "reading";
      const renew = () => this.#renew(open, led, retentionMs);
      void this.#renewals.run(() => this.#try("renew", open, renew));
    });
  }

  /** Reads all records of a compacted topic again, so that those which it has removed can expire. */
  async #renew(open: OpenTopic, led: LedArchive, retentionMs: number): Promise<void> {
    let records: ArchivedRecords | undefined;
    try {
      const [archive, source] = [await this.#openArchive(open), this.#sourceOf(open)];
      const upload = new Upload(archive, await source.capture(), source, retentionMs);
      records = await upload.readAll();
      this.uploadedBytes += upload.uploadedBytes;
      led.isDue = true;
    } catch (error) {
      // The topic was trimmed meanwhile: the next clean-up begins again.
      if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
    } finally {
      led.renewal = records;
    }
  }

  /** The leader of the catalogue removes the archives of deleted topics, once an hour. */
  async #purge(): Promise<void> {
    const { clock, catalogue, logger } = this.#node;
    if (!catalogue.isLedHere || this.#options === undefined) return;
    if (!this.#isTidyDue(undefined, this.#purgedMs)) return;
    const { retentionMs } = this.#options;
    const { state } = catalogue;
    this.#purgedMs = clock.monotonicMs();
    await this.#try("tidy", undefined, async () => {
      const findDeleted = async (ids: readonly number[]) =>
        ids.filter((id) => state.wasDeleted(id));
      const [store, nowMs] = [await this.#open(), clock.wallUs() / 1_000];
      const expired = await purgeDeletedTopics(
        store,
        state.clusterId,
        findDeleted,
        nowMs,
        retentionMs,
      );
      for (const topicId of expired)
        logger.info("Removed an expired deleted topic from the archive", { topicId });
    });
  }

  /** Learns from the archive how far the leader before has come, and since when something waits for it. */
  async #takeOver(
    led: LedArchive,
    { head }: TopicArchive,
    { state, reader }: OpenTopic["partition"]["machine"],
  ): Promise<void> {
    const { clock } = this.#node;
    led.endOffset = head?.state?.nextOffset ?? 0;
    const { startOffset, nextOffset: endOffset } = state;
    const oldest = Math.max(led.endOffset, startOffset);
    if (oldest >= endOffset) return;
    const limits = { recordsMax: 1, bytesMax: 1, endOffset };
    const { appendTimesUs, count } = await reader.readRun(oldest, limits);
    const ageMs = count === 0 ? 0 : (clock.wallUs() - (appendTimesUs[0] ?? 0)) / 1_000;
    led.savedMs = clock.monotonicMs() - Math.max(0, ageMs);
  }

  /** Which topics there are, and who may do what: by the leader of the catalogue. */
  async #saveCluster(): Promise<void> {
    const { state, isLedHere } = this.#node.catalogue;
    if (!isLedHere) {
      // Another leader may save something else meanwhile.
      this.#savedCluster = "";
      return;
    }
    if (this.#options === undefined || this.#clusterText() === this.#savedCluster) return;
    let text = "";
    const store = await this.#open();
    await backUpCluster(store, state.clusterId, this.#options.retentionMs, async () => {
      text = this.#clusterText();
      return { ...JSON.parse(text), timeUs: this.#node.clock.wallUs() };
    });
    this.#savedCluster = text;
  }

  /** An `ArchivedCluster` without its time. */
  #clusterText(): string {
    const { state } = this.#node.catalogue;
    const topics = listedTopics(state.entries().map(({ name, id }) => ({ name, topicId: id })));
    const writer = new ByteWriter();
    if (state.access.isGuarded) state.access.write(writer);
    const access = Buffer.from(writer.bytes).toString("base64");
    const cluster = { clusterId: state.clusterId, topics, ...(access !== "" && { access }) };
    return JSON.stringify(cluster);
  }
}
