/* What a cluster reports of a consistent cut (ADR 63). BackupService passes these encodings on, so they never change. */
import {
  BYTES,
  codecOf,
  type Decoded,
  encodeWith,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
} from "../../base/codec.ts";
import { ExactRanges } from "./ranges.ts";

const CUT_PARTITION = struct({
  id: INTEGER,
  name: TEXT,
  /** `TransactionTable.lastUseUs`. Any later transaction changes it, provided that the partition is quiet. */
  lastUseUs: INTEGER,
  /** No transaction is open in it, or has used it within the last second. */
  isQuiet: FLAG,
  /** A transaction has read keys of it. */
  isInput: FLAG,
  logEndOffset: INTEGER,
  /** The server that has captured it. It is absent if the partition or one of its coordinators was unavailable. */
  nodeId: optional(TEXT),
});

export type CutPartition = Decoded<typeof CUT_PARTITION>;

export const TAKEN_CUT = struct({
  id: INTEGER,
  clusterId: TEXT,
  timeUs: INTEGER,
  /** Partitions with this ID or a higher one were created after the cut. */
  nextTopicId: INTEGER,
  /** It lacks the unavailable ones that are not known to have had transactions. */
  partitions: listOf(CUT_PARTITION),
  /** It also lacks partitions that the caller may not read. Whether they have transactions is not disclosed. */
  hasHidden: FLAG,
});

export type TakenCut = Decoded<typeof TAKEN_CUT>;

/** One partition at a cut. The fields are those of `CapturedPartition`. */
export const CUT_STATE = struct({
  timeUs: INTEGER,
  startOffset: INTEGER,
  nextOffset: INTEGER,
  topicsMade: INTEGER,
  /** The records of the transactions that are not in the cut, as `ExactRanges`. The archive has them if they commit later. */
  omitted: BYTES,
  state: BYTES,
});

export type CutState = Decoded<typeof CUT_STATE>;

export const NOTHING_OMITTED = encodeWith(codecOf(ExactRanges), new ExactRanges());

/** Bytes of an encoded {@link CUT_STATE}. */
export const CUT_PIECE = struct({ totalBytes: INTEGER, bytes: BYTES });

export type CutPiece = Decoded<typeof CUT_PIECE>;

export interface CutRequest {
  /** The cut describes only these partitions. Default: all. */
  readonly isVisible?: (name: string) => boolean;
  /** The servers keep the states of these partitions, if transactions have used them. Default: all. */
  readonly isWanted?: (partition: CutPartition) => boolean;
}

export interface PieceRequest {
  readonly cutId: number;
  readonly nodeId: string;
  /** The name of the partition. */
  readonly name: string;
  readonly position: number;
}

export interface ClusterCuts {
  /** @returns undefined if no transaction has used a visible partition */
  take(request?: CutRequest): Promise<TakenCut | undefined>;
  /** The last piece frees the state. @returns undefined if the server no longer has it, or cannot be reached */
  read(request: PieceRequest): Promise<CutPiece | undefined>;
}
