import { MalformedBytesError } from "../../base/bytes.ts";
import {
  BLOCK_OFFSETS_MAX,
  EMPTY_BLOCK_OFFSETS_MAX,
  type RecordBlock,
} from "../../storage/record-block.ts";
import { GROUP_SETTING_TABLE, TOPIC_SETTING_TABLE } from "../definitions/settings.ts";
import { KEPT_COPIES_MAX } from "../delays/erasure.ts";
import { checkPackedLetters } from "../groups/dead-letters/restore-check.ts";
import { KAFKA_GROUPS_MAX, KAFKA_OFFSETS_BYTES_MAX } from "../groups/kafka-offsets.ts";
import { IN_FLIGHT, NO_DELIVERY, type OpenRecord } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import { SCHEDULE_LIMITS } from "../schedules/limits.ts";
import type { StoredSchedule } from "../schedules/table.ts";
import type { PartitionState } from "../state/partition-state.ts";

/*
 * Whoever manages a topic can send any block and any state to be restored. The leader checks them before it proposes
 * them: an entry that cannot be applied, or a state that cannot be written to a checkpoint, would stop every server that
 * has a replica. No topic that was backed up comes near these limits.
 */

/** The limit on a number that continues to rise in the restored topic, and must stay below 2^53. */
const COUNTER_MAX = 2 ** 53 - 2 ** 49;
/** A block stores twice the difference of two times. */
const TIME_US_MAX = 2 ** 52 - 1;
/** Pending offsets are committed even if Kafka's offsets then exceed their limits, which they do by less than this factor. */
const OVERDRAFT = 3;

/** @throws MalformedBytesError */
function checkRange(what: string, value: number, max = COUNTER_MAX): void {
  if (value >= 0 && value <= max) return;
  throw new MalformedBytesError(`Its ${what} must be between 0 and ${max}, got ${value}`);
}

/** @throws MalformedBytesError */
export function checkRestoredBlock(block: RecordBlock): void {
  const { firstOffset, endOffset, appendTimesUs, count } = block;
  const offsetsMax = count === 0 ? EMPTY_BLOCK_OFFSETS_MAX : BLOCK_OFFSETS_MAX;
  checkRange("number of offsets", endOffset - firstOffset, offsetsMax);
  checkRange("end offset", endOffset);
  for (let at = 0; at < count; at += 1)
    checkRange("append time", appendTimesUs[at] ?? 0, TIME_US_MAX);
}

/** @throws MalformedBytesError; SETTING_INVALID */
export function checkRestoredState(state: PartitionState): void {
  TOPIC_SETTING_TABLE.check(state.settings);
  checkRange("last append time", state.lastAppendTimeUs ?? 0, TIME_US_MAX);
  checkRange("highest epoch", Math.max(state.highestEpoch, state.restore?.epochFloor ?? 0));
  const { nowMs, lastDeliveryId, lastFencingToken } = state.groups.counters;
  checkRange("consumer group clock", nowMs);
  checkRange("last delivery ID", lastDeliveryId);
  checkRange("last fencing token", lastFencingToken);
  checkRange("number of Kafka's groups", state.kafkaOffsets.count, OVERDRAFT * KAFKA_GROUPS_MAX);
  checkRange(
    "size of Kafka's offsets",
    state.kafkaOffsets.bytes,
    OVERDRAFT * KAFKA_OFFSETS_BYTES_MAX,
  );
  checkRange("number of schedules", state.schedules.count, SCHEDULE_LIMITS.count);
  for (const schedule of state.schedules.all()) checkSchedule(schedule);
  checkRange("number of kept copies", state.orphanErasure.kept.length, KEPT_COPIES_MAX);
  for (const group of state.groups.all()) checkGroup(group, lastDeliveryId);
}

function checkSchedule(schedule: StoredSchedule): void {
  const { name, cron, timeZone, nextTimesUs, occurrences, replaced } = schedule;
  checkRange("length of a schedule's name", name.length, SCHEDULE_LIMITS.nameLength);
  checkRange("length of a cron expression", cron.length, SCHEDULE_LIMITS.cronLength);
  checkRange("length of a time zone", timeZone.length, SCHEDULE_LIMITS.timeZoneLength);
  checkRange("number of next times", nextTimesUs.length, SCHEDULE_LIMITS.nextTimes);
  checkRange("number of occurrences", occurrences.length, SCHEDULE_LIMITS.occurrences);
  checkRange("number of replaced definitions", replaced.length, SCHEDULE_LIMITS.replaced);
}

function checkGroup({ settings, state }: Group, lastDeliveryId: number): void {
  GROUP_SETTING_TABLE.check(settings);
  const { position, revision, overtaken, records, deliveries } = state.save();
  checkRange("consumer group revision", revision);
  checkRange("count of overtaken records", overtaken);
  for (const { offset, attempts, deliveryId, status } of records) {
    checkRange("offset of a pending record", offset, position - 1);
    checkRange("count of attempts", attempts);
    if (deliveryId === NO_DELIVERY && status !== IN_FLIGHT) continue;
    checkRange("delivery ID of a pending record", deliveryId, lastDeliveryId);
  }
  checkLanes(state);
  checkRange("count of discarded dead letters", state.packed.discardedCount);
  checkPackedLetters(state);
  // The lease of a delivery without records would never be removed, and the leader would try without a pause.
  const held = records.filter(({ status }) => status === IN_FLIGHT);
  const heldIds = new Set(held.map(({ deliveryId }) => deliveryId));
  if (held.length !== state.inFlight || heldIds.size !== deliveries.length) {
    throw new MalformedBytesError(
      `The ${deliveries.length} deliveries of a consumer group do not match its ${state.inFlight} records in flight`,
    );
  }
}

/**
 * Refuses lanes from which the leader would pick a delivery that breaks an invariant (`delivery/invariants.ts`). One offset
 * may be open in two lanes: early builds of 0.2.0 have archived such states, and they break none.
 */
function checkLanes(state: GroupState): void {
  // A dead letter that has left its lane counts too, because it is retried without a lane.
  const withoutLane = state.openRecords().filter(({ within }) => within === undefined);
  checkDistinct([...new Set([...withoutLane, ...state.unordered])]);
  for (const { lane, open, next } of state.lanes.all()) {
    // No delivery advances lane 0, so the leader would propose one after the other without a pause.
    if (lane === 0) throw new MalformedBytesError("A consumer group orders records without a key");
    checkDistinct(open);
    const last = open.at(-1);
    if (last === undefined || next < 0 || (last.offset < next && next < state.position)) continue;
    throw new MalformedBytesError(
      `A blocked key of a consumer group continues at offset ${next}, which is not between its pending records and the position`,
    );
  }
}

function checkDistinct(records: readonly Readonly<OpenRecord>[]): void {
  if (new Set(records.map(({ offset }) => offset)).size === records.length) return;
  throw new MalformedBytesError("A consumer group has the same pending record twice");
}
