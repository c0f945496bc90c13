import { EXIT } from "../../../../src/base/command-errors.ts";
import { parseCommandLine } from "../../../../src/cli/command.ts";
import { allCommands } from "../../../../src/cli/command-table.ts";
import { CommandContext } from "../../../../src/cli/context.ts";
import { endingOf } from "../../../../src/cli/errors.ts";
import type { ActorContext } from "./actor-context.ts";
import { type Host, TIMEOUT_MS } from "./cluster.ts";

const COMMANDS = await allCommands();

export interface CommandResult {
  readonly exitCode: number;
  /** What `--output json` prints, line by line. */
  readonly rows: readonly Readonly<Record<string, string>>[];
  /** Standard error. */
  readonly messages: string;
}

interface CommandOptions {
  /** Default: the administrator's. */
  readonly token?: string;
  /** Called when the command connects to a server. */
  readonly onConnect?: () => void;
  /** Called with each text for standard error, while the command runs. */
  readonly onMessage?: (text: string) => void;
  /** Aborting it is Ctrl-C. */
  readonly interrupted?: AbortSignal;
}

/** Collects the output of a command, and connects it to the simulated network. */
class SimulatedContext extends CommandContext {
  readonly printed: Record<string, string>[] = [];
  messages = "";
  onMessage: CommandOptions["onMessage"];
  override readonly connect: CommandContext["connect"];

  constructor(host: Host, token: string, onConnect: () => void, interrupted: AbortSignal) {
    const env = { PROGLOG_SERVER: host.urls.join(","), PROGLOG_TOKEN: token };
    super(env, [-1, -1, -1], interrupted, {});
    this.connect = (options) => {
      onConnect();
      return host.commandConnection(options);
    };
  }

  override print(json: string): void {
    for (const line of json.split("\n")) if (line !== "") this.printed.push(JSON.parse(line));
  }

  override sayRaw(text: string): void {
    this.messages += text;
    this.onMessage?.(text);
  }
}

/** Runs `proglog WORDS...` on a simulated machine. */
export async function proglog(
  world: ActorContext,
  host: Host,
  words: readonly string[],
  {
    token = world.cluster.administratorToken,
    onConnect = () => {},
    onMessage,
    interrupted = new AbortController().signal,
  }: CommandOptions = {},
): Promise<CommandResult> {
  // The commands of `proglog archive` call no server.
  const timeout = words[0] === "archive" ? [] : [`--timeout=${TIMEOUT_MS}ms`];
  const request = parseCommandLine([...words, ...timeout], COMMANDS);
  const line = `proglog ${words.join(" ")}`;
  if (request.kind !== "run") throw new Error(`"${line}" runs no command`);
  const context = new SimulatedContext(host, token, onConnect, interrupted);
  context.isJson = words.includes("--output=json");
  context.onMessage = onMessage;
  world.trace(line);
  try {
    await request.command.run(request.input, context);
  } catch (thrown) {
    const { exitCode, lines } = endingOf(thrown, request.command.words);
    context.say(lines.join("\n"));
    context.exitCode = exitCode;
  }
  const { exitCode, printed: rows, messages } = context;
  const outcome = `${line}: exit code ${exitCode}, ${JSON.stringify(messages)}`;
  world.trace(`${outcome} ${JSON.stringify(rows)}`);
  if (exitCode === EXIT.bug) world.report(outcome);
  return { exitCode, rows, messages };
}

/** Runs `proglog restore`. If it refuses a name that several deleted topics have had, the newest one is selected. */
export async function restoreNewest(
  world: ActorContext,
  host: Host,
  words: readonly string[],
  options?: CommandOptions,
): Promise<CommandResult> {
  const result = await proglog(world, host, words, options);
  const [, id] = /deleted topics with this name.*\n +ID (\d+)/s.exec(result.messages) ?? [];
  if (id === undefined) return result;
  return await proglog(world, host, [...words, `--topic-id=${id}`], options);
}
