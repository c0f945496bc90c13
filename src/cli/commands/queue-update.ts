import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import { choice, duration } from "../../base/setting-types.ts";
import { AFTER_DEAD_LETTER } from "../../client-core/queue-settings.ts";
import { TopicSettingsSchema } from "../../gen/proglog/v1/topic_service_pb.ts";
import { type Command, flag, OUTPUT_FLAG, resetFlag, withFlags, YES_FLAG } from "../command.ts";
import { confirmRemoval } from "../removals.ts";
import { RETRY_FOR_FLAG } from "../retries.ts";
import { serverCommand } from "../server-connection.ts";
import { CHANGEABLE_FLAGS, UPDATE_CONFIRMATION, updateGroup } from "./group.ts";
import { QUEUE_ARGUMENTS } from "./queue-arguments.ts";

const POLICY = choice(...AFTER_DEAD_LETTER);
const POLICY_SETTING = "continue-past-dead-letters";

export const QUEUE_UPDATE: Command = serverCommand({
  words: ["queue", "update"],
  summary: "Change the settings of a queue while it runs.",
  examples: {
    "proglog queue update orders mailer --retry-for 3d": "Retry a failed job for three days.",
    "proglog queue update orders mailer --after-dead-letter continue":
      "Let the keys of dead letters continue, including those that are blocked now.",
  },
  arguments: QUEUE_ARGUMENTS,
  flags: [
    flag(
      "--after-dead-letter continue|block",
      "Whether the later jobs of a dead letter's key run, or wait until it is retried or canceled.",
      { type: POLICY },
    ),
    RETRY_FOR_FLAG,
    flag(
      "--retention DURATION",
      "Remove finished jobs that are older than this, as with `queue create`. It applies to the whole topic, and waits only for the consumer groups that hold retention. 0 keeps all jobs.",
    ),
    ...CHANGEABLE_FLAGS.filter(({ name }) => name !== POLICY_SETTING),
    resetFlag("Restore a setting to its default.", CHANGEABLE_FLAGS),
    YES_FLAG,
    OUTPUT_FLAG,
  ],
  details: [UPDATE_CONFIRMATION],
  async call(server, input, context) {
    const policy = input.read("after-dead-letter", POLICY);
    const retentionMs = input.read("retention", duration(TOPIC_SETTINGS.retentionAgeMs));
    const settings: Record<string, string> = {};
    if (policy !== undefined) settings[POLICY_SETTING] = policy === "continue" ? "on" : "off";
    if (retentionMs && !input.has("holds-retention")) settings["holds-retention"] = "on";
    const topic = input.argument("TOPIC");
    const request =
      retentionMs === undefined
        ? undefined
        : {
            topic,
            settings: create(TopicSettingsSchema, { retentionAge: durationFromMs(retentionMs) }),
            updateMask: { paths: ["retention_age"] },
          };
    if (request !== undefined && !input.has("yes")) await confirmRemoval(server, request, context);
    // The group changes first, so that a shorter retention cannot remove its unfinished jobs.
    await updateGroup(server, withFlags(input, settings), context, (name) =>
      name === POLICY_SETTING ? "after-dead-letter" : name,
    );
    if (request === undefined) return;
    await server.topics.updateTopic(request);
    context.say(`Updated the retention of topic ${topic}`);
  },
});
