import type { JournalUsage } from "../../journal/types.ts";

/** Files are freed by copying if at most this part of them is still needed. Copies then add at most a third to the writes. */
const COPIED_PART_MAX = 1 / 4;

interface Reclamation {
  /** The entries in the files up to this sequence are to be copied forward; undefined if that is not worthwhile yet. */
  readonly copyThrough: number | undefined;
  /** The replicas after whose checkpoints the remaining files are worth copying too, the largest first. */
  readonly toSave: readonly number[];
}

/** Decides how to free the journal's files with few checkpoints and few copies (ADR 1). */
export function planReclamation({ files, replicas }: JournalUsage): Reclamation {
  let copyThrough: number | undefined;
  let excessBytes = 0;
  for (const { sequence, bytes, liveBytes } of files) {
    excessBytes += liveBytes - bytes * COPIED_PART_MAX;
    if (excessBytes <= 0) copyThrough = sequence;
  }
  const toSave: number[] = [];
  for (const { replicaId, liveBytes } of replicas.toSorted((a, b) => b.liveBytes - a.liveBytes)) {
    if (excessBytes <= 0) break;
    toSave.push(replicaId);
    excessBytes -= liveBytes;
  }
  return { copyThrough, toSave };
}
