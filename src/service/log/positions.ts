/*
 * Resolves the positions of trims and consumer groups. If the stable offset stood in for the end or for a time, the records
 * behind an open transaction would survive a trim, or be delivered although they were to be skipped.
 */
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { placeOf, type Start } from "./selection.ts";
import { committedEnd, requireCommitted } from "./stable-offset.ts";

/** Returns the offset of a position, once the records that decide it are readable. @throws TRANSACTION_PENDING */
export async function resolvePosition(
  topic: Partition,
  start: Start | undefined,
  context: RequestContext,
): Promise<number> {
  await topic.confirm({ caller: context });
  if (start !== undefined && start.at !== "offset") await requirePosition(topic, start, context);
  return await topic.resolve(placeOf(topic, start), { caller: context });
}

/** Waits for the committed records before a time, or else for all of them. @throws TRANSACTION_PENDING */
export async function requirePosition(
  topic: Partition,
  start: Start | undefined,
  context: RequestContext,
): Promise<void> {
  const before = start?.at === "time" ? await topic.uncommitted.resolve(start) : undefined;
  await requireCommitted(topic, { before, purpose: "find the position in" }, context);
}

/**
 * As {@link resolvePosition}, but the end or a time may lie above the stable offset, where the new group then waits. Workers
 * create their groups when they start, which a long transaction must not prevent.
 */
export async function resolveFirstPosition(
  topic: Partition,
  start: Start | undefined,
  context: RequestContext,
): Promise<number> {
  const isEnd = start?.at === "last" && start.count === 0;
  if (!isEnd && start?.at !== "time") return await resolvePosition(topic, start, context);
  await topic.confirm({ caller: context });
  return await (isEnd ? committedEnd(topic, {}, context) : topic.uncommitted.resolve(start));
}
