import {
  type Occurrence,
  type ScheduleTable,
  type StoredSchedule,
  unappendedTimesOf,
} from "./table.ts";

const OVERDUE_US = 60_000_000;

/** See `Schedule` in group_service.proto. */
export interface ScheduleStatus extends StoredSchedule {
  readonly lastRun: Occurrence | undefined;
  readonly nextRunUs: number | undefined;
  readonly isOverdue: boolean;
}

export function statusOf(schedule: StoredSchedule, nowUs: number): ScheduleStatus {
  const { occurrences } = schedule;
  const waiting = occurrences.find(({ timeUs }) => timeUs > nowUs);
  const nextRunUs = waiting?.timeUs ?? unappendedTimesOf(schedule)[0];
  return {
    ...schedule,
    lastRun: occurrences.findLast(({ timeUs }) => timeUs <= nowUs),
    nextRunUs,
    isOverdue: nextRunUs !== undefined && nowUs - nextRunUs > OVERDUE_US,
  };
}

export function countOverdue(table: ScheduleTable, nowUs: number): number {
  return table.all().filter((schedule) => statusOf(schedule, nowUs).isOverdue).length;
}
