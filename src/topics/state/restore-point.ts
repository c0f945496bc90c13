import { concat, EMPTY_BYTES } from "../../base/bytes.ts";
import { type Codec, type Decoded, FLAG, INTEGER, struct, TEXT } from "../../base/codec.ts";
import { MIB } from "../../base/units.ts";
import { LARGE_STATE_BYTES_MAX } from "../../raft/core.ts";
import type { RecordBlock } from "../../storage/record-block.ts";
import { ID_BASE_MIN, IDS_LOST_MAX } from "../definitions/id-base.ts";
import type { CommandOf } from "./commands.ts";

const POINT = struct({
  /** Names the archived topic, and up to when: a restore that is begun again must be of the same one. Empty before the first block. */
  source: TEXT,
  /** False while the restore is in progress: the topic refuses all other commands. */
  isDone: FLAG,
  /** Epochs of producers begin above it; 0 until the restore is done. */
  epochFloor: INTEGER,
  /** Compaction had removed records below this offset. */
  gapEnd: INTEGER,
});

/** Where a topic's records come from when a restore has made it: a part of its state. */
export type RestorePoint = Decoded<typeof POINT> & {
  /** What there is of an archived state that comes in pieces. */
  readonly partialState?: PartialState | undefined;
};

interface PartialState {
  readonly id: string;
  readonly totalBytes: number;
  readonly bytes: number;
  readonly pieces: readonly Uint8Array[];
  /** Entry of the last piece. */
  readonly index: number;
}

/** A topic that has all pieces must still fit into a snapshot. */
export const STATE_BYTES_MAX = LARGE_STATE_BYTES_MAX - MIB;

/** The outcome of the commands of a restore. */
export interface RestoredOutcome {
  readonly kind: "restored";
  readonly nextOffset: number;
  readonly isDone: boolean;
  /** So much is there of the state whose piece has come. */
  readonly stateBytes?: number;
  /** What the command has appended, if it was the next block. */
  readonly block?: RecordBlock;
}

/**
 * Adds a piece if it is the next one; the first one of another state takes the place of what is there.
 * @param index of its entry
 */
export function withPiece(
  known: PartialState | undefined,
  { stateId: id, totalBytes, position, piece }: CommandOf<"restore-state">,
  index: number,
): PartialState | undefined {
  const isSame = known?.id === id && known.totalBytes === totalBytes;
  const before = isSame ? known.bytes : 0;
  const bytes = before + piece.length;
  if (position !== before || piece.length === 0 || bytes > Math.min(totalBytes, STATE_BYTES_MAX)) {
    return known;
  }
  // A copy of the piece: the entry's buffer is used again.
  const pieces = [...(isSame ? known.pieces : []), piece.slice()];
  return { id, totalBytes, bytes, pieces, index };
}

/** The state whose pieces have come; empty while some are missing. */
export function wholeState({ partialState }: RestorePoint): Uint8Array {
  const { bytes, totalBytes, pieces = [] } = partialState ?? {};
  return bytes === totalBytes ? concat(pieces) : EMPTY_BYTES;
}

/**
 * The offset below which the restored records may lack tombstones. The source of a restore names it after a `~`. It is
 * not the archived state's `removedTombstonesEnd`: an archive keeps tombstones that its topic removes later, together with the
 * records that they delete. A removed tombstone leaves a gap, so none is missing after the last gap.
 */
export function restoredTombstonesEnd(point: RestorePoint | undefined): number {
  if (point === undefined || point.gapEnd === 0) return 0;
  return Math.min(Number(/~(\d+)/.exec(point.source)?.[1] ?? 0), point.gapEnd);
}

/** Ends the source of a restore that keeps the topic's name. Versions before 0.7.0 do not add it. */
export const SAME_NAME_SUFFIX = "=";

/** Whether the topic is known to have had its present name when it was archived. */
export function hasArchivedName(point: RestorePoint | undefined): boolean {
  return point?.source.endsWith(SAME_NAME_SUFFIX) === true;
}

/** What the source of every step begins with when a partition is restored. @param source that of the whole topic */
export function partitionSourcePrefix(source: string, partition: number): string {
  return `${source}#${partition}/`;
}

/** The floor for epochs after a restore below feature level 8: above all that the archived topic has issued. */
export function epochFloorAfter(archived: RestorePoint | undefined, clockUs: number): number {
  return Math.max(clockUs, ID_BASE_MIN, (archived?.epochFloor ?? 0) + IDS_LOST_MAX);
}

/**
 * The fields of {@link POINT}, and while there are pieces of an archived state
 * `[its id: text][total bytes varint][entry of the last one varint][pieces]`, since feature level 6.
 */
export const RESTORE_POINT: Codec<RestorePoint> = {
  write: (writer, point) => {
    POINT.write(writer, point);
    const { partialState } = point;
    if (partialState === undefined) return;
    writer.text(partialState.id).varint(partialState.totalBytes).varint(partialState.index);
    for (const piece of partialState.pieces) writer.raw(piece);
  },
  read: (reader) => {
    const point = POINT.read(reader);
    if (reader.remaining === 0) return point;
    const [id, totalBytes, index] = [reader.text(), reader.varint(), reader.varint()];
    const piece = reader.raw(reader.remaining).slice();
    const partialState = { id, totalBytes, bytes: piece.length, pieces: [piece], index };
    return { ...point, partialState };
  },
};
