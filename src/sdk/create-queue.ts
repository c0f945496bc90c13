import { ATTEMPTS_MAX, attemptsFor, retriesLastMs } from "../base/retries.ts";
import { DAY_MS, printDuration } from "../base/units.ts";
import { createAdmin } from "./admin.ts";
import { checkKnown, invalid, toCount, toMs } from "./input.ts";
import type { LogError } from "./log-error.ts";
import { report } from "./logging.ts";
import type { Session } from "./session.ts";
import type { Log, QueueOptions, Topic, TopicOptions } from "./types.ts";

const RETRY_DELAY_MS = 1_000;
/** Records that await a retry count as open, and at the limit the group delivers no new ones. */
const OPEN_RECORDS_MAX = 10_000;

export type QueueArguments = [topic: string, group: string, QueueOptions & Partial<TopicOptions>];

/** `Log.createQueue`. It looks first, so that it needs no permission to create what exists. */
export async function createQueue(
  log: Log & Session,
  ...[topic, group, options = {}]: QueueArguments
): Promise<Topic> {
  checkKnown(options, { retryFor: 1, partitions: 1, schema: 1 });
  const { retryFor = DAY_MS, partitions, schema } = options;
  const handle = schema === undefined ? log.topic(topic) : log.topic(topic, { schema });
  const layout = partitions === undefined ? {} : { partitions: toCount(partitions, "partitions") };
  const retryMs = toMs(retryFor, "retryFor");
  const maxAttempts = attemptsFor(RETRY_DELAY_MS, retryMs);
  if (maxAttempts === undefined) {
    const days = Math.floor(retriesLastMs(RETRY_DELAY_MS, ATTEMPTS_MAX) / DAY_MS);
    throw invalid(retryFor, "retryFor", `at most ${days} days`);
  }
  const admin = createAdmin(log);
  const settings = { maxAttempts, retryDelay: RETRY_DELAY_MS, maxOpenRecords: OPEN_RECORDS_MAX };
  const create = () => admin.createGroup(topic, group, { ...settings, ifExists: "keep" });
  const found = await admin.getGroup(topic, group).then(
    (existing) => (existing.partitions?.some(({ isMissing }) => isMissing) ? create() : existing),
    async (error: LogError) => {
      if (error.reason === "TOPIC_NOT_FOUND") await log.createTopic(topic, layout);
      else if (error.reason !== "GROUP_NOT_FOUND") throw error;
      return await create();
    },
  );
  const warn = (text: string) => report(log, "warn", text, { topic, group });
  const lastMs = retriesLastMs(found.settings.retryDelay ?? 0, found.settings.maxAttempts ?? 0);
  if (lastMs < retryMs) {
    warn(
      `the group ${group} of topic ${topic} exists, and its retries last only ${printDuration(lastMs)}. To change that, run: proglog group update ${topic} ${group} --retry-for ${printDuration(retryMs)}`,
    );
  }
  const count = found.partitions?.length ?? 1;
  if ((partitions ?? count) !== count) {
    warn(`the topic ${topic} exists, and its number of partitions is ${count}, not ${partitions}.`);
  }
  return handle as Topic;
}
