/* Converts between the data of a consumer group and what `state-format.ts` stores. */

import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../../base/bytes.ts";
import type { EffectiveGroupSettings } from "../../definitions/settings.ts";
import { Handover } from "../handover.ts";
import { readCounted } from "../leases.ts";
import { Members } from "../members.ts";
import { IN_FLIGHT, type OpenRecord, WAITING } from "../open-record.ts";
import type { SavedRecord, SavedState } from "../state-format.ts";
import { bytesOf } from "../state-sections.ts";
import { type GroupCounters, GroupData, NO_SINGLES } from "./data.ts";

export function save(data: GroupData): SavedState {
  const records = data.openRecords().sort((left, right) => left.offset - right.offset);
  return {
    position: data.position,
    revision: data.revision,
    overtaken: data.overtaken,
    firstKept: data.firstKept,
    tokenHolder: data.tokenHolder,
    moveTo: data.moveTo,
    members: Array.from(data.members, ([name, member]) => ({ name, ...member })),
    deliveries: Array.from(data.leases.all, ([id, { member, endsMs }]) => {
      return { id, member, endsMs };
    }),
    records: records.map(({ within, isOverdue: _, ...record }) => {
      const isOrdered = within !== undefined || (record.status === IN_FLIGHT && record.lane > 0);
      return { ...record, isOrdered };
    }),
    behind: data.lanes.behind().sort((left, right) => left.lane - right.lane),
    sections: {
      jobs: data.jobs.save(),
      cancelRequests: data.cancelRequests.save(),
      suspects: data.suspects.save(),
      lastRun: saveNumber(data.lastRunUs),
      countedLeases: data.leases.saveCounted(),
      deadLetters: data.packed.isUnused ? undefined : data.packed.encode(),
      rewind: data.isMoving && data.isRewind ? EMPTY_BYTES : undefined,
      clockStart: saveNumber(data.isMoving ? data.clockStartMs : undefined),
      handover: data.handover?.save(),
    },
  };
}

function saveNumber(value: number | undefined): Uint8Array | undefined {
  return value === undefined ? undefined : new ByteWriter().varint(value).finish();
}

export function restore(
  saved: SavedState,
  settings: EffectiveGroupSettings,
  counters: GroupCounters,
): GroupData {
  const members = new Members(
    saved.members.map(({ name, ...member }) => [name, { ...member, inFlight: 0 }]),
  );
  const data = new GroupData(settings, saved.position, counters, members);
  data.revision = saved.revision;
  data.overtaken = saved.overtaken;
  data.firstKept = saved.firstKept;
  data.tokenHolder = saved.tokenHolder;
  data.moveTo = saved.moveTo;
  data.isRewind = saved.sections?.rewind !== undefined;
  const { suspects, countedLeases, deadLetters, jobs, cancelRequests } = saved.sections ?? {};
  const { lastRun, clockStart, handover } = saved.sections ?? {};
  data.clockStartMs = clockStart && new ByteReader(bytesOf(clockStart)).varint();
  data.lastRunUs = lastRun && new ByteReader(bytesOf(lastRun)).varint();
  data.jobs.load(jobs && bytesOf(jobs));
  data.suspects.restore(suspects && bytesOf(suspects), saved.records);
  data.cancelRequests.restore(cancelRequests && bytesOf(cancelRequests), saved.records);
  const counted = readCounted(countedLeases && bytesOf(countedLeases));
  const recordsOf = restoreRecords(data, saved.records);
  for (const { id, member, endsMs } of saved.deliveries) {
    const records = recordsOf.get(id) ?? [];
    const inFlight = records.length;
    data.leases.begin(id, {
      member,
      endsMs,
      singles: NO_SINGLES,
      records,
      inFlight,
      countsExpiry: counted.has(id),
    });
  }
  for (const { lane, next } of saved.behind) data.lanes.setNext(data.laneFor(lane), next);
  for (const lane of [...data.lanes.all()]) data.lanes.update(lane);
  if (deadLetters !== undefined) data.packed.read(new ByteReader(bytesOf(deadLetters)));
  data.handover =
    handover &&
    Handover.load(bytesOf(handover), (job) => !!data.leases.recordAt(job.offset, job.deliveryId));
  data.passed.reset();
  return data;
}

/** @returns the records in flight by delivery */
function restoreRecords(
  data: GroupData,
  saved: readonly SavedRecord[],
): ReadonlyMap<number, OpenRecord[]> {
  const recordsOf = new Map<number, OpenRecord[]>();
  for (const { isOrdered, ...fields } of saved) {
    const within = isOrdered ? data.laneFor(fields.lane) : undefined;
    const record: OpenRecord = { ...fields, within, isOverdue: false };
    const { deliveryId, lane, offset, status } = record;
    data.count(record, 1);
    data.reasons.add(record);
    if (within !== undefined) {
      within.open.push(record);
      within.busy += Number(status !== WAITING);
    }
    if (lane === 0) data.index(record);
    if (status !== IN_FLIGHT) {
      data.kept.set(offset, record);
      continue;
    }
    const others = recordsOf.get(deliveryId);
    if (others === undefined) recordsOf.set(deliveryId, [record]);
    else others.push(record);
  }
  return recordsOf;
}
