import { create } from "@bufbuild/protobuf";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { UsageError } from "../../base/command-errors.ts";
import { RETRY_FOR_MS } from "../../base/retries.ts";
import { TOPIC_SETTINGS as TOPIC_DEFINITIONS } from "../../base/setting-definitions.ts";
import { choice, duration } from "../../base/setting-types.ts";
import { printDuration } from "../../base/units.ts";
import {
  AFTER_DEAD_LETTER,
  groupWarning,
  QUEUE_RETRY_DELAY_MS,
  retentionWarning,
} from "../../client-core/queue-settings.ts";
import {
  GroupSchema,
  type GroupSettings,
  GroupSettingsSchema,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, type CommandInput, flag, OUTPUT_FLAG } from "../command.ts";
import { getTopic } from "../partitions.ts";
import { plural, protoJson } from "../results.ts";
import {
  attemptsToLast,
  describeRetries,
  firstDelayMsOf,
  RETRY_FOR_FLAG,
  readRetryFor,
} from "../retries.ts";
import { serverCommand } from "../server-connection.ts";
import { GROUP_SETTINGS, TOPIC_SETTINGS } from "../settings.ts";
import { getGroup } from "./group.ts";

const POLICY = choice(...AFTER_DEAD_LETTER);
const SETTING_FLAGS = ["lease", "decode-grace", "max-concurrency", "max-rate", "rate-period"];

export const QUEUE_CREATE: Command = serverCommand({
  words: ["queue", "create"],
  summary: "Create a job queue: a topic, and a consumer group that retries for a day.",
  examples: {
    "proglog queue create orders mailer --after-dead-letter continue":
      "Create the topic and the group, unless they exist.",
    "proglog queue create orders mailer --retry-for 7d --partitions 4":
      "Retry a failed job for a week, and spread the jobs over four partitions.",
  },
  arguments: [
    { name: "TOPIC", help: "Topic that holds the jobs." },
    { name: "GROUP", help: "Consumer group that processes them." },
  ],
  flags: [
    flag(
      "--after-dead-letter continue|block",
      "Whether the later jobs of a dead letter's key run, or wait until it is retried or canceled.",
      { type: POLICY, fallback: "block" },
    ),
    { ...RETRY_FOR_FLAG, fallback: printDuration(RETRY_FOR_MS) },
    ...GROUP_SETTINGS.flags.filter(({ name }) => SETTING_FLAGS.includes(name)),
    ...GROUP_SETTINGS.flags
      .filter(({ name }) => name === "skip-tombstones")
      .map((one) => ({ ...one, fallback: "on" })),
    flag(
      "--retention DURATION",
      "Remove finished jobs that are older than this. Unfinished jobs and dead letters are kept. By default, all jobs are kept.",
    ),
    ...TOPIC_SETTINGS.flags.filter(({ name }) => name === "partitions"),
    OUTPUT_FLAG,
  ],
  details: [
    "The command creates only what is missing, so any number of processes can run it at every start. It never changes an existing topic or group, but warns if they differ from the flags, or if the group's retries are shorter.",
    "The group starts at the oldest record. To change it later, use `proglog queue update`.",
  ],
  async call(server, input, context) {
    const [topic, name] = [input.argument("TOPIC"), input.argument("GROUP")];
    const { retryForMs, retentionMs, settings, topicSettings } = readFlags(input);
    const findGroup = () => getGroup(server, topic, name);
    const found = await findGroup().catch(ignoring(Code.NotFound));
    const isTopicMissing =
      found === undefined && !(await getTopic(server, { topic }).catch(ignoring(Code.NotFound)));
    if (isTopicMissing) {
      const creation = server.topics.createTopic({ topic, settings: topicSettings });
      if (await creation.catch(ignoring(Code.AlreadyExists))) context.say(`Created topic ${topic}`);
    }
    let isCreated = false;
    if (found === undefined || found.partitions.some(({ missing }) => missing)) {
      // An interrupted creation is completed with the settings that the other partitions have.
      const creation = server.groups.createGroup({
        topic,
        group: name,
        settings: found?.settings ?? {
          ...settings,
          skipTombstones: settings.skipTombstones ?? true,
        },
      });
      isCreated = (await creation.catch(ignoring(Code.AlreadyExists))) !== undefined;
    }
    const group = await findGroup();
    const what = `group ${name} of topic ${topic}`;
    const outcome = isCreated ? `Created consumer ${what}` : `Consumer ${what} already exists`;
    context.say(`${outcome}. ${describeRetries(group)}`);
    const warn = (text: string | undefined) => text && context.say(`Warning: ${text}`);
    const kept = group.effectiveSettings ?? create(GroupSettingsSchema);
    warn(groupWarning(topic, name, { ...compared(settings), retryForMs }, compared(kept)));
    if (retentionMs !== undefined) {
      // A worker may be allowed to see only its group.
      const info = await getTopic(server, { topic }).catch(ignoring(Code.PermissionDenied));
      const age = info?.topic?.effectiveSettings?.retentionAge;
      if (info) warn(retentionWarning(topic, name, retentionMs, age ? durationMs(age) : 0));
    }
    const count = Math.max(1, group.partitions.length);
    if (count !== (topicSettings.partitions ?? count))
      warn(`the topic has ${plural(count, "partition")}, which this command does not change`);
    context.print(protoJson(GroupSchema, group));
  },
});

function readFlags(input: CommandInput) {
  const retryForMs = readRetryFor(input) ?? RETRY_FOR_MS;
  const retentionMs = input.read("retention", duration(TOPIC_DEFINITIONS.retentionAgeMs));
  const policy = input.read("after-dead-letter", POLICY);
  const [topicSettings, settings] = [TOPIC_SETTINGS.read(input), GROUP_SETTINGS.read(input)];
  // The server would refuse the group only after the topic has been created.
  const { partitions = 1 } = topicSettings;
  if ([settings.maxConcurrency, settings.maxRate].some((limit) => limit && limit < partitions)) {
    throw new UsageError(
      `--max-concurrency and --max-rate are divided among the partitions, so they must be at least ${partitions}`,
    );
  }
  settings.maxAttempts = attemptsToLast(retryForMs, QUEUE_RETRY_DELAY_MS);
  if (policy !== undefined) settings.continuePastAside = policy === "continue";
  if (retentionMs !== undefined) topicSettings.retentionAge = durationFromMs(retentionMs);
  if (retentionMs) settings.holdsRetention = true;
  return { retryForMs, retentionMs, settings, topicSettings };
}

function compared(settings: GroupSettings) {
  return {
    retryDelayMs: firstDelayMsOf(settings),
    attemptsMax: settings.maxAttempts ?? 0,
    continues: settings.continuePastAside,
    leaseMs: settings.lease && durationMs(settings.lease),
    decodeGraceMs: settings.decodeGrace && durationMs(settings.decodeGrace),
    holdsRetention: settings.holdsRetention,
    concurrencyMax: settings.maxConcurrency,
    rateMax: settings.maxRate,
    ratePeriodMs: settings.ratePeriod && durationMs(settings.ratePeriod),
    skipsTombstones: settings.skipTombstones,
  };
}

function ignoring(code: Code): (thrown: unknown) => undefined {
  return (thrown) => {
    if (failureOf(thrown).code !== code) throw thrown;
  };
}
