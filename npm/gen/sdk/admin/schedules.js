// Generated from src/sdk/admin/schedules.ts by "npm run generate -- code". Do not edit.
/** Lists and deletes the stored schedules of a topic. */
import { toName } from "../input.js";
import { jobId } from "../jobs/job-id.js";
import { topicOf } from "../topic-calls.js";
import { countOf, timeOfUs } from "./json.js";
export function scheduleMethods(calls) {
    return {
        listSchedules: async (topic) => (await calls.list("GroupService/ListSchedules", topicOf(topic), "schedules")).map(decodeSchedule),
        async deleteSchedule(topic, name) {
            const request = { ...topicOf(topic), name: toName(name, "the schedule") };
            return (await calls.once("GroupService/DeleteSchedule", request))["deleted"] === true;
        },
    };
}
function decodeSchedule(json) {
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
