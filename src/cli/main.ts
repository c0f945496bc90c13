import { exitProcess, QUOTAS } from "../platform/thread-pool.ts";
import { versionInfo } from "../server/version.ts";
import {
  type Command,
  commandInput,
  type FlagSpec,
  GLOBAL_FLAGS,
  OUTPUT_FLAG,
  parseCommandLine,
  spellingsOf,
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
import { QUEUE_COMMANDS } from "./commands/queue.ts";
import { QUEUE_PAUSE_COMMANDS } from "./commands/queue-pause.ts";
import { restoreCommand } from "./commands/restore.ts";
import { SCHEDULE_COMMANDS } from "./commands/schedule.ts";
import { configShowCommand, logLevelCommand, serveCommand } from "./commands/serve.ts";
import { topCommand } from "./commands/top.ts";
import { TOPIC_COMMANDS } from "./commands/topic.ts";
import { TRANSACTION_COMMANDS } from "./commands/transaction.ts";
import { CommandContext, type CommandObserver, type StandardStreams } from "./context.ts";
import { EXIT, EXIT_MEANINGS, endingOf, UsageError } from "./errors.ts";
import { followLauncher } from "./launched.ts";
import { columns } from "./results.ts";

/** Terminals are at least as wide. */
const WIDTH = 80;

/** A title longer than this has its text on lines of their own. */
const TITLE_WIDTH_MAX = 34;

/** Spaces between a title and its text. */
const GAP = 2;

const DOCUMENTATION = "Documentation: docs/README.md in the source repository";

const TITLE = "proglog: a durable, replicated commit log (server and command-line client)";
const EXAMPLES = Object.entries({
  "proglog serve": "Start a local server that stores its data in ./data.",
  "echo hello | proglog produce default": "Append a record to the topic named default.",
});

/** Help about everything, a noun's commands, or one command. */
export function helpText(words: readonly string[], commands: readonly Command[]): string {
  const chosen = commands.filter((command) =>
    words.every((word, place) => command.words[place] === word),
  );
  const [first] = chosen;
  if (first === undefined) throw new UsageError(`Unknown command "${words.join(" ")}"`);
  if (chosen.length === 1 && words.length === first.words.length) return commandHelp(first);
  return overview(words, chosen);
}

/** `proglog topic create NAME [flags]`. */
export function usageOf(command: Command): string {
  const values = command.arguments.map(({ name, isOptional, isRepeatable }) => {
    const shown = isRepeatable ? `${name}...` : name;
    return isOptional ? `[${shown}]` : shown;
  });
  return ["proglog", ...command.words, ...values, "[flags]"].join(" ");
}

/** `-o, --output table|json`. */
export function flagTitle(flag: FlagSpec): string {
  const value = flag.placeholder === undefined ? "" : ` ${flag.placeholder}`;
  return `${flag.short === undefined ? "" : `-${flag.short}, `}--${flag.name}${value}`;
}

/** The flag's help with what else the table knows of it. */
export function flagHelp(flag: FlagSpec): string {
  const notes = [
    ...(flag.aliases ?? []).map((alias) => `Alias: --${alias}.`),
    flag.isRepeatable === true ? "Repeatable." : "",
    flag.fallback === undefined ? "" : `Default: ${flag.fallback}.`,
    flag.env === undefined ? "" : `Environment: ${flag.env}.`,
  ];
  return [flag.help, ...notes].filter((note) => note !== "").join(" ");
}

function commandHelp(command: Command): string {
  const flags = [...command.flags, ...GLOBAL_FLAGS.slice(0, 1)];
  const aliased = (command.aliases ?? []).map((alias) => command.words.with(-1, alias));
  const usages = [command.words, ...aliased].map((words) => usageOf({ ...command, words }));
  return helpPage([
    `proglog ${command.words.join(" ")}: ${command.summary}`,
    examples(Object.entries(command.examples)),
    ["Usage:", ...usages].join("\n  "),
    definitions(
      "Arguments",
      command.arguments.map(({ name, help }) => [name, help]),
    ),
    definitions(
      "Flags",
      flags.map((flag) => [flagTitle(flag), flagHelp(flag)]),
    ),
    ...(command.details ?? []).map((paragraph) => wrap(paragraph).join("\n")),
  ]);
}

function overview([noun]: readonly string[], commands: readonly Command[]): string {
  const firsts = commands.slice(0, 2).flatMap((one) => Object.entries(one.examples).slice(0, 1));
  return helpPage([
    noun === undefined ? TITLE : `proglog ${noun}`,
    examples(noun === undefined ? EXAMPLES : firsts),
    definitions(
      "Commands",
      commands.map((one) => {
        const aliases = spellingsOf(one)
          .slice(1)
          .map((alias) => ` Alias: ${alias}.`);
        return [usageOf(one).replace(" [flags]", ""), one.summary + aliases.join("")];
      }),
    ),
    "For details on a command, run: proglog help COMMAND",
    noun === undefined ? definitions("Exit codes", EXIT_MEANINGS) : "",
  ]);
}

/** Sections that are empty are left out. */
function helpPage(sections: readonly string[]): string {
  return `${[...sections, DOCUMENTATION].filter((section) => section !== "").join("\n\n")}\n`;
}

function examples(lines: readonly (readonly [string, string])[]): string {
  const indent = " ".repeat(6);
  const shown = lines.flatMap(([line, says]) => [
    `  ${line}`,
    ...wrap(says, WIDTH - indent.length).map((part) => indent + part),
  ]);
  return ["Examples:", ...shown].join("\n");
}

/** Titles with their explanations beside them, wrapped. */
function definitions(title: string, rows: readonly (readonly [string | number, string])[]): string {
  const titles = rows.map(([name]) => `  ${name}`);
  const fitting = titles.map(({ length }) => length).filter((size) => size <= TITLE_WIDTH_MAX);
  const indent = Math.max(...fitting, 0) + GAP;
  const lines = rows.flatMap(([, text], at) => {
    const name = titles[at] ?? "";
    const [first = "", ...others] = wrap(text, WIDTH - indent);
    const isLong = name.length > TITLE_WIDTH_MAX;
    const begin = isLong ? [name, " ".repeat(indent) + first] : [name.padEnd(indent) + first];
    return [...begin, ...others.map((line) => " ".repeat(indent) + line)];
  });
  return rows.length === 0 ? "" : [`${title}:`, ...lines].join("\n");
}

/** Breaks a text at its spaces. A word longer than `width` stands alone. */
function wrap(text: string, width = WIDTH): string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && line.length + 1 + word.length > width) {
      lines.push(line);
      line = "";
    }
    line += line === "" ? word : ` ${word}`;
  }
  return [...lines, line];
}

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
  ...QUEUE_PAUSE_COMMANDS,
  ...SCHEDULE_COMMANDS,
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
  process.on("SIGINT", onSignal);
  process.on("SIGTERM", onSignal);
  try {
    await run(args, context);
    await context.stdout.flush();
    return context.exitCode;
  } catch (thrown) {
    observer.onError?.(thrown);
    // What was printed before the failure is valid. An error of this flush is less important.
    await context.stdout.flush().catch(() => {});
    const { exitCode, lines } = endingOf(thrown, wordsOf(args, COMMANDS));
    if (lines.length > 0) context.say(lines.join("\n"));
    return exitCode;
  } finally {
    process.off("SIGINT", onSignal);
    process.off("SIGTERM", onSignal);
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

async function run(args: readonly string[], context: CommandContext): Promise<void> {
  if (args[0] === COMPLETE_WORD) return await complete(args.slice(1), COMMANDS, context);
  const request = parseCommandLine(args, COMMANDS);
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
