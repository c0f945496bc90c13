/* What `doctor`, and the commands that change topics, say about the settings of `base/setting-risks.ts`. */
import { topicOfName } from "../../base/partitions.ts";
import { describeMissedDeadline, HISTORY_LOSSES } from "../../base/setting-risks.ts";
import type { GetTopicResponse, Topic } from "../../gen/proglog/v1/topic_service_pb.ts";
import type { CommandInput } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { serverFlagsOf } from "../server-connection.ts";
import { type Flags, printCommand } from "../shell-command.ts";
import { type Diagnosis, warning } from "./diagnosis.ts";
import { recordCountOf, statusesOf } from "./partition-reports.ts";

/** Each command ends its line, and calls the servers that `input` names, so that it can be pasted. */
function printRemedy(input: CommandInput, command: string, args: string[], flags: Flags): string {
  return printCommand(command, args, { ...flags, ...serverFlagsOf(input) });
}

export function compactionRisks(topic: Topic, input: CommandInput): Diagnosis[] {
  const what = describeMissedDeadline(topic);
  if (what === undefined) return [];
  const name = topicOfName(topic.name);
  const command = printRemedy(input, "topic update", [name], { "conflict-window-records": 1 });
  return [
    warning(
      "compaction",
      `topic ${name} ${what}`,
      `Only conditional appends by key need those records. If you do not use such appends, run: ${command}`,
    ),
  ];
}

/**
 * What an update that has turned on compaction or erasure does to the records of the topic.
 * @param before the topic before the update; undefined if it could not be read, in which case both may have been off
 */
export function historyRisks(
  before: GetTopicResponse | undefined,
  after: Topic,
  paths: readonly string[],
  input: CommandInput,
): Diagnosis[] {
  const isUniform = before?.partitions.every(({ settingsDiffer }) => !settingsDiffer);
  const was = isUniform ? before?.topic?.effectiveSettings : undefined;
  const { compaction, eraseDeletedKeys } = after.effectiveSettings ?? {};
  const isEmpty = before && statusesOf(before)?.every((one) => recordCountOf(one) === 0n);
  const name = topicOfName(after.name);
  const risks: Diagnosis[] = [];
  const warn = (setting: keyof typeof HISTORY_LOSSES, advice: string) => {
    const undo = printRemedy(input, "topic update", [name], { [setting]: "off" });
    const fix = `${advice}To keep the records that have not been removed yet, run: ${undo}`;
    risks.push(warning("history", `in topic ${name}, ${HISTORY_LOSSES[setting]}`, fix));
  };
  if (paths.includes("compaction") && compaction && !was?.compaction && !isEmpty)
    warn("compaction", "To remove only the records of deleted keys, use --erase-deleted-keys. ");
  if (paths.includes("erase_deleted_keys") && eraseDeletedKeys && !was?.eraseDeletedKeys)
    warn("erase-deleted-keys", "");
  return risks;
}

/**
 * Call it after tombstones were appended.
 * @param topic undefined if its settings could not be read
 */
export function warnIfHistoryStays(
  name: string,
  topic: Topic | undefined,
  input: CommandInput,
  context: CommandContext,
): void {
  const settings = topic?.effectiveSettings;
  if (settings?.compaction || settings?.eraseDeletedKeys) return;
  const stays = "the earlier records of a deleted key stay readable";
  if (settings === undefined) {
    context.say(
      `Cannot check the settings of topic ${name}: without erase-deleted-keys or compaction, ${stays}`,
    );
    return;
  }
  const first = settings.eraseDeletedKeys === undefined ? "upgrade the cluster, and then " : "";
  const command = printRemedy(input, "topic update", [name], { "erase-deleted-keys": "on" });
  const what = `a tombstone leaves the history in topic ${name}: ${stays}`;
  warnOf(
    [warning("history", what, `To erase them, and no others, ${first}run: ${command}`)],
    context,
  );
}

export function warnOf(risks: readonly Diagnosis[], context: CommandContext): void {
  for (const { what, fix } of risks) context.say(`Warning: ${what}.\n${fix}`);
}
