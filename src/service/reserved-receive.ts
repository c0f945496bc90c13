/* Reserves the memory of a response before a consumer group leases records for it. */

import type { ReceiveCall, ReceiveResult } from "../topics/delivery/calls.ts";
import type { Partition } from "../topics/topics.ts";
import { DeliveryReservation } from "./admission/delivery-reservation.ts";
import type { RequestContext } from "./context.ts";
import { STREAM_RESERVE_BYTES } from "./limits.ts";

/** Records that are ready are picked within this time. A call that waits longer holds no memory. */
const RESERVED_MS = 100;

/** A call whose first record does not fit waits for more memory, and is repeated at most this many times. */
const REPEATS_MAX = 3;

/**
 * The memory for which a call waits: that of a full response with records of the topic's mean size, which many members can
 * reserve at the same time, or of a larger record that is known to be next.
 */
export function expectedBytes(
  topic: Partition,
  { bytesMax, group, recordsMax }: Pick<ReceiveCall, "bytesMax" | "group" | "recordsMax">,
): number {
  const { decodedBytes, firstOffset, logEndOffset } = topic.status();
  const recordCount = Math.max(1, logEndOffset - firstOffset);
  const bytes = Math.ceil(decodedBytes * Math.min(1, recordsMax / recordCount));
  return Math.max(Math.min(bytes, bytesMax, STREAM_RESERVE_BYTES), topic.groups.neededBytes(group));
}

/** As `PartitionGroups.receive`, within the caller's budget for responses. */
export async function receiveReserved(
  topic: Partition,
  call: ReceiveCall,
  context: RequestContext,
): Promise<ReceiveResult> {
  const { groups } = topic;
  const { clock, draining } = context.server;
  const leastBytes = context.isUntrusted ? STREAM_RESERVE_BYTES : 0;
  if (call.waitMs > 0) context.cancelIfClientEnds();
  for (let repeats = 0; ; repeats += 1) {
    // The reservations of idle members would keep all other reads of their caller waiting.
    const isIdle = groups.hasNothingFor(call);
    const bytes = isIdle ? 0 : Math.max(leastBytes, expectedBytes(topic, call));
    const memory = new DeliveryReservation(context, bytes);
    const waitMs = repeats === 0 ? call.waitMs : 0;
    const receive = () => groups.receive({ ...call, memory, waitMs }, context, draining);
    const receiveSoon = () => {
      // The group may have run dry while the call waited for memory.
      if (groups.hasNothingFor(call)) memory.release();
      const cancel = clock.schedule(RESERVED_MS, () => {
        if (!memory.isUsed && !groups.hasDelivered(call)) memory.release();
      });
      return receive().finally(cancel);
    };
    const result = await (isIdle ? receive() : context.reserving(receiveSoon, bytes));
    if (!memory.wasRefused || result.received.delivered !== undefined) return result;
    // A call that has changed something is answered. The member's next one waits for the memory.
    if (call.settlements.length > 0 || groups.hasDelivered(call) || repeats === REPEATS_MAX)
      return result;
  }
}
