import type { ArchivedCluster } from "../../archive/format/cluster-archive.ts";
import { hashOf } from "../../archive/format/heads.ts";
import type { PartitionSource } from "../../archive/format/partition-source.ts";
import { BufferPool } from "../../base/buffer-pool.ts";
import { ByteWriter } from "../../base/bytes.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import type { Generations } from "../../base/generations.ts";
import { MIB } from "../../base/units.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { OverlayFileSystem } from "../../platform/overlay-file-system.ts";
import type { QuarantinedRange } from "../../storage/quarantine.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { LocalNode } from "../local-node.ts";
import { Node } from "../node.ts";
import type { NodeOptions } from "../node-options.ts";
import { applyRest, onlyRead } from "../replicas/apply-rest.ts";
import { catalogueReplica, refuseLostJournal } from "../replicas/replica-files.ts";
import { capturePartition, isAheadOfCatalogue, readBlock } from "./backups.ts";
import { cutStopped, type StoppedCut } from "./stopped-cut.ts";
import { createChildren, findSplitIndex, isUnborn } from "./stopped-splits.ts";

/** New journal files exist only in memory, and get little more than a term for each replica. */
const JOURNAL_FILE_BYTES = MIB;

/** Hex digits by which the id of the archive differs from that of the cluster. */
const SUFFIX_DIGITS = 8;

/** What a stopped server has of a partition. */
export type StoppedPartition = {
  readonly name: string;
  readonly topicId: number;
  readonly generations?: Generations;
  /** The journal has its deletion, but the server did not know whether that was committed. */
  readonly isDeleted: boolean;
} & (
  | { readonly missing: string }
  | {
      readonly source: PartitionSource;
      readonly diskBytes: number;
      /** The source lacks these records, although another replica may have them. */
      readonly quarantined: readonly QuarantinedRange[];
      /** The entries that follow a split whose commit the server did not know. The source ends before that split. */
      readonly skippedEntries: number;
      /** Why it may differ from what clients have seen, apart from what holds for the whole server. */
      readonly doubts: readonly string[];
      /**
       * Of two replicas, the one with the higher term, or with the same term and the higher index, has every committed
       * entry of the other. Undefined when the topic has no other replica.
       */
      readonly lastEntry: { readonly term: number; readonly index: number } | undefined;
    }
);

/** The data of a server that does not run, with every entry of its journal applied. */
export interface StoppedServer {
  readonly clusterId: string;
  /**
   * The cluster id under which it is archived. It is not the cluster's own, whose archive may be ahead of this server
   * and must not change. It stays the same until the server runs again, so an interrupted backup continues, and an
   * older copy of the directory never replaces a newer one.
   */
  readonly archiveId: string;
  readonly topics: readonly StoppedPartition[];
  /** Undefined if the journal may have lost entries that some topics' files have. */
  readonly cut: StoppedCut | undefined;
  /** Topics with this id or a higher one were created after the server's catalogue ends. */
  readonly nextTopicId: number;
  readonly access: ArchivedCluster["access"];
  /** What may be missing or unconfirmed in all topics, or in the catalogue. */
  readonly doubts: readonly string[];
}

/**
 * Recovers a data directory as a start does, but on an overlay and without a network, so the directory does not change.
 * Then it applies the entries beyond each replica's commit index. A follower learns of a commit after the client does,
 * so these may hold acknowledged records. The replica would commit them, too, if it were elected.
 *
 * @throws DATA_DIR_LOCKED, DATA_DIR_INVALID, JOURNAL_CORRUPT; STORE_CORRUPT for the catalogue
 */
export function readStoppedServer<T>(
  options: Omit<NodeOptions, "network" | "cluster" | "archive" | "settings" | "onFailure">,
  use: (server: StoppedServer) => Promise<T>,
): Promise<T> {
  const fs = new OverlayFileSystem(options.fs);
  const settings = { journalFileBytes: JOURNAL_FILE_BYTES };
  const failures = { onBrokenInvariant: "quarantine", onFailure() {} } as const;
  const buffers = new BufferPool(0, false);
  return Node.withoutStart({ ...options, fs, buffers, settings, ...failures }, async (node) => {
    return await use(await recover(node));
  });
}

async function recover(node: LocalNode): Promise<StoppedServer> {
  const { server, journal, unsynced, catalogue, replicas } = node;
  const { state } = catalogue;
  const replicaId = catalogueReplica(journal);
  if (replicaId === undefined) {
    await refuseLostJournal(node, server);
    throw neverJoined(server.nodeId);
  }
  await catalogue.open(replicaId, server.firstTopicId);
  await catalogue.replica.raft.recover();
  const committed = state.clientEntries();
  const changeCount = await applyRest(journal, catalogue.replica);
  if (state.clusterId === "") throw neverJoined(server.nodeId);
  // A deletion that may never have been committed must not cost the last copy of a topic.
  const held = new Set(journal.replicas().map(({ partitionId }) => partitionId));
  const deleted = committed.filter(({ id }) => state.byId(id) === undefined && held.has(id));
  const listed = [...deleted, ...state.clientEntries()];
  const coordinators = state.entries().filter(({ name }) => name === TRANSACTIONS_TOPIC_NAME);
  await replicas.recover([...listed, ...coordinators]);
  await createChildren(node, listed);
  const hasRecords = ({ id }: CatalogueEntry) => (replicas.get(id)?.raft.appliedIndex ?? 0) > 0;
  const entries = listed.filter((entry) => hasRecords(entry) || !isUnborn(node, entry));
  // An only voter leads now, and would let leases expire.
  for (const { raft } of replicas.list()) raft.stop(onlyRead());
  const { endFile, endPosition } = journal.recovery;
  const version = new TextEncoder().encode(`${server.nodeId} ${endFile} ${endPosition}`);
  const archiveId = `${state.clusterId}-${hashOf([version]).slice(0, SUFFIX_DIGITS)}`;
  const all: StoppedPartition[] = [];
  for (const entry of [...entries, ...coordinators])
    all.push(await recoverTopic(node, entry, archiveId));
  const topics = all.slice(0, entries.length);
  const applied = all
    .filter((topic) => "source" in topic && !topic.isDeleted)
    .flatMap(({ topicId }) => replicas.get(topicId) ?? []);
  const cut = unsynced.mayHaveLost ? undefined : cutStopped(node, applied, archiveId);

  const doubts: string[] = [];
  if (state.members().some(({ nodeId }) => nodeId !== server.nodeId)) {
    doubts.push(
      "Any records, topics or access changes that the other servers acknowledged without this server are missing. " +
        "A single data directory does not show whether there were any",
    );
  }
  if (unsynced.mayHaveLost) {
    doubts.push(
      "The server ran with --sync none and did not stop cleanly: the last acknowledged records may be missing",
    );
  }
  if (journal.recovery.isTorn) {
    doubts.push(
      "The last write to the journal is incomplete and was skipped. " +
        "If a crash caused this, nothing is lost. If disk corruption caused it, the records of that write are missing",
    );
  }
  if (changeCount > 0) {
    doubts.push(
      `Changes to topics, servers or access control that are included although this server did not know whether they were committed: ${changeCount}`,
    );
  }
  const writer = new ByteWriter();
  if (state.access.isGuarded) state.access.write(writer);
  const access = Buffer.from(writer.bytes).toString("base64") || undefined;
  const { clusterId, nextTopicId } = state;
  return { clusterId, archiveId, topics, cut, nextTopicId, access, doubts };
}

async function recoverTopic(
  node: LocalNode,
  entry: CatalogueEntry,
  archiveId: string,
): Promise<StoppedPartition> {
  const { journal, replicas, catalogue } = node;
  const isDeleted = catalogue.state.byId(entry.id) === undefined;
  const topic = { name: entry.name, topicId: entry.id, generations: entry.generations, isDeleted };
  const open = replicas.get(entry.id);
  if (open === undefined) {
    const damage = replicas.damage(entry.id);
    return { ...topic, missing: damage?.message ?? "this server has no replica of it" };
  }
  const { machine, raft, checkpointer, handle } = open;
  if (raft.appliedIndex === 0) {
    return { ...topic, missing: "its replica on this server had not finished its initial copy" };
  }
  if (isAheadOfCatalogue(open)) {
    const missing = `it has been split, but this server did not know the new partitions yet. Use another server's directory`;
    return { ...topic, missing };
  }
  const doubts: string[] = [];
  if (isDeleted) {
    doubts.push(
      "this server did not know whether its deletion was committed, so it is restored only when it is named",
    );
  }
  if (!machine.canCapture) {
    doubts.push("this replica was behind and was still copying records from the leader");
  } else if (!raft.conf.voters.includes(checkpointer.replicaId)) {
    doubts.push("this replica was not a voter, so records were acknowledged without it");
  }
  const quarantined = (await machine.quarantine.acceptLoss()).filter(
    ({ end }) => end > machine.state.startOffset,
  );
  const committedOffset = machine.state.nextOffset;
  const splitIndex = await findSplitIndex(journal, open);
  try {
    const count = await applyRest(journal, checkpointer, splitIndex);
    const { nextOffset } = machine.state;
    if (nextOffset > committedOffset) {
      doubts.push(
        `offsets ${committedOffset} to ${nextOffset} are included, although this server did not know whether they were committed`,
      );
    } else if (count > 0) {
      doubts.push(
        "its last changes are included, although this server did not know whether they were committed",
      );
    }
  } catch (error) {
    if (!hasReason(error, "STORE_CORRUPT")) throw error;
    return { ...topic, missing: error.message };
  }
  if (machine.state.isRestoring) return { ...topic, missing: "its restore had not finished" };
  const hasOthers = raft.conf.voters.some((voter) => voter !== checkpointer.replicaId);
  const source: PartitionSource = {
    async capture() {
      const captured = { ...(await capturePartition(node, open)), clusterId: archiveId };
      const { transactions } = captured;
      if (!hasOthers || transactions === undefined) return captured;
      // This replica may have missed transactions that the replicas of other partitions here have.
      const { openSinceUs = transactions.lastUseUs } = transactions;
      return { ...captured, transactions: { ...transactions, openSinceUs } };
    },
    read: (first, end) => readBlock(handle, machine, first, end),
  };
  const index = journal.lastIndex(checkpointer.replicaId);
  const term = journal.termAt(checkpointer.replicaId, index) ?? 0;
  return {
    ...topic,
    source,
    diskBytes: machine.status.diskBytes,
    quarantined,
    skippedEntries: index - (splitIndex ?? index),
    doubts,
    lastEntry: hasOthers ? { term, index } : undefined,
  };
}

function neverJoined(nodeId: string): ProglogError {
  return new ProglogError(
    "DATA_DIR_INVALID",
    `Cannot read the data directory: server ${nodeId} stopped before it had joined a cluster, so it has no topics`,
  );
}
