/** Lists and deletes the stored schedules of a topic. */
import { toName } from "../input.ts";
import { jobId } from "../jobs/job-id.ts";
import { topicOf } from "../topic-calls.ts";
import type { AdminCalls } from "./calls.ts";
import { countOf, type Json, timeOfUs } from "./json.ts";
import type { Admin, ScheduleInfo } from "./types.ts";

export function scheduleMethods(
  calls: AdminCalls,
): Pick<Admin, "listSchedules" | "deleteSchedule"> {
  return {
    listSchedules: async (topic) =>
      (await calls.list("GroupService/ListSchedules", topicOf(topic), "schedules")).map(
        decodeSchedule,
      ),
    async deleteSchedule(topic, name) {
      const request = { ...topicOf(topic), name: toName(name, "the schedule") };
      return (await calls.once("GroupService/DeleteSchedule", request))["deleted"] === true;
    },
  };
}

function decodeSchedule(json: Json): ScheduleInfo {
  const { name, cron = "", timeZone = "", partition, lastOffset, overdue } = json;
  const last = { partition: countOf(partition), offset: countOf(lastOffset) };
  return {
    name: `${name}`,
    cron: `${cron}`,
    timeZone: `${timeZone}`,
    lastRun: timeOfUs(json["lastRunTimeUnixUs"]),
    lastJob: lastOffset === undefined ? undefined : jobId(last),
    nextRun: timeOfUs(json["nextRunTimeUnixUs"]),
    isOverdue: overdue === true,
  };
}
