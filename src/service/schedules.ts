/* The operations on the stored schedules of recurring jobs (ADR 70). */
import { elementAt } from "../base/errors.ts";
import { hasEnded } from "../topics/groups/jobs/job.ts";
import { keyOfSchedule, scheduledTimeOf } from "../topics/schedules/occurrences.ts";
import { type Definition, isSameDefinition, type Occurrence } from "../topics/schedules/table.ts";
import type { Partition } from "../topics/topics.ts";
import { useOfKeys } from "./access/topic-use.ts";
import type { RequestContext } from "./context.ts";
import { checkPruned } from "./groups.ts";
import type { PageRequest, Rule, TopicRequest } from "./operation.ts";
import { FROM_LEADER, operation, TO_ALL_LEADERS, withUse } from "./operation.ts";
import { partitionOfKeys } from "./routing/partition-choice.ts";

interface ScheduleRequest extends TopicRequest {
  readonly name: string;
}

interface RegisterRequest extends ScheduleRequest, Definition {
  readonly checksUnfinished: boolean;
}

/** A schedule is in the partition of its occurrences, so a request cannot name another one. */
const TO_SCHEDULE: Rule<ScheduleRequest> = {
  ...TO_ALL_LEADERS,
  partitionOf: ({ name }, topic) =>
    topic.isByKey ? partitionOfKeys([keyOfSchedule(name)], topic) : 0,
};

export const LIST_SCHEDULES = operation(
  FROM_LEADER,
  async (node, request: TopicRequest & PageRequest, caller) => {
    const topic = node.topicOf(request);
    await topic.confirm({ caller });
    checkPruned(topic);
    const found = topic.schedules.list(request.after ?? "", request.limit);
    return { found, partition: topic.partition?.index };
  },
);

export const REGISTER_SCHEDULE = operation(
  withUse(TO_SCHEDULE, ({ name }: ScheduleRequest) => ({
    ...useOfKeys([keyOfSchedule(name)]),
    isDelayed: true,
  })),
  async (node, request: RegisterRequest, context) => {
    const topic = node.topicOf(request);
    await topic.confirm({ caller: context });
    const schedule = await topic.schedules.register(request, () =>
      context.reserving(() => findLatest(topic, request.name, context)),
    );
    const isSuperseded = !isSameDefinition(schedule, request);
    const last = request.checksUnfinished ? schedule.occurrences.at(-1) : undefined;
    const isLastUnfinished = last !== undefined && (await isUnfinished(topic, last, context));
    return { schedule, isSuperseded, isLastUnfinished, partition: topic.partition?.index };
  },
);

export const DELETE_SCHEDULE = operation(
  TO_SCHEDULE,
  async (node, request: ScheduleRequest, caller) => {
    const topic = node.topicOf(request);
    await topic.confirm({ caller });
    return await topic.schedules.delete(request.name);
  },
);

/** One group that has finished the job is enough, so that an abandoned group cannot hold a schedule back. */
async function isUnfinished(
  topic: Partition,
  { offset }: Occurrence,
  context: RequestContext,
): Promise<boolean> {
  const groups = topic.groups.list(undefined, Number.MAX_SAFE_INTEGER);
  for (const group of groups) {
    const job = await topic.jobs.get({ group, offset }, 0, context, context.server.draining);
    if (hasEnded(job)) return false;
  }
  return groups.length > 0;
}

async function findLatest(
  topic: Partition,
  name: string,
  context: RequestContext,
): Promise<Occurrence | undefined> {
  const records = topic.ofKey(keyOfSchedule(name));
  for (let before = topic.status().nextOffset; before > 0;) {
    if (context.reason !== undefined) throw context.reason;
    const run = await records.readBack(before, { recordsMax: 1, bytesMax: 1, waiter: context });
    before = run.resumeOffset;
    if (run.count === 0) continue;
    const timeUs = scheduledTimeOf(run.bytes.subarray(run.starts[0], run.ends[0]));
    return timeUs === undefined ? undefined : { timeUs, offset: elementAt(run.offsets, 0) };
  }
  return undefined;
}
