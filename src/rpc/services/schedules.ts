/* The methods of GroupService for the schedules of recurring jobs. */
import {
  GroupService,
  type ListSchedulesResponse,
  type Schedule,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { DELETE_SCHEDULE, LIST_SCHEDULES, REGISTER_SCHEDULE } from "../../service/schedules.ts";
import type { SpanningRequest } from "../../service/service.ts";
import { byName } from "../../topics/schedules/limits.ts";
import type { ScheduleStatus } from "../../topics/schedules/status.ts";
import { type Page, pageOf, readPage, writePageToken } from "../fields.ts";
import { messages } from "../message-method.ts";
import type { Method } from "../method.ts";
import { spanning } from "../spanning.ts";

const PAGE_SIZE = 100;
/** The partitions that are listed at the same time. Each may return a whole page. */
const LISTED_AT_ONCE = 4;

const { method } = GroupService;

export const SCHEDULE_METHODS: Readonly<Record<string, Method>> = {
  listSchedules: spanning(
    messages(
      method.listSchedules,
      LIST_SCHEDULES,
      ({ topic, pageSize, pageToken }) => ({
        topic,
        ...readPage(
          { pageSize: Math.min(pageSize || PAGE_SIZE, PAGE_SIZE), pageToken },
          `schedules ${topic}`,
        ),
      }),
      ({ found, partition }, page) => {
        const { items, nextPageToken } = pageOf(found, page, ({ name }) => name);
        return { schedules: items.map((one) => toMessage(one, partition)), nextPageToken };
      },
    ),
    method.listSchedules.output,
    mergePartitions,
  ),

  registerSchedule: messages(
    method.registerSchedule,
    REGISTER_SCHEDULE,
    ({ topic, name, cron, timeZone, startTimeUnixUs, nextTimesUnixUs, checkUnfinished }) => ({
      topic,
      name,
      cron,
      timeZone,
      startTimeUs: Number(startTimeUnixUs),
      nextTimesUs: nextTimesUnixUs.map(Number),
      checksUnfinished: checkUnfinished,
    }),
    ({ schedule, isSuperseded, isLastUnfinished, partition }) => ({
      schedule: toMessage(schedule, partition),
      superseded: isSuperseded,
      lastUnfinished: isLastUnfinished,
      changed: schedule.replaced.length > 0,
      lastAppendedTimeUnixUs: toBigInt(schedule.occurrences.at(-1)?.timeUs),
    }),
  ),

  deleteSchedule: messages(
    method.deleteSchedule,
    DELETE_SCHEDULE,
    ({ topic, name }) => ({ topic, name }),
    (deleted) => ({ deleted }),
  ),
};

function toBigInt(value: number | undefined): bigint | undefined {
  return value === undefined ? undefined : BigInt(value);
}

function toMessage(schedule: ScheduleStatus, partition: number | undefined) {
  const { name, cron, timeZone, startTimeUs, lastRun, nextRunUs, isOverdue } = schedule;
  return {
    name,
    cron,
    timeZone,
    startTimeUnixUs: BigInt(startTimeUs),
    lastRunTimeUnixUs: toBigInt(lastRun?.timeUs),
    lastOffset: toBigInt(lastRun?.offset),
    nextRunTimeUnixUs: toBigInt(nextRunUs),
    overdue: isOverdue,
    partition,
  };
}

/** It fails at a partition that cannot be reached, so that the list has no silent gap. */
async function mergePartitions({
  topic,
  request: { list, limit },
  serve,
}: SpanningRequest<Page, ListSchedulesResponse>) {
  const schedules: Schedule[] = [];
  let hasMore = false;
  for (let from = 0; from < topic.partitionCount; from += LISTED_AT_ONCE) {
    const length = Math.min(LISTED_AT_ONCE, topic.partitionCount - from);
    for (const outcome of await Promise.all(Array.from({ length }, (_, at) => serve(from + at)))) {
      if (outcome.error) throw outcome.error;
      schedules.push(...outcome.value.schedules);
      const dropped = schedules.sort(byName).splice(limit - 1);
      hasMore ||= dropped.length > 0 || outcome.value.nextPageToken !== "";
    }
  }
  const after = schedules.at(-1)?.name ?? "";
  return { schedules, nextPageToken: hasMore ? writePageToken({ list, after }) : "" };
}
