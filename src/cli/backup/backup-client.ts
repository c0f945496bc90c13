/* The sources and targets of `archive/` for a running cluster, made of calls of BackupService. */

import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { type ArchivedState, hashOf } from "../../archive/format/heads.ts";
import type { PartitionSource } from "../../archive/format/partition-source.ts";
import type { RestoreSteps, RestoreTarget } from "../../archive/restore.ts";
import type { PartitionedTarget } from "../../archive/restore-partitions.ts";
import { Backoff } from "../../base/backoff.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { assert, ProglogError } from "../../base/errors.ts";
import { partitionName } from "../../base/partitions.ts";
import type { Reason } from "../../base/reasons.ts";
import { waitFor } from "../../base/wait.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import {
  BackupService,
  type BeginRestoreResponse,
} from "../../gen/proglog/v1/backup_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { type ArchivedBlock, BLOCK_BYTES_MAX } from "../../storage/record-block.ts";
import { PartitionState } from "../../topics/state/partition-state.ts";
import { failureOf } from "../client/failure.ts";
import { type ServerConnection, withLimits } from "../server-connection.ts";

type CallLimits = ServerConnection["callOptions"];

/** Makes calls of BackupService. All of them may be repeated, so a fail-over is no reason to give up. */
export function repeating(transport: Transport, limits: CallLimits, retryMs = limits.timeoutMs) {
  const client = createClient(BackupService, withLimits(transport, limits));
  const clock = new SystemClock();
  return async <T>(call: (service: typeof client) => Promise<T>): Promise<T> => {
    const startMs = performance.now();
    const backoff = new Backoff(WEB_RANDOM);
    for (;;) {
      try {
        return await call(client);
      } catch (thrown) {
        const { isRetryable, reason } = failureOf(thrown);
        const leftMs = startMs + retryMs - performance.now();
        const mayPass = isRetryable && reason !== "TOPIC_RESTORING";
        if (!mayPass || leftMs <= 0 || limits.signal.aborted) throw thrown;
        await waitFor(clock, Math.min(backoff.nextDelayMs(), leftMs), limits.signal);
      }
    }
  };
}

/** Throws a failure with this reason as the archive's code expects it, and any other one unchanged. */
function rethrow(expected: Reason) {
  return (cause: unknown): never => {
    const { reason, message, metadata } = failureOf(cause);
    throw reason === expected ? new ProglogError(reason, message, { cause, metadata }) : cause;
  };
}

/**
 * A topic or a partition of a cluster, to be saved.
 * @param expectedId accepts only the topic with this ID, or one of its partitions
 */
export function remoteTopic(
  transport: Transport,
  topic: string,
  limits: CallLimits,
  expectedId = 0n,
): PartitionSource {
  const repeat = repeating(transport, limits);
  let topicId = expectedId;
  /** The next block, which is requested while the caller uses this one. */
  let ahead: { from: number; to: number; block: Promise<ArchivedBlock> } | undefined;
  const ask = async (firstOffset: number, endOffset: number): Promise<ArchivedBlock> => {
    const range = { firstOffset: BigInt(firstOffset), endOffset: BigInt(endOffset) };
    const request = { topic, topicId, ...range };
    const read = await repeat((client) => client.readBlock(request)).catch(
      rethrow("OFFSET_OUT_OF_RANGE"),
    );
    const { block, endOffset: next, marksBefore, abortedRecords: abortedCount } = read;
    const cleanOffset = optionalNumber(read.cleanOffset);
    return {
      block,
      endOffset: Number(next),
      marksBefore: Number(marksBefore),
      cleanOffset,
      abortedCount,
      removedEnd: Number(read.removedEnd) || undefined,
    };
  };
  return {
    async capture() {
      const captured = await repeat((client) =>
        client.captureTopic({ topic, topicId, acceptSplits: true }),
      );
      topicId = captured.topicId;
      const { transactions } = captured;
      const generations = captured.generations.map((one) => ({
        id: Number(one.topicId),
        partitionCount: one.partitionCount,
        createTimeUs: Number(one.createTimeUnixUs),
        ...(one.split && { isSplit: true as const }),
      }));
      return {
        clusterId: captured.clusterId,
        topicId: Number(captured.topicId),
        name: topic,
        createTimeUs: Number(captured.createTimeUnixUs) || undefined,
        partitionCount: captured.partitionCount || undefined,
        generations: generations.length > 0 ? generations : undefined,
        timeUs: Number(captured.captureTimeUnixUs),
        startOffset: Number(captured.firstOffset),
        nextOffset: Number(captured.nextOffset),
        diskBytes: Number(captured.diskBytes),
        topicsMade: Number(captured.topicsMade),
        state: captured.state,
        ...(captured.sizes.length > 0 && { sizes: captured.sizes }),
        isGuarded: captured.guarded,
        transactions: transactions && {
          lastUseUs: Number(transactions.lastUseTimeUnixUs),
          openSinceUs: optionalNumber(transactions.openSinceUnixUs),
          hasConsumers: transactions.hasConsumers,
          logEndOffset: Number(transactions.logEndOffset),
          heldCount: Number(transactions.heldRecords),
          heldSinceUs: optionalNumber(transactions.heldSinceUnixUs),
        },
      };
    },
    async read(firstOffset, endOffset) {
      const isNext = ahead?.from === firstOffset && ahead.to === endOffset;
      const asked = isNext ? ahead?.block : undefined;
      ahead = undefined;
      const read = await (asked ?? ask(firstOffset, endOffset));
      const next = read.removedEnd ?? read.endOffset;
      if (next < endOffset) {
        const block = ask(next, endOffset);
        block.catch(() => {}); // whoever asks for it gets the error
        ahead = { from: next, to: endOffset, block };
      }
      return read;
    },
  };
}

function optionalNumber(value: bigint | undefined): number | undefined {
  return value === undefined ? undefined : Number(value);
}

/** A larger state is sent in pieces. They are as large as the blocks of records. */
const PIECE_BYTES = BLOCK_BYTES_MAX;

type Repeat = ReturnType<typeof repeating>;

/**
 * A topic of a cluster, to be restored.
 * @param keepRecords without retention, which might remove old records at once
 * @param lostIds see `lostPartitionIds`
 */
export function remoteTarget(
  transport: Transport,
  keepRecords: boolean,
  limits: CallLimits,
  lostIds = 0,
): RestoreTarget {
  const repeat = repeating(transport, limits);
  let begun: Required<RestoreSteps> | undefined;
  const steps = () => {
    assert(begun !== undefined, "A restore has not begun");
    return begun;
  };
  return {
    async begin(name, state) {
      begun = remoteSteps(
        transport,
        limits,
        name,
        await beginRestore(repeat, name, state, lostIds),
        keepRecords,
      );
    },
    restore: (source, block) => steps().restore(source, block),
    check: (source, range) => steps().check(source, range),
    end: (...parts) => steps().end(...parts),
    open: () => steps().open(),
  };
}

/** As {@link remoteTarget}, for a partitioned topic. */
export function remotePartitions(
  transport: Transport,
  keepRecords: boolean,
  limits: CallLimits,
  lostIds = 0,
): PartitionedTarget {
  const repeat = repeating(transport, limits);
  return {
    async begin(name, state, source) {
      const begun = await beginRestore(repeat, name, state, lostIds, source);
      return (partition) =>
        remoteSteps(transport, limits, partitionName(name, partition), begun, keepRecords);
    },
  };
}

function beginRestore(
  repeat: Repeat,
  topic: string,
  { bytes, topicsMade }: ArchivedState,
  lostIds: number,
  source = "",
): Promise<BeginRestoreResponse> {
  // The new topic needs its settings only.
  const isLarge = bytes.length > PIECE_BYTES;
  const state = isLarge
    ? PartitionState.empty(PartitionState.decode(bytes).settings).encode()
    : bytes;
  const request = { topic, state, source, topicsMade: BigInt(topicsMade + lostIds) };
  return repeat((client) => client.beginRestore(request));
}

function remoteSteps(
  transport: Transport,
  limits: CallLimits,
  name: string,
  { topicId }: BeginRestoreResponse,
  keepRecords: boolean,
): Required<RestoreSteps> {
  const repeat = repeating(transport, limits);
  const topic = { topic: name, topicId };
  const sendState = async (source: string, state: Uint8Array) => {
    const stateId = hashOf([state]);
    const totalBytes = BigInt(state.length);
    // Another restore of the same topic may send its own state: then this one starts again, a few times.
    let callsLeft = 4 * Math.ceil(state.length / PIECE_BYTES);
    for (let position = 0; position < state.length; callsLeft -= 1) {
      if (callsLeft === 0) {
        const message = `Cannot restore topic "${name}": another restore of this topic is in progress`;
        throw new ProglogError("TOPIC_NOT_EMPTY", message);
      }
      const piece = state.subarray(position, position + PIECE_BYTES);
      const part = { source, stateId, totalBytes, position: BigInt(position), piece };
      const answer = await repeat((client) => client.restoreState({ ...topic, ...part }));
      position = Number(answer.nextPosition);
    }
  };
  return {
    async restore(source, block) {
      const request = { ...topic, source, block };
      const { nextOffset, isDone } = await repeat((client) => client.restoreBlock(request)).catch(
        rethrow("TOPIC_NOT_EMPTY"),
      );
      return { nextOffset: Number(nextOffset), isDone };
    },
    async check(source, { firstOffset, endOffset, checksum, ignored }) {
      const range = { firstOffset: BigInt(firstOffset), endOffset: BigInt(endOffset) };
      const request = { ...topic, source, ...range, checksum, ignored };
      const answer = await repeat((client) => client.checkRestore(request));
      const { isDone, isEqual, recordCount } = answer;
      return { isDone, isEqual, recordCount, startOffset: Number(answer.firstOffset) };
    },
    async open() {
      const stored = remoteTopic(transport, name, limits, topicId);
      try {
        await stored.capture();
        return stored;
      } catch (thrown) {
        if (ConnectError.from(thrown).code !== Code.PermissionDenied) throw thrown;
        return undefined;
      }
    },
    async end(source, endOffset, { bytes, sizes = "" }, startOffset = 0) {
      const isInPieces = bytes.length > PIECE_BYTES;
      if (isInPieces) await sendState(source, bytes);
      const state = isInPieces ? EMPTY_BYTES : bytes;
      const range = { firstOffset: BigInt(startOffset), endOffset: BigInt(endOffset) };
      const request = {
        ...topic,
        source,
        ...range,
        state,
        keepRecords,
        sizes: Buffer.from(sizes, "base64"),
      };
      await repeat((client) => client.endRestore(request));
    },
  };
}
