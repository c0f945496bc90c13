import { ByteWriter } from "../../base/bytes.ts";
import {
  READ_BLOCK_RESPONSE_BLOCK_NUMBER,
  READ_BLOCK_RESPONSE_BLOCK_TAG,
} from "../../gen/fields.ts";
import {
  BackupService,
  type CaptureTopicRequest,
  ReadBlockResponseSchema,
} from "../../gen/proglog/v1/backup_service_pb.ts";
import {
  BEGIN_RESTORE,
  CAPTURE_TOPIC,
  CHECK_RESTORE,
  END_RESTORE,
  FIND_DELETED_TOPICS,
  GET_RESTORE,
  READ_BLOCK,
  READ_CUT,
  RESTORE_BLOCK,
  RESTORE_STATE,
  TAKE_CUT,
} from "../../service/backups.ts";
import {
  type ArchivedBlock,
  blockRecordCount,
  type CapturedTransactions,
  decompressedBytesOf,
} from "../../storage/record-block.ts";
import { toTopicRequest } from "../fields.ts";
import { encodeMessage, messages } from "../message-method.ts";
import type { Encoded, Method } from "../method.ts";
import { blockAt } from "../record-count.ts";

/** A decoded block has two positions, an offset and a time for each record. */
const DECODED_RECORD_BYTES = 24;

/** The memory of a block beside its request, while it is checked and while it is applied. */
function decodingBytesOf(block: Uint8Array): number {
  return 2 * (decompressedBytesOf(block) + DECODED_RECORD_BYTES * blockRecordCount(block));
}

function toCaptureRequest(message: CaptureTopicRequest) {
  return { ...toTopicRequest(message), acceptsSplits: message.acceptSplits === true };
}

function fromTransactions({ openSinceUs, heldSinceUs, ...captured }: CapturedTransactions) {
  return {
    lastUseTimeUnixUs: BigInt(captured.lastUseUs),
    hasConsumers: captured.hasConsumers,
    logEndOffset: BigInt(captured.logEndOffset),
    heldRecords: BigInt(captured.heldCount),
    ...(openSinceUs !== undefined && { openSinceUnixUs: BigInt(openSinceUs) }),
    ...(heldSinceUs !== undefined && { heldSinceUnixUs: BigInt(heldSinceUs) }),
  };
}

/** All fields but the block. */
function fromBlock(read: ArchivedBlock) {
  const { endOffset, marksBefore, cleanOffset, abortedCount = 0, removedEnd = 0 } = read;
  return {
    abortedRecords: abortedCount,
    removedEnd: BigInt(removedEnd),
    endOffset: BigInt(endOffset),
    marksBefore: BigInt(marksBefore),
    ...(cleanOffset !== undefined && { cleanOffset: BigInt(cleanOffset) }),
  };
}

/** The block is the first field. The protobuf library would copy it three times. */
function encodeReadBlock(read: ArchivedBlock): Encoded {
  const { block } = read;
  const head = new ByteWriter(16).u8(READ_BLOCK_RESPONSE_BLOCK_TAG).varint(block.length).bytes;
  const { parts, byteLength } = encodeMessage(ReadBlockResponseSchema, fromBlock(read));
  return { parts: [head, block, ...parts], byteLength: head.length + block.length + byteLength };
}

/** `proglog.v1.BackupService`, by the local names of its methods. */
export function backupService(): Readonly<Record<string, Method>> {
  const { method } = BackupService;
  return {
    captureTopic: messages(method.captureTopic, CAPTURE_TOPIC, toCaptureRequest, (captured) => ({
      clusterId: captured.clusterId,
      topicId: BigInt(captured.topicId),
      captureTimeUnixUs: BigInt(captured.timeUs),
      firstOffset: BigInt(captured.startOffset),
      nextOffset: BigInt(captured.nextOffset),
      diskBytes: BigInt(captured.diskBytes),
      topicsMade: BigInt(captured.topicsMade),
      state: captured.state,
      ...(captured.sizes && { sizes: captured.sizes }),
      ...(captured.transactions && { transactions: fromTransactions(captured.transactions) }),
      guarded: captured.isGuarded,
      createTimeUnixUs: BigInt(captured.createTimeUs ?? 0),
      partitionCount: captured.partitionCount ?? 0,
      generations: (captured.generations ?? []).map(
        ({ id, partitionCount, createTimeUs, isSplit }) => ({
          topicId: BigInt(id),
          partitionCount,
          createTimeUnixUs: BigInt(createTimeUs),
          ...(isSplit && { split: true }),
        }),
      ),
    })),

    readBlock: {
      ...messages(
        method.readBlock,
        READ_BLOCK,
        (message) => ({
          ...toTopicRequest(message),
          firstOffset: Number(message.firstOffset),
          endOffset: Number(message.endOffset),
        }),
        fromBlock,
      ),
      encode: encodeReadBlock,
      countRelayed: blockAt(READ_BLOCK_RESPONSE_BLOCK_NUMBER),
    },

    takeCut: messages(
      method.takeCut,
      TAKE_CUT,
      ({ topics }) => ({ topics }),
      (cut) => ({ cut }),
    ),

    readCut: messages(
      method.readCut,
      READ_CUT,
      ({ topic, cutId, serverId, position }) => ({
        topic,
        cutId: Number(cutId),
        nodeId: serverId,
        position: Number(position),
      }),
      (found) =>
        found === undefined ? {} : { totalBytes: BigInt(found.totalBytes), piece: found.bytes },
    ),

    findDeletedTopics: messages(
      method.findDeletedTopics,
      FIND_DELETED_TOPICS,
      ({ clusterId, topicIds }) => ({ clusterId, topicIds: topicIds.map(Number) }),
      (deleted) => ({ topicIds: deleted.map(BigInt) }),
    ),

    getRestore: messages(
      method.getRestore,
      GET_RESTORE,
      ({ topic }) => ({ topic }),
      (found) => ({ ...found, topicId: BigInt(found.topicId) }),
    ),

    beginRestore: messages(
      method.beginRestore,
      BEGIN_RESTORE,
      ({ topic, state, topicsMade, source }) => ({
        topic,
        state,
        source,
        topicsMade: Number(topicsMade),
      }),
      (topicId) => ({ topicId: BigInt(topicId) }),
    ),

    restoreBlock: {
      ...messages(
        method.restoreBlock,
        RESTORE_BLOCK,
        (message) => ({ ...toTopicRequest(message), source: message.source, part: message.block }),
        ({ nextOffset, isDone }) => ({ nextOffset: BigInt(nextOffset), isDone }),
      ),
      releasesBody: true,
      workBytes: ({ part }: { readonly part: Uint8Array }) => decodingBytesOf(part),
    },

    restoreState: messages(
      method.restoreState,
      RESTORE_STATE,
      (message) => {
        const { source, stateId, piece } = message;
        const part = {
          stateId,
          piece,
          totalBytes: Number(message.totalBytes),
          position: Number(message.position),
        };
        return { ...toTopicRequest(message), source, part };
      },
      (next) => ({ nextPosition: BigInt(next) }),
    ),

    checkRestore: messages(
      method.checkRestore,
      CHECK_RESTORE,
      (message) => {
        const { source, checksum, ignored } = message;
        const [firstOffset, endOffset] = [Number(message.firstOffset), Number(message.endOffset)];
        return {
          ...toTopicRequest(message),
          source,
          part: { firstOffset, endOffset, checksum, ignored },
        };
      },
      ({ isDone, isEqual, recordCount, startOffset }) => ({
        isDone,
        isEqual,
        recordCount,
        firstOffset: BigInt(startOffset),
        // The CLI of 0.22.0 refuses to restore without these.
        exactEnd: true,
        wideBlocks: true,
      }),
    ),

    endRestore: messages(
      method.endRestore,
      END_RESTORE,
      (message) => {
        const { source, state, sizes, keepRecords: keepsRecords } = message;
        return {
          ...toTopicRequest(message),
          source,
          part: {
            endOffset: Number(message.endOffset),
            startOffset: Number(message.firstOffset),
            keepsRecords,
            state,
            sizes,
          },
        };
      },
      ({ countedBytes }) => ({ countedBytes: BigInt(countedBytes) }),
    ),
  };
}
