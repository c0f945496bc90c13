import { PART_BYTES } from "../archive/format/heads.ts";
import { GIB, MIB } from "../base/units.ts";
import { DEFAULT_NODE_SETTINGS } from "../cluster/node-options.ts";
import { HTTP_LIMITS } from "../http/limits.ts";
import { PEER_LIMITS } from "../rpc/peer/identity.ts";
import { bodyBytesMin, REQUEST_LIMITS } from "../service/limits.ts";
import type { Settings } from "./settings.ts";

/** From this limit on, every budget has its full size. Larger budgets would make nothing faster. */
const FULL_BYTES = 2 * GIB;

/** The budgets do not shrink below their size at this limit. */
const SMALLEST_BYTES = 256 * MIB;

/** Memory of the runtime, its garbage and the journal's buffers. */
const BASE_BYTES = 128 * MIB;

/** A request of the largest size is in memory this many times: as JSON, decoded, and in the journal's buffers. */
const REQUEST_COPIES = 16;

/** An upload to the archive holds this many parts: one being read, one being merged, and their copies. */
const ARCHIVE_PARTS = 4;

/** Free buffers that are kept for later appends: five batches of 1 MB, as Kafka's producers send, for 12 partitions. */
const POOL_BYTES = 64 * MIB;

/** The smallest memory limit that a server with these settings can keep. */
export function memoryBytesMin(settings: Pick<Settings, "archive" | "request-bytes-max">): number {
  const bytes = Math.max(
    SMALLEST_BYTES,
    BASE_BYTES + REQUEST_COPIES * settings["request-bytes-max"],
  );
  return settings.archive === "" ? bytes : bytes + ARCHIVE_PARTS * PART_BYTES;
}

/** Derives from a memory limit the sizes of the caches, and those that the rows of `base/budget-table.ts` refer to. */
export function budgetMemory(limitBytes: number, requestBytesMax: number) {
  const part = Math.min(1, Math.max(limitBytes, SMALLEST_BYTES) / FULL_BYTES);
  const scaled = (bytes: number) => Math.floor(part * bytes);
  // What one topic, stream or compaction may have shrinks less, so that it keeps its speed.
  const ofOne = (bytes: number) => Math.min(bytes, scaled(4 * bytes));
  // More room for state admits more clients, so these budgets keep growing.
  const ofState = (bytes: number) =>
    Math.floor((bytes * Math.max(limitBytes, SMALLEST_BYTES)) / FULL_BYTES);
  const node = DEFAULT_NODE_SETTINGS;
  const leastBodyBytes = bodyBytesMin({ ...REQUEST_LIMITS, requestBytesMax });
  // This one refuses, so it has room for the first piece of each message that waits for the intake.
  const roomyBytes = Math.min(REQUEST_LIMITS.bodyBytesMax, scaled(2 * REQUEST_LIMITS.bodyBytesMax));
  const bodyBytesMax = Math.max(roomyBytes, leastBodyBytes);
  // A client that waits for the intake sends this much anyway: at least the 64 KiB that HTTP/2 always allows.
  const windowBytes = scaled(HTTP_LIMITS.streamWindowBytes / 2);
  return {
    limitBytes,
    // The runtime itself takes much of a small limit.
    poolBytesMax: scaled(limitBytes < GIB ? POOL_BYTES / 2 : POOL_BYTES),
    http:
      part === 1
        ? {}
        : {
            streamWindowBytes: windowBytes,
            receiveBufferBytes: windowBytes,
          },
    rpc: {
      // The second term matters only in a container that is smaller than `memoryBytesMin`.
      ceilingBytes: Math.max(ofState(REQUEST_LIMITS.ceilingBytes), 3 * bodyBytesMax),
      // This one has no upper end, because a large server may be set to serve very many streams.
      callBytesMax: ofState(REQUEST_LIMITS.callBytesMax),
      bodyBytesMax,
      intakeBytesMax: scaled(REQUEST_LIMITS.intakeBytesMax),
      // The request with the most items takes about half of the smallest size.
      itemBytesMax: Math.min(REQUEST_LIMITS.itemBytesMax, scaled(2 * REQUEST_LIMITS.itemBytesMax)),
      answerBytesMax: scaled(REQUEST_LIMITS.answerBytesMax),
      pipelineBytesMax: ofOne(REQUEST_LIMITS.pipelineBytesMax),
    },
    peer: { payloadQueueBytesMax: ofOne(PEER_LIMITS.payloadQueueBytesMax) },
    node: {
      inFlightBytesMax: scaled(node.inFlightBytesMax),
      topicInFlightBytesMax: ofOne(node.topicInFlightBytesMax),
      // These are the bytes of requests, which the budget for requests has counted already.
      waitingBytesMax: Math.min(node.waitingBytesMax, bodyBytesMax / 2),
      unappliedBytesMax: scaled(node.unappliedBytesMax),
      copyBytesMax: scaled(node.copyBytesMax),
      writeBufferBytesMax: scaled(node.writeBufferBytesMax),
      recentBytesMax: scaled(node.recentBytesMax),
      decodedBytesMax: scaled(node.decodedBytesMax),
      readAheadBytesMax: scaled(node.readAheadBytesMax),
      keyBytesMax: scaled(node.keyBytesMax),
      kafkaGroupBytesMax: ofState(node.kafkaGroupBytesMax),
      clientStateBytesMax: ofState(node.clientStateBytesMax),
      deadLetterBytesMax: ofState(node.deadLetterBytesMax),
      replicaBytesMax: ofState(node.replicaBytesMax),
      compactionKeyBytesMax: ofOne(node.compactionKeyBytesMax),
    },
  };
}

export type MemoryBudgets = ReturnType<typeof budgetMemory>;
