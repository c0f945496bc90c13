import { ProglogError, withOutcome } from "../../base/errors.ts";
import type { SettleResult } from "../../topics/delivery/calls.ts";
import { CANCELED_LISTED_MAX } from "../../topics/delivery/cancel-notices.ts";
import type { Settlement } from "../../topics/groups/commands.ts";
import { LOST_MAX } from "../../topics/groups/state/settlements.ts";
import { checkNotGrown, partitionRequired } from "../../topics/records/partitioning.ts";
import { checkSettlements, SETTLE, type SettleRequest, TO_SETTLE } from "../groups.ts";
import type { ForwardPart, WholeOperation, WholeTopic } from "../whole-topic.ts";
import { partitionOfDelivery } from "./delivery-ids.ts";

export type ForwardSettle = ForwardPart<SettleRequest, SettleResult>;

/** For a whole topic, it has the partition of each item of `lost` and `canceled`. */
export interface Settled extends SettleResult {
  readonly lostPartitions?: readonly number[];
  readonly canceledPartitions?: readonly number[];
}

/** What one partition has reported. Its time is counted from the start of the whole call. */
export interface SettledPart extends SettleResult {
  readonly partition: number;
}

/** `SETTLE`, which also accepts the name of a partitioned topic. */
export function settleOperation(forward: ForwardSettle): WholeOperation<SettleRequest, Settled> {
  return {
    ...SETTLE,
    followsGrowth: true,
    partitionOf: (request, topic) =>
      request.settlements.some(({ deliveryId }) => partitionOfDelivery(deliveryId) !== undefined)
        ? undefined
        : TO_SETTLE.partitionOf?.(request, topic),
    serveWhole: async (whole, request) => merge(await settleParts(whole, request, forward)),
  };
}

/**
 * Applies each settlement in the partition of its delivery. A request without any goes to partition 0, which checks the group.
 * @throws the error of a partition. Its outcome is unknown if another one may have applied its settlements
 */
export async function settleParts(
  whole: WholeTopic,
  request: SettleRequest,
  forward: ForwardSettle,
): Promise<SettledPart[]> {
  const { clock } = whole.context.server;
  const startMs = clock.monotonicMs();
  const parts = await split(whole, checkSettlements(request.settlements));
  if (parts.size === 0) parts.set(0, []);
  try {
    return await whole.each([...parts], async ([partition, settlements]) => {
      const beforeMs = Math.floor(clock.monotonicMs() - startMs);
      const result = await whole.run(SETTLE, partition, { ...request, settlements }, forward);
      const { leaseEndsAfterMs: afterMs } = result;
      return { ...result, partition, leaseEndsAfterMs: afterMs && afterMs + beforeMs };
    });
  } catch (thrown) {
    throw parts.size > 1 ? afterSettling(thrown) : thrown;
  }
}

/** The error of a call that may have applied settlements. After a growth, the service repeats the call instead. */
export function afterSettling(thrown: unknown): unknown {
  const isKept = !(thrown instanceof ProglogError) || thrown.reason === "PARTITION_REQUIRED";
  return isKept ? thrown : withOutcome(thrown, "unknown");
}

/** @throws PARTITION_REQUIRED if a delivery was requested from a partition, or the topic has grown */
async function split(
  { context, node, topic }: WholeTopic,
  settlements: readonly Settlement[],
): Promise<Map<number, Settlement[]>> {
  const isKnown = (id: number) => (partitionOfDelivery(id) ?? 0) < topic.partitionCount;
  if (!settlements.every(({ deliveryId }) => isKnown(deliveryId))) {
    await node.view.confirmCatalogue({ caller: context });
    checkNotGrown(node.view.partitioned(topic.name), topic.id);
  }
  return Map.groupBy(settlements, ({ deliveryId }) => {
    // Partition 0 reports the offsets of a wrong ID as lost.
    if (deliveryId === 0 || !isKnown(deliveryId)) return 0;
    const partition = partitionOfDelivery(deliveryId);
    if (partition !== undefined || topic.generations?.[0]?.partitionCount === 1)
      return partition ?? 0;
    throw partitionRequired(topic, `delivery ${deliveryId} was received from one of them by name`);
  });
}

export function merge(parts: readonly SettledPart[]): Settled {
  const list = (name: "lost" | "canceled", countMax: number) =>
    parts
      .flatMap((part) => (part[name] ?? []).map((offset) => ({ offset, in: part.partition })))
      .slice(0, countMax);
  const [lost, canceled] = [list("lost", LOST_MAX), list("canceled", CANCELED_LISTED_MAX)];
  const leaseEndsMs = parts.flatMap(({ leaseEndsAfterMs }) => leaseEndsAfterMs ?? []);
  return {
    lost: lost.map((one) => one.offset),
    lostPartitions: lost.map((one) => one.in),
    lostCount: parts.reduce((sum, { lostCount }) => sum + lostCount, 0),
    canceled: canceled.map((one) => one.offset),
    canceledPartitions: canceled.map((one) => one.in),
    leaseEndsAfterMs: leaseEndsMs.length === 0 ? undefined : Math.min(...leaseEndsMs),
  };
}
