import { EXIT } from "../base/command-errors.ts";
import { STOP_SIGNALS } from "../platform/signals.ts";
import { exitProcess, QUOTAS } from "../platform/thread-pool.ts";
import { protectTlsClients } from "../platform/tls-clients.ts";
import {
  COMPLETE_WORD,
  type Command,
  type CommandInput,
  commandInput,
  parseCommandLine,
  type Request,
  wordsOf,
} from "./command.ts";
import { commandsFor } from "./command-table.ts";
import { versionCommand } from "./commands/version.ts";
import { CommandContext, type CommandObserver, type StandardStreams } from "./context.ts";
import { endingOf, portAdvice, withoutConnectionStrings } from "./errors.ts";
import { helpText } from "./help.ts";
import { followLauncher, followTest } from "./launched.ts";

/** Runs the command line. @returns the exit code. */
export async function main(
  args: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
  streams: StandardStreams = [0, 1, 2],
  observer: CommandObserver = {},
): Promise<number> {
  // This precedes the signal handlers, so that no command starts with an interruption that it has missed.
  const commands = await commandsFor(args);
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
    if (args[0] === COMPLETE_WORD) {
      const { complete } = await import("./commands/completion.ts");
      await complete(args.slice(1), commands, context);
    } else {
      const request = parseCommandLine(args, commands);
      if (request.kind === "run") input = request.input;
      await run(request, args, commands, context);
    }
    await context.stdout.flush();
    return context.exitCode;
  } catch (thrown) {
    observer.onError?.(thrown);
    // What was printed before the failure is valid. An error of this flush is less important.
    await context.stdout.flush().catch(() => {});
    const { exitCode, lines } = endingOf(thrown, wordsOf(args, commands), input);
    const told = context.isStderrTerminal ? [...lines, ...portAdvice(thrown)] : lines;
    if (told.length > 0) context.say(withoutConnectionStrings(told.join("\n"), args));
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
  commands: readonly Command[],
  context: CommandContext,
): Promise<void> {
  if (request.kind === "run") {
    context.isJson = request.input.value("output") === "json";
    await request.command.run(request.input, context);
  } else if (request.kind === "version") {
    await versionCommand.run(commandInput(new Map(), new Map()), context);
  } else if (args.length > 0) {
    context.stdout.appendText(helpText(request.words, commands));
  } else {
    // A command is missing, and help was not asked for: it goes to standard error.
    context.sayRaw(helpText(request.words, commands));
    context.exitCode = EXIT.usage;
  }
}
