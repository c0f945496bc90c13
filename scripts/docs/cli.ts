import type { Command, FlagSpec } from "../../src/cli/command.ts";
import { SETTING_FLAGS } from "../../src/cli/commands/serve.ts";
import { EXIT_MEANINGS } from "../../src/cli/errors.ts";
import { flagHelp, flagTitle, usageOf } from "../../src/cli/help.ts";
import { COMMANDS } from "../../src/cli/main.ts";
import { SERVER_FLAGS } from "../../src/cli/server-connection.ts";
import { code, lines, linkTo, page, table } from "./markdown.ts";

const CONNECTION_FLAGS = "Connection flags";

/** The flags that the settings page describes. `--config` is not a setting. */
const SETTINGS = SETTING_FLAGS.filter(({ name }) => name !== "config");

export function cliPage(): string {
  return page("Command-line reference", [
    lines(
      "The same information is available from `proglog help all`, `proglog help COMMAND` and `proglog COMMAND --help`. Flags can",
      "appear anywhere on the command line. Commands write data to standard output and all other messages to standard error.",
    ),
    table(
      ["Command", "Description"],
      COMMANDS.map((command) => [linkTo(nameOf(command.words)), command.summary]),
    ),
    `## ${CONNECTION_FLAGS}`,
    "Commands that connect to a server share these flags. A flag takes precedence over its environment variable.",
    flagTable(SERVER_FLAGS),
    "## Exit codes",
    table(
      ["Code", "Meaning"],
      EXIT_MEANINGS.map(([exitCode, meaning]) => [String(exitCode), meaning]),
    ),
    ...COMMANDS.flatMap(commandSection),
  ]);
}

function nameOf(words: readonly string[]): string {
  return ["proglog", ...words].join(" ");
}

function commandSection(command: Command): string[] {
  const { words, aliases = [], flags } = command;
  const examples = Object.entries(command.examples).map(([line, says]) => `# ${says}\n${line}`);
  const otherNames = aliases.map((alias) => code(nameOf(words.with(-1, alias))));
  // Compare by identity: a command's own flag can share its name with a setting, as `restore --access` does.
  const own = flags.filter((flag) => !SERVER_FLAGS.includes(flag) && !SETTINGS.includes(flag));
  return [
    `## ${nameOf(words)}`,
    command.summary,
    `Usage: ${code(usageOf(command))}`,
    aliases.length === 0
      ? ""
      : `${aliases.length > 1 ? "Aliases" : "Alias"}: ${otherNames.join(", ")}`,
    lines("```sh", examples.join("\n\n"), "```"),
    table(
      ["Argument", "Description"],
      command.arguments.map(({ name, help }) => [code(name), help]),
    ),
    flagTable(own),
    sharedFlags(command, SERVER_FLAGS, `the ${linkTo(CONNECTION_FLAGS, "connection flags")}`),
    sharedFlags(command, SETTINGS, "a flag for every [server setting](settings.md)"),
    ...(command.details ?? []),
  ];
}

function flagTable(flags: readonly FlagSpec[]): string {
  return table(
    ["Flag", "Description"],
    flags.map((flag) => [code(flagTitle(flag)), flagHelp(flag)]),
  );
}

/** Refers to a set of flags that is described elsewhere. Empty if the command has none of them. */
function sharedFlags(command: Command, shared: readonly FlagSpec[], reference: string): string {
  const missing = shared.filter((flag) => !command.flags.includes(flag));
  if (missing.length === shared.length) return "";
  const names = missing.map(({ name }) => code(`--${name}`)).join(", ");
  return `This command accepts ${reference}${names === "" ? "" : `, except ${names}`}.`;
}
