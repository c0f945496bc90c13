/*
 * The scrubber's checks of the files that only a start reads. A running server has their contents in memory, so it can
 * repair them without another replica, but only until it stops.
 */

import { hasReason } from "../../base/errors.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import { readJson } from "../../storage/atomic-file.ts";
import { isUnreadable } from "../../storage/errors.ts";
import {
  CHECKPOINT_NAME,
  COPIED_NAME,
  DIFFERENCES_NAME,
  joinPath,
  NODE_FILE_NAME,
  topicDir,
} from "../../storage/layout.ts";
import { readNodeFile, writeNodeFile } from "../../storage/node-file.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { BugScope } from "../error-policy.ts";
import type { LocalNode } from "../local-node.ts";
import { readCopiedIndex } from "../replicas/copy-file.ts";
import { orDiskFull } from "../waiting.ts";

/** Called with the bytes of each read. It may pause, and throws when the server stops. */
export type ScrubPace = (bytes: number) => Promise<void>;

export interface FileCheck {
  readonly scope: BugScope;
  run(pace: ScrubPace): Promise<void>;
}

type Checkpointer = ReturnType<LocalNode["replicas"]["checkpointers"]>[number];

/** Checkpoints come before the journal, whose repair relies on them. */
export function stateChecksOf(node: LocalNode): FileCheck[] {
  const ofReplicas = node.replicas.checkpointers().map((replica): FileCheck => {
    const run = async (pace: ScrubPace) => {
      await checkCheckpoint(node, replica, pace);
      await checkComparisonFiles(node, replica);
    };
    return { scope: replica.partitionId, run };
  });
  return [
    { scope: "attempt", run: () => checkNodeFile(node) },
    ...ofReplicas,
    { scope: "attempt", run: (pace) => checkJournal(node, pace) },
  ];
}

/** A rejection handler that takes an unreadable sector for damage, and passes other errors on. */
function damagedIfUnreadable(error: unknown): "damaged" {
  if (!isUnreadable(error)) throw error;
  return "damaged";
}

/** It has no checksum, so it is compared with the identity that was read at the start. */
async function checkNodeFile(node: LocalNode): Promise<void> {
  const { fs, journal, server } = node;
  const known = server.identity;
  const found = await readNodeFile(fs).catch((error: unknown) =>
    hasReason(error, "DATA_DIR_INVALID") ? "damaged" : damagedIfUnreadable(error),
  );
  // `ReplicaHealth.checkFiles` stops a server whose directory is gone or was replaced.
  if (found === undefined) return;
  const isSound =
    found !== "damaged" &&
    found.nodeId === known.nodeId &&
    found.folderNonce === known.folderNonce &&
    // The server may be joining a cluster.
    (found.clusterId === known.clusterId || known.clusterId === "");
  if (isSound || (await journal.lostFile()) !== undefined) return;
  await repairing(node, { file: NODE_FILE_NAME }, async () => {
    await writeNodeFile(fs, server.identity);
    return true;
  });
}

async function checkCheckpoint(
  node: LocalNode,
  replica: Checkpointer,
  pace: ScrubPace,
): Promise<void> {
  if (await replica.scrub(pace)) return;
  const { replicaId } = replica;
  await repairing(node, fieldsOf(node, replica, CHECKPOINT_NAME), async () => {
    // The backlog tries again while the disk is full.
    if (!(await replica.checkpoint())) node.listener.checkpointWanted(replicaId);
    return !replica.isUnsaved;
  });
}

/** Most replicas have neither file. While one is corrupt, the comparison of replicas assumes the worst. */
async function checkComparisonFiles(node: LocalNode, replica: Checkpointer): Promise<void> {
  const { damage, fs, logger } = node;
  const copied = await readCopiedIndex(fs, replica.partitionId).catch(damagedIfUnreadable);
  if (typeof copied !== "number")
    await repairing(node, fieldsOf(node, replica, COPIED_NAME), () => replica.resetCopiedIndex());
  const fields = fieldsOf(node, replica, DIFFERENCES_NAME);
  const differences = await readJson(fs, fields.file).catch(damagedIfUnreadable);
  if (typeof differences !== "string") return;
  damage.found += 1;
  logger.error("The file with the known differences of a replica is corrupt", fields);
}

function fieldsOf({ replicas }: LocalNode, { partitionId }: Checkpointer, name: string) {
  const isCatalogue = partitionId === CATALOGUE_PARTITION_ID;
  const topic = isCatalogue ? CLUSTER_TOPIC_NAME : (replicas.get(partitionId)?.entry.name ?? "");
  return { topic, file: joinPath(topicDir(partitionId), name) };
}

/** A damaged file is freed: its applied entries go into checkpoints, and the others are copied to a new file. */
async function checkJournal(node: LocalNode, pace: ScrubPace): Promise<void> {
  const { clock, fs, journal, replicas } = node;
  const damage = await journal.findDamage(fs, pace);
  if (damage === undefined) return;
  const { sequence, ...fields } = damage;
  const unlessFull = (work: Promise<void>) => orDiskFull(work, () => journal.isDiskFull, clock);
  await repairing(node, fields, async () => {
    await unlessFull(journal.leaveFile(sequence));
    for (const replica of replicas.checkpointers()) {
      if (journal.liveBytes(replica.replicaId) === 0) continue;
      await replica.checkpoint();
      await replica.releaseSavedEntries();
      await pace(0);
    }
    // As in `Checkpoints`: saved entries may have erased records, and a recovery reads its entries where they are.
    const open = replicas
      .checkpointers()
      .filter((one) => !one.keepsSavedEntries && !one.raft.isRecovering);
    const movable = [...open, ...replicas.damagedReplicas()].map(({ replicaId }) => replicaId);
    await unlessFull(journal.copyForward(movable, sequence));
    await unlessFull(journal.freeFiles());
    return !journal.keepsFile(sequence);
  });
}

/** Counts and logs a damaged file, and the result of `repair`. */
async function repairing(
  { damage, errors, logger }: LocalNode,
  fields: Readonly<Record<string, string | number>>,
  repair: () => Promise<boolean>,
): Promise<void> {
  const failed =
    "Failed to repair a corrupt file; see docs/operations/corruption.md before a restart";
  damage.found += 1;
  logger.warn("Found a corrupt file; replacing it", fields);
  try {
    if (!(await repair())) return logger.error(failed, fields);
    damage.repaired += 1;
    logger.info("Replaced a corrupt file", fields);
  } catch (error) {
    errors.reportBug(error, "attempt");
    logger.error(failed, fields, error);
  }
}
