/**
 * The whole command line at once, for tests and generators. The program imports `run.ts` instead, which loads from
 * `command-table.ts` only the commands that it needs. A test checks that both have the same commands.
 */
import type { Command } from "./command.ts";
import { ACCESS_COMMANDS } from "./commands/access.ts";
import { archiveVerifyCommand } from "./commands/archive-verify.ts";
import { backupCommand } from "./commands/backup.ts";
import { benchCommand } from "./commands/bench.ts";
import { certCommand } from "./commands/cert.ts";
import { CLUSTER_COMMANDS, healthCommand } from "./commands/cluster.ts";
import { completionCommand } from "./commands/completion.ts";
import { consumeCommand, latestCommand } from "./commands/consume.ts";
import { doctorCommand } from "./commands/doctor.ts";
import { GROUP_COMMANDS } from "./commands/group.ts";
import { JOB_COMMANDS } from "./commands/job.ts";
import { logImportCommand } from "./commands/log-import.ts";
import { logInspectCommand } from "./commands/log-inspect.ts";
import { logRepairCommand, logVerifyCommand } from "./commands/log-verify.ts";
import { produceCommand } from "./commands/produce.ts";
import { protoCommand } from "./commands/proto.ts";
import { QUEUE_COMMANDS } from "./commands/queue.ts";
import { relayCommand } from "./commands/relay.ts";
import { restoreCommand } from "./commands/restore.ts";
import { SCHEDULE_COMMANDS } from "./commands/schedule.ts";
import { configShowCommand, logLevelCommand, serveCommand } from "./commands/serve.ts";
import { topCommand } from "./commands/top.ts";
import { TOPIC_COMMANDS } from "./commands/topic.ts";
import { TRANSACTION_COMMANDS } from "./commands/transaction.ts";
import { versionCommand } from "./commands/version.ts";

export { main } from "./run.ts";

export const COMMANDS: readonly Command[] = [
  serveCommand,
  produceCommand,
  consumeCommand,
  latestCommand,
  ...TOPIC_COMMANDS,
  ...GROUP_COMMANDS,
  ...QUEUE_COMMANDS,
  ...JOB_COMMANDS,
  ...SCHEDULE_COMMANDS,
  relayCommand,
  ...TRANSACTION_COMMANDS,
  backupCommand,
  restoreCommand,
  archiveVerifyCommand,
  ...ACCESS_COMMANDS,
  healthCommand,
  topCommand,
  ...CLUSTER_COMMANDS,
  certCommand,
  logInspectCommand,
  logVerifyCommand,
  logRepairCommand,
  logImportCommand,
  doctorCommand,
  benchCommand,
  configShowCommand,
  logLevelCommand,
  protoCommand,
  versionCommand,
  completionCommand,
];
