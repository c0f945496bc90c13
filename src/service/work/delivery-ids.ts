/*
 * The ID of a delivery from a whole topic includes its partition (ADR 106). Like all IDs, it stays below 2^53:
 *
 *     bit 52: set     bits 42 to 51: the partition     bits 0 to 41: the lowest bits of the partition's own ID
 *
 * A partition counts its own IDs from its creation time in microseconds, so they lack bit 52. It restores the bits that were
 * left out from its last ID.
 */
import type { Partition } from "../../topics/topics.ts";

const MARK = 2 ** 52;
const PARTITION_UNIT = 2 ** 42;

export function withPartition(deliveryId: number, partition: number): number {
  return MARK + partition * PARTITION_UNIT + (deliveryId % PARTITION_UNIT);
}

/** Undefined if the delivery was requested from one partition, or from a topic that had only one. */
export function partitionOfDelivery(deliveryId: number): number | undefined {
  return deliveryId < MARK ? undefined : Math.floor((deliveryId - MARK) / PARTITION_UNIT);
}

/** The ID by which the partition knows a delivery. It is 0, which no delivery has, if the ID names another partition. */
export function ownDeliveryId(deliveryId: number, { groups, partition }: Partition): number {
  if (deliveryId < MARK) return deliveryId;
  const units = Math.round((groups.lastDeliveryId - deliveryId) / PARTITION_UNIT);
  if (units !== 0 && partitionOfDelivery(deliveryId) !== partition?.index) return 0;
  return Math.max(0, deliveryId + units * PARTITION_UNIT);
}
