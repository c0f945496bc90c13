/* What `doctor`, and the commands that change topics, say about the settings of `base/setting-risks.ts`. */
import { topicOfName } from "../../base/partitions.ts";
import { describeMissedDeadline } from "../../base/setting-risks.ts";
import type { Topic } from "../../gen/proglog/v1/topic_service_pb.ts";
import type { CommandInput } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { serverFlagsOf } from "../server-connection.ts";
import { type Flags, printCommand } from "../shell-command.ts";
import { type Diagnosis, warning } from "./diagnosis.ts";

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
 * Call it after tombstones were appended. Only an older topic, or one with `off`, keeps the history.
 * @param topic undefined if its settings could not be read
 */
export function warnIfHistoryStays(
  name: string,
  topic: Topic | undefined,
  input: CommandInput,
  context: CommandContext,
): void {
  const settings = topic?.effectiveSettings;
  if (settings?.eraseDeletedKeys !== false || settings.compaction) return;
  const command = printRemedy(input, "topic update", [name], { "erase-deleted-keys": "on" });
  const what = `a tombstone leaves the history in topic ${name}: the earlier records of a deleted key stay readable`;
  warnOf(
    [warning("history", what, `To erase those of all deleted keys, run: ${command}`)],
    context,
  );
}

/** The advice is `auto`, because `on` would also erase every other key that has a tombstone. */
export function keptHistoryRisk(name: string, input: CommandInput): Diagnosis {
  const command = printRemedy(input, "topic update", [name], { "erase-deleted-keys": "auto" });
  return warning(
    "history",
    `topic ${name} has erase-deleted-keys off, so the records of deleted keys stay readable`,
    `To erase them, delete the keys again after you run: ${command}`,
  );
}

export function warnOf(risks: readonly Diagnosis[], context: CommandContext): void {
  for (const { what, fix } of risks) context.say(`Warning: ${what}.\n${fix}`);
}
