import { apiHelp } from "../base/api-help.ts";
import { UsageError } from "../base/command-errors.ts";
import {
  type Command,
  type FlagSpec,
  GLOBAL_FLAGS,
  HELP_ALL,
  HELP_API,
  spellingsOf,
} from "./command.ts";
import { EXIT_MEANINGS } from "./errors.ts";

/* The pages of `proglog help`. */

/** Terminals are at least as wide. */
const WIDTH = 80;

/** A title longer than this has its text on lines of their own. */
const TITLE_WIDTH_MAX = 34;

/** Spaces between a title and its text. */
const GAP = 2;

const DOCUMENTATION = "Documentation: proglog-*-site.tar.gz of a release, or docs/ in the source";

const TITLE = "proglog: a durable, replicated commit log (server and command-line client)";

/** The first page shows how to use these commands. With the groups, it must fit 24 lines. */
const EVERYDAY = Object.entries({
  serve: "Run a server and its web console. Data is in ./data.",
  "produce TOPIC [FILE]": "Append each line of the input as a record.",
  "consume TOPIC": "Print the records of a topic.",
  "topic create NAME": "Create a topic.",
  "topic list": "List topics.",
  "queue create TOPIC GROUP": "Create a job queue.",
  "cluster status": "Show the status of the cluster and any problems.",
});

/** The first word of every command belongs to one group. */
const GROUPS = Object.entries({
  Records: ["produce", "consume", "latest", "delete-keys", "topic", "transaction"],
  "Consumers and jobs": ["group", "queue", "job", "schedule", "relay"],
  Servers: ["serve", "cluster", "config", "health", "top", "doctor", "bench"],
  "Backup and repair": ["backup", "restore", "archive", "log"],
  Security: ["token", "access", "whoami", "cert"],
  Other: ["proto", "version", "completion"],
});

const DETAILS = "For details on a command, run: proglog help COMMAND";

const API = `For curl, Connect, gRPC, the proto files and OpenAPI, run: proglog help ${HELP_API}`;

/** The first page, or help about all commands, the API, a noun's commands, or one command. */
export function helpText(words: readonly string[], commands: readonly Command[]): string {
  if (words.length === 0) return firstPage();
  if (words[0] === HELP_ALL) return allCommands(commands);
  if (words[0] === HELP_API) return helpPage([apiHelp("http://127.0.0.1:8400")]);
  const chosen = commands.filter((command) =>
    words.every((word, place) => command.words[place] === word),
  );
  const [first] = chosen;
  if (first === undefined) throw new UsageError(`Unknown command "${words.join(" ")}"`);
  if (chosen.length === 1 && words.length === first.words.length) return commandHelp(first);
  return nounHelp(words, chosen);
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
    flag.isRepeatable === true ? "Repeatable." : "",
    flag.fallback === undefined ? "" : `Default: ${flag.fallback}.`,
    flag.env === undefined ? "" : `Environment: ${flag.env}.`,
  ];
  return [flag.help, ...notes].filter((note) => note !== "").join(" ");
}

function commandHelp(command: Command): string {
  const { summary, details = [] } = command;
  const flags = [...command.flags, ...GLOBAL_FLAGS.slice(0, 1)];
  const aliased = (command.aliases ?? []).map((alias) => command.words.with(-1, alias));
  const usages = [command.words, ...aliased].map((words) => usageOf({ ...command, words }));
  return helpPage([
    `proglog ${command.words.join(" ")}: ${summary}`,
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
    ...details.map((paragraph) => wrap(paragraph).join("\n")),
  ]);
}

function firstPage(): string {
  return helpPage([
    TITLE,
    definitions("Everyday commands", EVERYDAY),
    definitions(
      "Commands by subject",
      GROUPS.map(([title, nouns]) => [title, nouns.join(", ")]),
    ),
    `For details, run: proglog help COMMAND, or for all commands: proglog help ${HELP_ALL}\n${API}`,
  ]);
}

function allCommands(commands: readonly Command[]): string {
  const commandsOf = (noun: string) => commands.filter(({ words }) => words[0] === noun);
  return helpPage([
    TITLE,
    ...GROUPS.map(([title, nouns]) => commandList(title, nouns.flatMap(commandsOf))),
    `${DETAILS}\n${API}`,
    definitions("Exit codes", EXIT_MEANINGS),
  ]);
}

function nounHelp([noun]: readonly string[], commands: readonly Command[]): string {
  const firsts = commands.slice(0, 2).flatMap((one) => Object.entries(one.examples).slice(0, 1));
  return helpPage([
    `proglog ${noun}`,
    examples(firsts),
    commandList("Commands", commands),
    DETAILS,
  ]);
}

function commandList(title: string, commands: readonly Command[]): string {
  return definitions(
    title,
    commands.map((one) => {
      const aliases = spellingsOf(one)
        .slice(1)
        .map((alias) => ` Alias: ${alias}.`);
      return [usageOf(one).replace(" [flags]", ""), one.summary + aliases.join("")];
    }),
  );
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
