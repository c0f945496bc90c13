import { printNames } from "../../base/text.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import { waitFor } from "../../base/wait.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import type { FlushRequest } from "../peers/peers.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { ArchiveMembership } from "./archive-membership.ts";
import type { ArchiveSession } from "./archive-session.ts";
import { type ArchivedOffsets, acknowledgedFrom } from "./archived-offsets.ts";
import type { ClusterList } from "./cluster-list.ts";
import type { ContinuousCuts } from "./continuous-cuts.ts";
import type { LedArchive } from "./led-archive.ts";

/** The longest wait for the last uploads. A stop waits twice: before it transfers its leaderships, and at its end. */
const FLUSH_MS_MAX = 5_000;

/** The part of a flush's time that another server may use, so that its response arrives in time. */
const PEER_SHARE = 0.9;

/** The pause before a deletion asks a server again. */
const RETRY_MS = 200;

const CUT_MS_MAX = 2_000;
const TRIM_MS_MAX = 2_000;

interface ArchiverParts {
  readonly session: ArchiveSession;
  readonly membership: ArchiveMembership;
  readonly offsets: ArchivedOffsets;
  readonly list: ClusterList;
  readonly cuts: ContinuousCuts;
  /** The topics that this node leads now. */
  readonly ledTopics: () => readonly LedArchive[];
}

/** Uploads the last interval before a server stops, or a topic is deleted or trimmed. None of these is refused if that fails. */
export class LastUploads {
  readonly #parts: ArchiverParts;
  /** The IDs of the topics whose leaders have confirmed the uploads of {@link beforeHandOver}. */
  #confirmed: ReadonlySet<number> = new Set();

  constructor(parts: ArchiverParts) {
    this.#parts = parts;
  }

  /**
   * Uploads now what this server leads, as far as the time allows.
   * @returns the IDs of the topics that are completely in the cluster's archive, or have nothing to upload
   */
  async flush({ topicIds, timeoutMs }: FlushRequest): Promise<readonly number[]> {
    const { session, ledTopics, membership } = this.#parts;
    const { clock, replicas } = session.node;
    const endMs = clock.monotonicMs() + Math.min(timeoutMs, FLUSH_MS_MAX);
    // A partition without a quorum must leave time for the uploads of the others.
    const current = await this.#catchUp(topicIds, Math.min(timeoutMs, FLUSH_MS_MAX) / 2);
    const isAll = topicIds.length === 0;
    const topics = ledTopics().filter(({ open }) => isAll || current.has(open.entry.id));
    const restoring = [...current].filter((id) => replicas.get(id)?.machine.state.isRestoring);
    const leftMs = Math.max(0, endMs - clock.monotonicMs());
    const saved = await this.#upload(topics, isAll && membership.isListWriter, leftMs);
    return [...saved, ...restoring];
  }

  /**
   * Has all servers upload, before this one transfers its leaderships. Its stop may end the quorum, without which the
   * others cannot upload any more.
   */
  async beforeHandOver(): Promise<void> {
    const { session, membership, list } = this.#parts;
    const { clock, catalogue } = session.node;
    if (!membership.isArchived) return;
    // A server that has only just started may not have told the cluster about its archive yet.
    const announcing = membership.announce().catch(session.node.errors.tolerate("attempt"));
    if (!membership.isListWriter) list.leaveToOthers();
    await this.#saveCut();
    const nodeIds = catalogue.state.members().map(({ nodeId }) => nodeId);
    const [, ...saved] = await Promise.all([
      waitFor(clock, FLUSH_MS_MAX, announcing),
      ...nodeIds.map((nodeId) => this.#flushOn(nodeId, { topicIds: [], timeoutMs: FLUSH_MS_MAX })),
    ]);
    this.#confirmed = new Set(saved.flat());
  }

  /** Uploads what has changed since {@link beforeHandOver}, and logs what the archive lacks. */
  async atStop(): Promise<void> {
    const { session, membership, list, ledTopics } = this.#parts;
    const { logger, replicas } = session.node;
    const isListUnsaved = () => session.isConfigured && membership.isListWriter && list.isUnsaved;
    if (membership.isListWriter) await this.#saveCut();
    const changed = ledTopics().filter((led) => this.#unsavedOfLed(led) !== undefined);
    await this.#upload(changed, isListUnsaved(), FLUSH_MS_MAX);
    if (isListUnsaved())
      logger.warn("The server stops before the archive has the last list of topics and tokens");
    const byTopic = new Map(ledTopics().map((led) => [led.open.entry.id, led]));
    const unsaved = replicas.list().flatMap((open) => {
      const led = byTopic.get(open.entry.id);
      const count = led === undefined ? this.#unsavedOfOther(open) : this.#unsavedOfLed(led);
      return count === undefined ? [] : [{ name: open.entry.name, count }];
    });
    if (unsaved.length === 0) return;
    logger.warn("The server stops before the archive has the last changes of some topics", {
      topics: printNames(unsaved),
      topicCount: unsaved.length,
      recordCount: unsaved.reduce((sum, { count }) => sum + count, 0),
    });
  }

  /**
   * Has the leaders of a topic's partitions upload them. A partition may first need an election.
   * @returns the names of the partitions whose last changes the archive may lack
   */
  async beforeDeletion(entries: readonly CatalogueEntry[], timeoutMs: number): Promise<string[]> {
    const { session, membership } = this.#parts;
    const { clock, logger } = session.node;
    if (!membership.isArchived || entries.length === 0) return [];
    const waitMs = Math.min(timeoutMs, FLUSH_MS_MAX);
    const endMs = clock.monotonicMs() + waitMs;
    const unsaved = new Map(entries.map((entry) => [entry.id, entry]));
    const allSaved = Promise.withResolvers<void>();
    // Each server is asked on its own, so that a silent one does not use up the time of its successor.
    const keepAsking = async (nodeId: string) => {
      while (unsaved.size > 0 && clock.monotonicMs() < endMs && !session.signal.aborted) {
        const request = { topicIds: [...unsaved.keys()], timeoutMs: endMs - clock.monotonicMs() };
        for (const id of await this.#flushOn(nodeId, request)) unsaved.delete(id);
        if (unsaved.size === 0) allSaved.resolve();
        else await waitFor(clock, RETRY_MS, session.signal);
      }
    };
    const places = entries.flatMap((entry) => [...entry.replicas, ...entry.leaving]);
    const asking = Array.from(new Set(places.map(({ nodeId }) => nodeId)), keepAsking);
    await waitFor<unknown>(clock, waitMs, allSaved.promise, Promise.all(asking));
    if (unsaved.size === 0) return [];
    session.failureCount += unsaved.size;
    logger.warn("Failed to upload a topic to the archive before its deletion", {
      topics: printNames([...unsaved.values()]),
    });
    return Array.from(unsaved.values(), ({ name }) => name);
  }

  /** Kafka Streams trims its inputs as soon as it has processed them, but an earlier cut still needs them. */
  async beforeTrim(replica: LocalReplica, beforeOffset: number, timeoutMs: number): Promise<void> {
    const { session, offsets } = this.#parts;
    const { startOffset, transactions } = replica.machine.state;
    if (transactions.lastUseUs === 0 || session.failingMs !== undefined) return;
    if (beforeOffset <= Math.max(startOffset, offsets.of(replica))) return;
    await this.flush({ topicIds: [replica.entry.id], timeoutMs: Math.min(timeoutMs, TRIM_MS_MAX) });
  }

  /**
   * Obtains a read index for the partitions that this server leads or is a candidate for. A former leader would otherwise
   * take its own records for all.
   * @returns the IDs of those that have every acknowledged change here
   */
  async #catchUp(topicIds: readonly number[], timeoutMs: number): Promise<Set<number>> {
    const { node, caller } = this.#parts.session;
    const current = new Set<number>();
    const reads = topicIds.flatMap((id) => {
      const raft = node.replicas.get(id)?.raft;
      // A quiesced partition holds no election until something wakes it.
      raft?.wake();
      if (raft === undefined || raft.role === "follower") return [];
      return raft.readIndex(caller).then(() => current.add(id), node.errors.tolerate("attempt"));
    });
    if (reads.length > 0) await waitFor(node.clock, timeoutMs, Promise.all(reads));
    return current;
  }

  /** It precedes the uploads, which make it usable. */
  async #saveCut(): Promise<void> {
    const { session, membership, cuts } = this.#parts;
    if (session.isConfigured && membership.hasClusterArchive)
      await waitFor(session.node.clock, CUT_MS_MAX, cuts.flush());
  }

  async #upload(
    topics: readonly LedArchive[],
    withList: boolean,
    timeoutMs: number,
  ): Promise<readonly number[]> {
    const { session, membership, offsets, list } = this.#parts;
    const { clock, catalogue } = session.node;
    if (!session.isConfigured || catalogue.state.clusterId === "") return [];
    if (topics.length === 0 && !withList) return [];
    const saved: number[] = [];
    const save = async (led: LedArchive) => {
      if (await led.flush()) saved.push(led.open.entry.id);
      // So that the next leader knows it, also if that one cannot upload.
      await offsets.record(led);
    };
    const upload = async () => {
      if (!(await membership.check())) return;
      // A new leader compares all its topics with the archive. Those with new records come first.
      const isUrgent = (led: LedArchive) => Number(offsets.unarchivedCount(led) > 0);
      const sorted = topics.toSorted((left, right) => isUrgent(right) - isUrgent(left));
      await Promise.all([...sorted.map(save), withList && list.flush()]);
    };
    await waitFor(clock, Math.min(timeoutMs, FLUSH_MS_MAX), upload());
    return membership.isOutsider ? [] : [...saved];
  }

  /** @returns the IDs of the topics that the server has saved */
  async #flushOn(nodeId: string, request: FlushRequest): Promise<readonly number[]> {
    const { node, signal } = this.#parts.session;
    if (nodeId === node.server.nodeId) return await this.flush(request);
    if (node.directory.isUp(nodeId) === false) return [];
    const timeoutMs = Math.ceil(request.timeoutMs);
    const shorter = { ...request, timeoutMs: Math.floor(timeoutMs * PEER_SHARE) };
    // A server that cannot be reached has saved nothing.
    const flushing = node.peers.flushArchive(nodeId, shorter, { timeoutMs, signal });
    return (await flushing.catch(node.errors.tolerate("attempt"))) ?? [];
  }

  /** The number of records that the archive lacks; undefined if it is not known to lack any change. */
  #unsavedOfLed(led: LedArchive): number | undefined {
    const count = this.#parts.offsets.unarchivedCount(led);
    return count > 0 || led.isKnownChanged ? count : undefined;
  }

  /**
   * The same for a topic that this server does not lead. It is left to its leader only after a confirmed upload, because
   * followers take a crashed server for their leader until an election begins.
   */
  #unsavedOfOther(replica: LocalReplica): number | undefined {
    const { session, offsets } = this.#parts;
    const { entry, raft, machine } = replica;
    const { state } = session.node.catalogue;
    if (state.archive.archiveId === "" || state.byId(entry.id) === undefined) return undefined;
    if (machine.state.isRestoring || isServerTopic(entry.name)) return undefined;
    const isConfirmed = this.#confirmed.has(entry.id);
    if (isConfirmed && raft.leaderReplicaId !== undefined) return undefined;
    const count = acknowledgedFrom(replica, offsets.of(replica));
    return count > 0 || (!isConfirmed && this.#hasUnapplied(replica)) ? count : undefined;
  }

  /** A leader acknowledges an append before its followers learn of the commit. The empty entry of an election does not count. */
  #hasUnapplied({ entry: { replicaId }, raft }: LocalReplica): boolean {
    const { journal } = this.#parts.session.node;
    if (journal.replica(replicaId) === undefined) return false;
    const entries = journal.entryTable(replicaId);
    for (let index = journal.lastIndex(replicaId); index > raft.appliedIndex; index -= 1)
      if (entries.payloadBytesAt(index) !== 0) return true;
    return false;
  }
}
