import { printJob } from "../../base/erasure-status.ts";
import { forEachOf } from "../../base/for-each.ts";
import { printJobId } from "../../base/job-identity.ts";
import { partitionName } from "../../base/partitions.ts";
import { lacksWorkers } from "../../base/queue-status.ts";
import { retentionOf } from "../../base/setting-risks.ts";
import type { AsideRecord, Group } from "../../gen/proglog/v1/group_service_pb.ts";
import type { Topic } from "../../gen/proglog/v1/topic_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandInput } from "../command.ts";
import { getTopic, listGroups } from "../partitions.ts";
import { countRecords, plural } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import { type Diagnosis, warning } from "./diagnosis.ts";
import { preview } from "./job-reports.ts";
import { listVisibleTopics } from "./partition-checks.ts";
import { adviceOnHold } from "./retention-holds.ts";
import { compactionRisks } from "./setting-risks.ts";

const CHECK = "dead letters";
/** Workers may be absent for this long, for example during a deployment. */
const UNATTENDED_MS = 5 * 60_000;
const ASKED_AT_ONCE = 16;
/** An example is chosen among this many dead letters. */
const PAGE_SIZE = 100;

/** For `doctor`: finds the topics, queues and schedules that need an operator. It reads keys with the caller's own permissions. */
export async function examineGroups(
  server: ServerConnection,
  input: CommandInput,
): Promise<Diagnosis[]> {
  const found: Diagnosis[] = [];
  const risks: Diagnosis[] = [];
  const topics = await listVisibleTopics(server);
  const examine = async (topic: Topic) => {
    try {
      const current = await readSettings(server, topic);
      const hasRetention = retentionOf(current) !== undefined;
      risks.push(...compactionRisks(current, input));
      const groups = await listGroups(server, topic.name);
      const overdueCount = groups[0]?.activity?.overdueSchedules;
      if (overdueCount) {
        const what = `topic ${topic.name} has ${plural(overdueCount, "overdue schedule")}`;
        found.push(
          warning(
            "schedules",
            what,
            `Start their program, or delete them. To list them, run proglog schedule list ${topic.name}.`,
          ),
        );
      }
      for (const group of groups) found.push(...(await examineGroup(server, group, hasRetention)));
      found.push(...(await examineHolds(server, topic.name, groups, hasRetention)));
    } catch (thrown) {
      const { reason } = failureOf(thrown);
      // After another error, such as a timeout, each further topic could take as long.
      if (reason !== "TOPIC_NOT_FOUND" && reason !== "ACCESS_DENIED") throw thrown;
    }
  };
  await forEachOf(topics, ASKED_AT_ONCE, examine).catch((thrown: unknown) => {
    const what = `some topics were not checked: ${failureOf(thrown).message}`;
    found.push(warning(CHECK, what, "Run doctor again when all topics are available."));
  });
  // Many topics may have a risky setting, and a paused or blocked group must not be lost among them.
  return [risks, found].flatMap((list) =>
    list.sort((left, right) => left.what.localeCompare(right.what)),
  );
}

/** A server that has no replica of a topic may list it with outdated settings, so its leader is asked. */
async function readSettings({ topics }: ServerConnection, listed: Topic): Promise<Topic> {
  const isPartitioned = (listed.settings?.partitions ?? 1) > 1;
  const topic = isPartitioned ? partitionName(listed.name, 0) : listed.name;
  return (await topics.getTopic({ topic })).topic ?? listed;
}

async function examineHolds(
  server: ServerConnection,
  topic: string,
  groups: readonly Group[],
  hasRetention: boolean,
): Promise<Diagnosis[]> {
  const lagging = groups.filter(({ status }) => status?.lagRecords);
  if (lagging.length === 0 && !groups.some(({ status }) => status?.asideRecords)) return [];
  const found = await getTopic(server, { topic });
  const holds = lagging.flatMap((group) => {
    const hold = hasRetention ? adviceOnHold(found, group) : undefined;
    if (hold === undefined) return [];
    return warning(
      "retention",
      `consumer group ${group.name} of topic ${topic} ${hold.what}`,
      hold.fix,
    );
  });
  const [job] = [found, ...found.partitions].flatMap(({ status }) => {
    const { dueTimeUnixUs = 0n, unfinishedJobs = [] } = status?.keyErasure ?? {};
    return dueTimeUnixUs < Date.now() * 1_000 ? unfinishedJobs : [];
  });
  if (job === undefined) return holds;
  const what = `the erasure of a deleted key in topic ${topic} waits for ${printJob(job)}`;
  const fix = `Let the job run, or run proglog job cancel ${topic} ${job.group} ${job.jobId}.`;
  return [...holds, warning("erasure", what, fix)];
}

async function examineGroup(
  server: ServerConnection,
  group: Group,
  hasRetention: boolean,
): Promise<Diagnosis[]> {
  const { topic, name, status, effectiveSettings } = group;
  if (status === undefined) return [];
  const subject = `consumer group ${name} of topic ${topic}`;
  const list = `proglog queue dead-letters ${topic} ${name}`;
  const resolve = `List the dead letters with ${list}, and retry or cancel them.`;
  const found: Diagnosis[] = [];
  // Only a group from before 0.22.0 lacks the setting.
  if (hasRetention && group.settings?.holdsRetention === undefined) {
    const fix = `Run proglog queue update ${topic} ${name} --holds-retention on, or off to accept that.`;
    found.push(warning("retention", `retention also removes unfinished jobs of ${subject}`, fix));
  }
  if (effectiveSettings?.paused) {
    const resume = `To deliver its records again, run proglog queue resume ${topic} ${name}.`;
    found.push(warning("pauses", `${subject} is paused`, resume));
  }
  if (lacksWorkers(group) && (group.activity?.waitMs ?? 0n) > UNATTENDED_MS) {
    const fix = `Start a worker, or check its log. For details, run proglog queue get ${topic} ${name}.`;
    found.push(warning("workers", `${subject} has waiting jobs and no worker`, fix));
  }
  const { blockingAsideRecords, jobCounts } = status;
  if (blockingAsideRecords) {
    const partition = group.partitions.find((one) => one.status?.blockingAsideRecords)?.partition;
    const letter = await findBlocking(server, group, partition);
    const key = preview(letter?.record?.record?.key);
    const example = letter?.record && key !== undefined ? `, such as "${key}"` : "";
    // `blockedRecords` also has those that wait for a running job, or for their turn.
    const blockedCount = jobCounts?.blockedByDeadLetter ?? status.blockedRecords;
    const waiting = blockedCount
      ? `; ${jobCounts?.estimated ? "about " : ""}${countRecords(blockedCount)} of the group cannot be delivered yet`
      : "";
    const remedy =
      letter === undefined
        ? resolve
        : `Run proglog job retry ${topic} ${name} ${letter.identity || printJobId(partition, letter.offset, letter.record?.record?.headers)}, or job cancel. To see all, run ${list}.`;
    found.push(
      warning(
        CHECK,
        `${subject} has ${plural(blockingAsideRecords, "key")} blocked by dead letters${example}${waiting}`,
        `${remedy} To let keys continue out of order, run proglog queue update ${topic} ${name} --after-dead-letter continue.`,
      ),
    );
  }
  return found;
}

async function findBlocking(
  server: ServerConnection,
  { topic: whole, name: group }: Group,
  partition: number | undefined,
): Promise<AsideRecord | undefined> {
  const topic = partition === undefined ? whole : partitionName(whole, partition);
  try {
    const { records } = await server.groups.listAside({
      topic,
      group,
      pageSize: PAGE_SIZE,
      includeRecords: true,
    });
    return records.find(({ blocksKey }) => blocksKey);
  } catch {
    // The finding stands without an example, which the caller may not be allowed to read.
    return undefined;
  }
}
