/** The command-line reference: an index, and a page for each family of commands. A shared flag is described once. */
import type { ArgumentSpec, Command, FlagSpec } from "../../src/cli/command.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { SETTING_FLAGS } from "../../src/cli/commands/serve.ts";
import { EXIT_MEANINGS } from "../../src/cli/errors.ts";
import { flagHelp, flagTitle, usageOf } from "../../src/cli/help.ts";
import { SERVER_FLAGS } from "../../src/cli/server-connection.ts";
import { anchorOf, code, lines, page, table, targetOf } from "./markdown.ts";
import { mostFrequent } from "./repetitions.ts";

const COMMANDS = await allCommands();

const INDEX_PAGE = "docs/reference/cli.md";

interface Family {
  readonly path: string;
  readonly title: string;
  readonly commands: readonly Command[];
}

const FAMILIES = [
  family("records", "Record commands", ["produce", "consume", "latest", "delete-keys"]),
  family("topics", "Topic and transaction commands", ["topic", "transaction"]),
  family("groups", "Consumer group commands", ["group"]),
  family("queues", "Queue and job commands", ["queue", "job", "schedule", "relay"]),
  family("servers", "Server and cluster commands", ["serve", "config", "cluster"]),
  family("backup", "Backup and repair commands", ["backup", "restore", "archive", "log"]),
  family("security", "Security commands", ["token", "access", "whoami", "cert"]),
  family("tools", "Diagnostic and other commands", [
    "health",
    "top",
    "doctor",
    "bench",
    "proto",
    "version",
    "completion",
  ]),
];

/** The flags that the settings page describes. `--config` is not a setting. */
const SETTINGS = SETTING_FLAGS.filter(({ name }) => name !== "config");

/** The usual form of each of these flags. A flag with the same name but another description is not common. */
const COMMON_FLAGS = ["output", "partition", "yes"].flatMap((name) => {
  const uses = COMMANDS.flatMap(({ flags }) => flags.filter((flag) => flag.name === name));
  return mostFrequent(uses, flagHelp).slice(0, 1);
});

/** A command repeats the flags of another one unless they share this many, which makes a link worth following. */
const LINKED_FLAGS_MIN = { samePage: 4, otherPage: 10 };

/** An argument that this many commands of a page have is described at its top. */
const SHARED_ARGUMENT_USES_MIN = 4;

function family(name: string, title: string, nouns: readonly string[]): Family {
  const commands = nouns.flatMap((noun) => COMMANDS.filter(({ words }) => words[0] === noun));
  return { path: `docs/reference/cli/${name}.md`, title, commands };
}

/** The pages by their paths. */
export function cliPages(): Record<string, string> {
  return Object.fromEntries([
    [INDEX_PAGE, indexPage()],
    ...FAMILIES.map((one) => [one.path, familyPage(one)]),
  ]);
}

function indexPage(): string {
  const rows = [...Map.groupBy(COMMANDS, familyOf)]
    .toSorted(([a], [b]) => FAMILIES.indexOf(a) - FAMILIES.indexOf(b))
    .map(([{ title, path }, commands]) => [
      `[${title}](${targetOf(INDEX_PAGE, path)})`,
      commands.map((command) => linkTo(command, INDEX_PAGE, command.words.join(" "))).join(", "),
    ]);
  return page("Command-line reference", [
    lines(
      "The same information is available from `proglog help all`, `proglog help COMMAND` and `proglog COMMAND --help`. Flags can",
      "appear anywhere on the command line. Commands write data to standard output and all other messages to standard error.",
    ),
    table(["Page", "Commands"], rows),
    "## Connection flags",
    "Every command accepts these flags unless its section says otherwise. A flag takes precedence over its environment variable.",
    definitions([], SERVER_FLAGS),
    "## Common flags",
    "These flags have the same meaning in every command that lists them as common.",
    definitions([], COMMON_FLAGS),
    "## Exit codes",
    table(
      ["Code", "Meaning"],
      EXIT_MEANINGS.map(([exitCode, meaning]) => [String(exitCode), meaning]),
    ),
  ]);
}

function familyPage({ title, commands }: Family): string {
  const byName = Map.groupBy(
    commands.flatMap((command) => command.arguments),
    ({ name }) => name,
  );
  const shared = [...byName.values()]
    .map((uses) => mostFrequent(uses, ({ help }) => help))
    .filter((uses) => uses.length >= SHARED_ARGUMENT_USES_MIN);
  const rule =
    "Unless a section says otherwise, these commands accept the [connection flags](../cli.md#connection-flags)";
  return page(title, [
    shared.length === 0 ? `${rule}.` : `${rule}, and their arguments have these meanings:`,
    definitions(
      shared.flatMap((uses) => uses.slice(0, 1)),
      [],
    ),
    ...commands.flatMap((command) => commandSection(command, shared.flat())),
  ]);
}

function commandSection(command: Command, sharedArguments: readonly ArgumentSpec[]): string[] {
  const { words, aliases = [] } = command;
  const places = Map.groupBy(ownFlags(command), (flag) => describedAt(flag, command));
  const references = [...places].flatMap(([place, flags]) =>
    place === undefined ? [] : `${place}: ${namesOf(flags)}.`,
  );
  return [
    `## ${nameOf(words)}`,
    command.summary,
    command.arguments.length === 0 ? "" : `Usage: ${code(usageOf(command))}`,
    ...aliases.map((alias) => `Alias: ${code(nameOf(words.with(-1, alias)))}`),
    examplesOf(command),
    definitions(
      command.arguments.filter((argument) => !sharedArguments.includes(argument)),
      places.get(undefined) ?? [],
    ),
    ...references,
    words.at(-1) === "update"
      ? "The defaults of settings do not apply here: a flag that you omit changes nothing."
      : "",
    SETTINGS.every((flag) => command.flags.includes(flag))
      ? "Every [server setting](../settings.md) has a flag too."
      : "",
    connectionNote(command),
    ...(command.details ?? []),
  ];
}

/** Omits the examples that only demonstrate a common flag. */
function examplesOf({ examples }: Command): string {
  const shown = Object.entries(examples).filter(([line, caption]) => {
    const plain = line.replace(caption.includes("JSON") ? / -o json$/ : / --yes$/, "");
    return plain === line || !(plain in examples);
  });
  return lines(
    "```sh",
    shown.map(([line, caption]) => `# ${caption}\n${line}`).join("\n\n"),
    "```",
  );
}

function ownFlags({ flags }: Command): FlagSpec[] {
  // Compare by identity: a command's own flag can share its name with a setting, as `restore --access` does.
  return flags.filter((flag) => !SERVER_FLAGS.includes(flag) && !SETTINGS.includes(flag));
}

/** A link to the description of a flag, or undefined if the command's own section has to describe it. */
function describedAt(flag: FlagSpec, command: Command): string | undefined {
  if (COMMON_FLAGS.some((common) => describes(common, flag, command)))
    return "[Common flags](../cli.md#common-flags)";
  const home = familyOf(command);
  const has = (other: Command, wanted: FlagSpec) =>
    other.flags.some((one) => describes(one, wanted, command));
  const isRelated = (other: Command) =>
    ownFlags(command).filter((own) => has(other, own)).length >=
    LINKED_FLAGS_MIN[familyOf(other) === home ? "samePage" : "otherPage"];
  const first = COMMANDS.slice(0, COMMANDS.indexOf(command)).find(
    (other) => has(other, flag) && isRelated(other),
  );
  return first === undefined ? undefined : `As for ${linkTo(first, home.path)}`;
}

/** True if the description of `model` also applies to a flag of `command`. Defaults do not apply to an update. */
function describes(model: FlagSpec, flag: FlagSpec, command: Command): boolean {
  const textOf = (one: FlagSpec) =>
    flagHelp(command.words.at(-1) === "update" ? { ...one, fallback: "" } : one);
  return flagTitle(model) === flagTitle(flag) && textOf(model) === textOf(flag);
}

function connectionNote({ flags }: Command): string {
  const missing = SERVER_FLAGS.filter((flag) => !flags.includes(flag));
  const link = "[connection flags](../cli.md#connection-flags)";
  if (missing.length === 0) return "";
  if (missing.length === SERVER_FLAGS.length) return `This command accepts no ${link}.`;
  return `This command accepts the ${link}, except ${namesOf(missing)}.`;
}

/** A single argument or flag gets a line instead of a table. */
function definitions(values: readonly ArgumentSpec[], flags: readonly FlagSpec[]): string {
  const rows = [
    ...values.map(({ name, help }) => [code(name), help]),
    ...flags.map((flag) => [code(flagTitle(flag)), flagHelp(flag)]),
  ];
  return rows.length === 1 ? rows.flat().join(": ") : table(["Parameter", "Description"], rows);
}

function familyOf(command: Command): Family {
  const found = FAMILIES.find(({ commands }) => commands.includes(command));
  if (found === undefined)
    throw new Error(`Add "${command.words[0]}" to a family in scripts/docs/cli.ts`);
  return found;
}

function linkTo(command: Command, from: string, text = nameOf(command.words)): string {
  return `[${code(text)}](${targetOf(from, familyOf(command).path)}#${anchorOf(nameOf(command.words))})`;
}

function nameOf(words: readonly string[]): string {
  return ["proglog", ...words].join(" ");
}

function namesOf(flags: readonly FlagSpec[]): string {
  return flags.map((flag) => code(`--${flag.name}`)).join(", ");
}
