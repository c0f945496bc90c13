import { ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import type { Contradictor } from "../../raft/errors.ts";
import { readJson } from "../../storage/atomic-file.ts";
import {
  DIVERGED_NAME,
  joinPath,
  parseDivergedDirName,
  parseTopicDirName,
  TOPICS_DIR,
  topicDir,
} from "../../storage/layout.ts";
import type { LocalEntry } from "./open-partition.ts";

/** The records of a diverged replica that the others lack. */
export interface LostRecords {
  readonly firstOffset: number;
  readonly nextOffset: number;
  /** False if the others may have some of the first ones, which could not be compared. */
  readonly isExact: boolean;
}

/** The content of `diverged.json`. That of the cluster metadata has only `cause` and `access`. */
export type DivergenceFile = {
  readonly cause?: string;
  /** The tokens and grants that were different here before the leader's metadata replaced them. */
  readonly access?: readonly string[];
  /** The catalogue may have dropped the topic by the time that its replica is opened again. */
  readonly topic?: LocalEntry;
  readonly leader?: Contradictor | undefined;
  /** Absent until the directory has the records that were only in the journal. */
  readonly lost?: LostRecords;
};

/** A directory with a replica that has committed entries which the other replicas have lost. */
export interface Divergence extends DivergenceFile {
  readonly partitionId: number;
  readonly dir: string;
  /** Set once the directory has been renamed, so that it is not the topic's any more. */
  readonly keptReplicaId?: number;
}

const RUNBOOK = "docs/operations/dead-server.md";
export const DIFFERENCE_RUNBOOK = `${RUNBOOK}#replicas-that-differ`;

/** Directories that are examined at the same time. */
const AT_ONCE = 64;

/** Lists the diverged replicas in a data directory. One whose file is damaged is listed without its content. */
export async function readDivergences(fs: FileSystem): Promise<Divergence[]> {
  const names = (await fs.exists(TOPICS_DIR)) ? await fs.list(TOPICS_DIR) : [];
  const found: Divergence[] = [];
  await forEachOf(names, AT_ONCE, async (name) => {
    const kept = parseDivergedDirName(name);
    const live = parseTopicDirName(name);
    const partitionId = kept?.partitionId ?? (live?.isDeleted ? undefined : live?.partitionId);
    if (partitionId === undefined) return;
    const dir = joinPath(TOPICS_DIR, name);
    const path = joinPath(dir, DIVERGED_NAME);
    if (!(await fs.exists(path))) return;
    const file = await readJson(fs, path);
    const content = typeof file === "object" ? (file as DivergenceFile) : {};
    found.push({ ...content, partitionId, dir, ...(kept && { keptReplicaId: kept.replicaId }) });
  });
  return found.sort((left, right) => (left.dir < right.dir ? -1 : 1));
}

/** Says what was lost and where it is, as a sentence whose subject is the server. */
export function describeDivergence(divergence: Divergence): string {
  const { partitionId, topic, leader, lost, dir, keptReplicaId, cause } = divergence;
  if (partitionId === CATALOGUE_PARTITION_ID && keptReplicaId !== undefined) {
    return `had cluster metadata that the other servers have lost, so changes to tokens and grants may have been undone. Review those in ${joinPath(dir, DIVERGED_NAME)}: see ${RUNBOOK}`;
  }
  if (partitionId === CATALOGUE_PARTITION_ID) {
    const why = cause === undefined ? "" : ` (${cause})`;
    return `has changes to topics or servers that the other servers have lost${why}`;
  }
  const name = topic === undefined ? `with the ID ${partitionId}` : JSON.stringify(topic.name);
  const what = leader?.outvoted
    ? `has set aside its replica of topic ${name}, which differed from the majority`
    : `has records of topic ${name} that the other servers have lost`;
  if (keptReplicaId === undefined)
    return `${what}, and has not yet been able to save ${leader?.outvoted ? "it" : "them"} in ${dir}: see its log`;
  if (lost === undefined) return `${what}. They are in ${dir}: see ${RUNBOOK}`;
  const offsets = `offsets ${lost.firstOffset} to ${lost.nextOffset - 1}`;
  const range = lost.isExact ? offsets : `some or all of ${offsets}`;
  if (!leader?.outvoted) return `${what}: ${range}. They are in ${dir}: see ${RUNBOOK}`;
  const effect =
    lost.firstOffset < lost.nextOffset
      ? `It may have acknowledged or served ${range} wrongly, and consumers may have skipped records there`
      : "None of its records is wrong, but it may have refused or delivered records wrongly";
  return `${what}. ${effect}. Its files are in ${dir}: see ${DIFFERENCE_RUNBOOK}`;
}

/** The error with which a server ends, and refuses to start, when its replica of the catalogue has diverged. */
export function metadataDiverged(cause: string | undefined): ProglogError {
  const partitionId = CATALOGUE_PARTITION_ID;
  const dir = topicDir(partitionId);
  const what = describeDivergence({ partitionId, dir, ...(cause && { cause }) });
  return new ProglogError(
    "METADATA_DIVERGED",
    `Cannot serve: this server ${what}. Its data directory may have the only copy of some topics, so do not delete it. ` +
      `Save them with "proglog backup TARGET --from-dir DATA-DIR": see ${RUNBOOK}`,
    { metadata: { file: joinPath(dir, DIVERGED_NAME) } },
  );
}
