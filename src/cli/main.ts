import { STOP_SIGNALS } from "../platform/signals.ts";
import { exitProcess, QUOTAS } from "../platform/thread-pool.ts";
import { protectTlsClients } from "../platform/tls-clients.ts";
import { versionInfo } from "../server/version.ts";
import {
  type Command,
  type CommandInput,
  commandInput,
  OUTPUT_FLAG,
  parseCommandLine,
  type Request,
  wordsOf,
} from "./command.ts";
import { ACCESS_COMMANDS } from "./commands/access.ts";
import { archiveVerifyCommand } from "./commands/archive-verify.ts";
import { backupCommand } from "./commands/backup.ts";
import { benchCommand } from "./commands/bench.ts";
import { certCommand } from "./commands/cert.ts";
import { CLUSTER_COMMANDS, healthCommand } from "./commands/cluster.ts";
import { COMPLETE_WORD, complete, completionCommand } from "./commands/completion.ts";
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
import { CommandContext, type CommandObserver, type StandardStreams } from "./context.ts";
import { EXIT, endingOf, withoutConnectionStrings } from "./errors.ts";
import { helpText } from "./help.ts";
import { followLauncher, followTest } from "./launched.ts";
import { columns } from "./results.ts";

/** Also what `--version` does. */
const versionCommand: Command = {
  words: ["version"],
  summary: "Print version information.",
  examples: {
    "proglog version": "Print the version, revision and runtime. Include them in bug reports.",
    "proglog version -o json": "Print the same information as JSON.",
  },
  arguments: [],
  flags: [OUTPUT_FLAG],
  async run(_input, context) {
    const info = versionInfo();
    const rows = [
      ["proglog", info.version],
      ["revision", info.revision],
      ["runtime", info.runtime],
      ["on-disk format", info.formatVersion],
      ["platform", info.platform],
    ];
    context.print(JSON.stringify(info), columns(rows));
  },
};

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

/** Runs the command line. @returns the exit code. */
export async function main(
  args: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
  streams: StandardStreams = [0, 1, 2],
  observer: CommandObserver = {},
): Promise<number> {
  const duplicateSignalMs = followLauncher();
  followTest();
  const interrupt = new AbortController();
  const context = new CommandContext(env, streams, interrupt.signal, observer);
  let interruptTimeMs = 0;
  // The first signal asks the command to finish; the second ends the process.
  const onSignal = (signal: NodeJS.Signals) => {
    if (interrupt.signal.aborted) {
      if (performance.now() - interruptTimeMs < duplicateSignalMs) return;
      exitAfterSecondSignal(context);
      return;
    }
    interruptTimeMs = performance.now();
    interrupt.abort(new Error("Interrupted", { cause: signal }));
  };
  for (const signal of STOP_SIGNALS) process.on(signal, onSignal);
  protectTlsClients();
  let input: CommandInput | undefined;
  try {
    if (args[0] === COMPLETE_WORD) await complete(args.slice(1), COMMANDS, context);
    else {
      const request = parseCommandLine(args, COMMANDS);
      if (request.kind === "run") input = request.input;
      await run(request, args, context);
    }
    await context.stdout.flush();
    return context.exitCode;
  } catch (thrown) {
    observer.onError?.(thrown);
    // What was printed before the failure is valid. An error of this flush is less important.
    await context.stdout.flush().catch(() => {});
    const { exitCode, lines } = endingOf(thrown, wordsOf(args, COMMANDS), input);
    if (lines.length > 0) context.say(withoutConnectionStrings(lines.join("\n"), args));
    return exitCode;
  } finally {
    for (const signal of STOP_SIGNALS) process.off(signal, onSignal);
  }
}

/** The message waits for a server's log, and is left out if that is blocked for this long. */
const LOG_WAIT_MS = 500;

function exitAfterSecondSignal(context: CommandContext): void {
  const exit = () => exitProcess(EXIT.interrupted);
  setTimeout(exit, LOG_WAIT_MS);
  const message = "Interrupted again: exiting immediately, without waiting for work in progress";
  void QUOTAS.log.run("", async () => context.say(message)).then(exit);
}

async function run(
  request: Request,
  args: readonly string[],
  context: CommandContext,
): Promise<void> {
  if (request.kind === "run") {
    context.isJson = request.input.value("output") === "json";
    await request.command.run(request.input, context);
  } else if (request.kind === "version") {
    await versionCommand.run(commandInput(new Map(), new Map()), context);
  } else if (args.length > 0) {
    context.stdout.appendText(helpText(request.words, COMMANDS));
  } else {
    // A command is missing, and help was not asked for: it goes to standard error.
    context.sayRaw(helpText(request.words, COMMANDS));
    context.exitCode = EXIT.usage;
  }
}
