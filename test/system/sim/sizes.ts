import { KIB, MIB } from "../../../src/base/units.ts";
import type { NodeSettings } from "../../../src/cluster/node-options.ts";
import type { RaftLimits } from "../../../src/raft/raft-node.ts";
import type { Draw } from "./draw.ts";

type Ranges<Settings> = { readonly [Name in keyof Settings]?: readonly [min: number, max: number] };

/** No outcome may depend on these sizes, and no call is refused because of them. */
const NODE_SIZES: Ranges<NodeSettings> = {
  unappliedBytesMax: [1, 64 * KIB],
  copyBytesMax: [1, 4 * KIB],
  topicInFlightBytesMax: [KIB, 256 * KIB],
  openSegmentsMax: [1, 16],
  writeDelayMs: [1, 100],
  writeBufferBytesMax: [1, 64 * KIB],
  recentBytesMax: [1, 64 * KIB],
  topicRecentBytesMax: [1, 64 * KIB],
  decodedBytesMax: [1, 64 * KIB],
  readAheadBytesMax: [1, 64 * KIB],
  keyBytesMax: [1, MIB],
  compactionKeyBytesMax: [KIB, MIB],
  pieceBytesMax: [200, 8 * KIB],
  splitBytesMin: [1, KIB],
  keyFileRecords: [8, 128],
  comparisonIntervalMs: [200, 2_000],
};

const RAFT_SIZES: Ranges<RaftLimits> = {
  cacheBytesMax: [1, 64 * KIB],
  keptBytesMax: [1, 64 * KIB],
  inflightMessagesMax: [2, 16],
  inflightBytesMax: [4 * KIB, 64 * KIB],
  messageDescriptorBytesMax: [64, KIB],
  messagePayloadBytesMax: [256, 16 * KIB],
  appendHoldMs: [1, 20],
  copyTurnTicks: [1, 20],
};

/**
 * Draws the sizes of one server's caches, windows and journal. Each is either its default or small, because the code for
 * a full cache or a reused file would otherwise run only after megabytes, and on all servers at once.
 */
export function drawSizes(draw: Draw): Partial<NodeSettings> {
  const smallPart = draw.one([0.2, 0.5, 0.9]);
  const drawn = (ranges: Readonly<Record<string, readonly [number, number]>>) =>
    Object.fromEntries(
      draw
        .some(Object.entries(ranges), smallPart)
        .map(([name, [min, max]]) => [name, draw.scaled(min, max)]),
    );
  const sizes: Partial<NodeSettings> = drawn(NODE_SIZES);
  // A small key index also writes partial files.
  const partial = sizes.keyBytesMax && { keyBufferBytes: 256 + Math.floor(sizes.keyBytesMax / 64) };
  return { ...sizes, ...partial, raftLimits: drawn(RAFT_SIZES), ...drawJournal(draw) };
}

/** A long journal keeps the entries that other replicas lack. A leader with a short one has to send them snapshots. */
function drawJournal(draw: Draw): Partial<NodeSettings> {
  if (draw.chance(0.4))
    return { journalFileBytes: 256 * KIB, checkpointBytes: 4 * MIB, journalBytesMax: 16 * MIB };
  const journalFileBytes = draw.one([16, 32, 64, 64]) * KIB;
  const checkpointBytes = journalFileBytes * draw.integer(1, 2);
  return { journalFileBytes, checkpointBytes, journalBytesMax: 4 * journalFileBytes };
}
