import { EXIT } from "../../../src/base/command-errors.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { REASONS, type Reason, type ReasonInfo } from "../../../src/base/reasons.ts";
import { type Command, type FlagSpec, GLOBAL_FLAGS } from "../../../src/cli/command.ts";
import { allCommands } from "../../../src/cli/command-table.ts";
import { endingOf } from "../../../src/cli/errors.ts";
import { METRIC_TABLES } from "../../../src/server/server.ts";
import { envNameOf, SETTING_NAMES, settingOf } from "../../../src/server/settings.ts";

const COMMANDS = await allCommands();

/**
 * The names on which scripts, configurations and dashboards rely beside the API, one on each line. A later version may
 * lack only the lines that `removals.ts` declares.
 */
export function contractLines(): string[] {
  return [
    ...Object.entries(EXIT).map(([meaning, code]) => `exit code ${code} means ${meaning}`),
    ...GLOBAL_FLAGS.flatMap((flag) => flagLines("proglog", flag)),
    ...COMMANDS.flatMap(commandLines),
    ...SETTING_NAMES.flatMap((name) => [
      `setting ${name} is ${envNameOf(name)} in the environment`,
      ...(settingOf(name).type.choices ?? []).map((choice) => `setting ${name} can be ${choice}`),
    ]),
    ...Object.entries(REASONS).flatMap(([reason, info]) => reasonLines(reason as Reason, info)),
    ...METRIC_TABLES.flatMap((metrics) => Object.entries(metrics)).flatMap(
      ([name, { kind, labels = [] }]) => [
        `metric ${name} is a ${kind}`,
        ...labels.map((label) => `metric ${name} has the label ${label.replaceAll(".", "_")}`),
      ],
    ),
  ].sort();
}

function commandLines({ words, aliases = [], arguments: named, flags }: Command): string[] {
  const name = `proglog ${words.join(" ")}`;
  const least = named.filter(({ isOptional }) => isOptional !== true).length;
  const counts = Array.from({ length: named.length - least + 1 }, (_, more) => least + more);
  return [
    ...counts.map((count) => `${name} takes ${count} arguments`),
    ...aliases.map((alias) => `${name} can be written ${alias}`),
    ...flags.flatMap((flag) => flagLines(name, flag)),
  ];
}

function flagLines(command: string, flag: FlagSpec): string[] {
  const { name, short, placeholder, isRepeatable = false, type, env } = flag;
  const title = `${command} --${name}`;
  return [
    `${title} takes ${placeholder === undefined ? "no" : "a"} value`,
    ...(short === undefined ? [] : [`${title} can be written -${short}`]),
    ...(isRepeatable ? [`${title} can be repeated`] : []),
    ...(env === undefined ? [] : [`${title} can be given as ${env}`]),
    ...(type?.choices ?? []).map((choice) => `${title} can be ${choice}`),
  ];
}

function reasonLines(reason: Reason, { code, metadata = [] }: ReasonInfo): string[] {
  const { exitCode } = endingOf(new ProglogError(reason, ""));
  return [
    `reason ${reason} has the code ${code}`,
    `reason ${reason} makes commands exit with ${exitCode}`,
    ...metadata.map((key) => `reason ${reason} has the metadata ${key}`),
  ];
}
