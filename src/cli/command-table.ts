/** Loads commands on demand. All of them together import most of the server, which takes longer than a typical command. */
import { COMPLETE_WORD, type Command, HELP_ALL, parseCommandLine } from "./command.ts";

type Entry = readonly [firstWords: readonly string[], load: () => Promise<readonly Command[]>];

/** In the order of the help. */
const TABLE: readonly Entry[] = [
  [["serve"], () => import("./commands/serve.ts").then((m) => [m.serveCommand])],
  [["produce"], () => import("./commands/produce.ts").then((m) => [m.produceCommand])],
  [
    ["consume", "latest"],
    () => import("./commands/consume.ts").then((m) => [m.consumeCommand, m.latestCommand]),
  ],
  [["delete-keys"], () => import("./commands/delete-keys.ts").then((m) => [m.deleteKeysCommand])],
  [["topic"], () => import("./commands/topic.ts").then((m) => m.TOPIC_COMMANDS)],
  [["group"], () => import("./commands/group.ts").then((m) => m.GROUP_COMMANDS)],
  [["queue"], () => import("./commands/queue.ts").then((m) => m.QUEUE_COMMANDS)],
  [["job"], () => import("./commands/job.ts").then((m) => m.JOB_COMMANDS)],
  [["schedule"], () => import("./commands/schedule.ts").then((m) => m.SCHEDULE_COMMANDS)],
  [["relay"], () => import("./commands/relay.ts").then((m) => [m.relayCommand])],
  [["transaction"], () => import("./commands/transaction.ts").then((m) => m.TRANSACTION_COMMANDS)],
  [["backup"], () => import("./commands/backup.ts").then((m) => [m.backupCommand])],
  [["restore"], () => import("./commands/restore.ts").then((m) => [m.restoreCommand])],
  [["archive"], () => import("./commands/archive-verify.ts").then((m) => [m.archiveVerifyCommand])],
  [
    ["token", "access", "whoami"],
    () => import("./commands/access.ts").then((m) => m.ACCESS_COMMANDS),
  ],
  [["health"], () => import("./commands/cluster.ts").then((m) => [m.healthCommand])],
  [["top"], () => import("./commands/top.ts").then((m) => [m.topCommand])],
  [["cluster"], () => import("./commands/cluster.ts").then((m) => m.CLUSTER_COMMANDS)],
  [["cert"], () => import("./commands/cert.ts").then((m) => [m.certCommand])],
  [["log"], () => import("./commands/log-inspect.ts").then((m) => [m.logInspectCommand])],
  [
    ["log"],
    () => import("./commands/log-verify.ts").then((m) => [m.logVerifyCommand, m.logRepairCommand]),
  ],
  [["log"], () => import("./commands/log-import.ts").then((m) => [m.logImportCommand])],
  [["doctor"], () => import("./commands/doctor.ts").then((m) => [m.doctorCommand])],
  [["bench"], () => import("./commands/bench.ts").then((m) => [m.benchCommand])],
  [
    ["config"],
    () => import("./commands/serve.ts").then((m) => [m.configShowCommand, m.logLevelCommand]),
  ],
  [["proto"], () => import("./commands/proto.ts").then((m) => [m.protoCommand])],
  [["version"], () => import("./commands/version.ts").then((m) => [m.versionCommand])],
  [["completion"], () => import("./commands/completion.ts").then((m) => [m.completionCommand])],
];

export function allCommands(): Promise<readonly Command[]> {
  return load(TABLE);
}

/** Returns the commands that share the line's first word, or all commands if the answer may mention others. */
export async function commandsFor(args: readonly string[]): Promise<readonly Command[]> {
  if (args[0] === COMPLETE_WORD) return await allCommands();
  const word = args.find((arg) => TABLE.some(([firstWords]) => firstWords.includes(arg))) ?? "";
  const commands = await load(TABLE.filter(([firstWords]) => firstWords.includes(word)));
  return areEnough(commands, args) ? commands : await allCommands();
}

function areEnough(commands: readonly Command[], args: readonly string[]): boolean {
  try {
    const request = parseCommandLine(args, commands);
    return request.kind !== "help" || request.words[0] !== HELP_ALL;
  } catch {
    // The line may be valid for another command, and the message for a wrong line suggests other commands.
    return false;
  }
}

async function load(entries: readonly Entry[]): Promise<readonly Command[]> {
  const commands: Command[] = [];
  for (const [, loadEntry] of entries) commands.push(...(await loadEntry()));
  return commands;
}
