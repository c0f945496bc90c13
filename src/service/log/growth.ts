/*
 * A stream continues when its topic grows. The tail that notices the growth fails, and its error has the reader's cursor. The
 * server that the client has called then opens a new tail from there, because only that server may forward its parts.
 */
import { parseCursor } from "../../base/cursor.ts";
import { hasReason, type ProglogError, withMetadata } from "../../base/errors.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { isSplitting } from "../../topics/replica/split-gate.ts";
import { lastCountOf } from "./bounds.ts";
import type { Selection } from "./selection.ts";

type TailRequest = Selection & { readonly endOffset: number | undefined };

/**
 * Whether the request is about the whole topic, however many partitions that has. Offsets and IDs are about one layout, except
 * that a key keeps its offsets in a split.
 */
export function outlastsGrowth(request: TailRequest, isSplit: boolean): boolean {
  const { endOffset, isPrefix, key, onePartition, routedIn, start, topic, topicId } = request;
  if (lastCountOf(request) !== undefined) return false;
  if (routedIn === undefined && parsePartitionName(topic) !== undefined) return false;
  if (isSplit && key.length > 0 && !isPrefix) return true;
  return !onePartition && !topicId && start?.at !== "offset" && endOffset === undefined;
}

/** Whether an error of a tail may mean that its topic has grown. */
export function mayBeOfGrowth(thrown: unknown): thrown is ProglogError {
  const isMoved = hasReason(thrown, "PARTITION_REQUIRED") || hasReason(thrown, "WRONG_PARTITION");
  return isMoved || isSplitting(thrown);
}

/** Adds the reader's position to the error of a tail that is to continue. */
export function withCursorAtGrowth(thrown: unknown, request: TailRequest, cursor: string): unknown {
  if (!mayBeOfGrowth(thrown)) return thrown;
  const isSplit = thrown.metadata["partitioning"] !== "client";
  return outlastsGrowth(request, isSplit) ? withMetadata(thrown, { cursor }) : thrown;
}

/** The request that continues a tail after this error; undefined if the error ends it. */
export function afterGrowth<Request extends TailRequest>(
  request: Request,
  thrown: unknown,
): Request | undefined {
  if (!mayBeOfGrowth(thrown)) return undefined;
  const cursor = parseCursor(thrown.metadata["cursor"] ?? "");
  const places = { cursor, start: undefined, topicId: 0, cleanOffset: 0, includesOpen: false };
  return cursor && { ...request, ...places, isContinued: true };
}
