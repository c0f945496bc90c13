/*
 * A stream continues when its topic grows. The tail that notices the growth fails, and its error has the reader's cursor. The
 * server that the client has called then opens a new tail from there, because only that server may forward its parts.
 */
import { parseCursor } from "../../base/cursor.ts";
import { hasReason, withMetadata } from "../../base/errors.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { lastCountOf } from "./bounds.ts";
import type { Selection } from "./selection.ts";

type TailRequest = Selection & { readonly endOffset: number | undefined };

/** Whether the request is about the whole topic, however many partitions that has. Offsets and IDs are about one layout. */
export function outlastsGrowth(request: TailRequest): boolean {
  const { endOffset, onePartition, start, topic, topicId } = request;
  if (onePartition || topicId || start?.at === "offset" || endOffset !== undefined) return false;
  return lastCountOf(request) === undefined && parsePartitionName(topic) === undefined;
}

/** Adds the reader's position to the error of a tail that is to continue. */
export function withCursorAtGrowth(thrown: unknown, request: TailRequest, cursor: string): unknown {
  const continues = hasReason(thrown, "PARTITION_REQUIRED") && outlastsGrowth(request);
  return continues ? withMetadata(thrown, { cursor }) : thrown;
}

/** The request that continues a tail after this error; undefined if the error ends it. */
export function afterGrowth<Request extends TailRequest>(
  request: Request,
  thrown: unknown,
): Request | undefined {
  if (!hasReason(thrown, "PARTITION_REQUIRED")) return undefined;
  const cursor = parseCursor(thrown.metadata["cursor"] ?? "");
  const places = { cursor, start: undefined, cleanOffset: 0, includesOpen: false };
  return cursor && { ...request, ...places, isContinued: true };
}
