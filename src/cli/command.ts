import { parseArgs } from "node:util";
import { UsageError } from "../base/command-errors.ts";
import { choice, duration, integer, type SettingType } from "../base/setting-types.ts";
import { didYouMean } from "../base/text.ts";
import { DAY_MS } from "../base/units.ts";
import type { CommandContext } from "./context.ts";
import { commandHint, flagHint } from "./related-commands.ts";
import {
  argumentHint,
  foreignCommandHint,
  foreignFlagHint,
  foreignNounHint,
  foreignSubcommandHint,
  type Syntax,
} from "./suggestions.ts";

export interface FlagSpec {
  readonly name: string;
  /** One letter, for `-o`. */
  readonly short?: string;
  /** Stands for the value in help; absent for a flag that takes none. */
  readonly placeholder?: string;
  /** A sentence; help shows the first of several. */
  readonly help: string;
  readonly isRepeatable?: boolean;
  /** For a flag with few values: they are checked at once, and offered by completion. */
  readonly type?: SettingType<unknown>;
  /** Environment variable that stands in for the flag. */
  readonly env?: string;
  /** Shown in help when set. */
  readonly fallback?: string;
}

export interface ArgumentSpec {
  readonly name: string;
  readonly help: string;
  readonly isOptional?: boolean;
  /** Takes all words that are left: the last argument only. */
  readonly isRepeatable?: boolean;
  /** Candidates for shell completion, when the name is not TOPIC, FILE or DIR. */
  readonly offers?: "topics" | readonly string[];
}

/** A command of `proglog`. Help, completion and docs/reference/cli.md come from this. */
export interface Command {
  /** Noun, then verb: `["topic", "create"]`. */
  readonly words: readonly string[];
  /** Other spellings of the last word. */
  readonly aliases?: readonly string[];
  readonly summary: string;
  /** Two lines for a shell at least, each with what it does. */
  readonly examples: Readonly<Record<string, string>>;
  readonly arguments: readonly ArgumentSpec[];
  readonly flags: readonly FlagSpec[];
  /** Paragraphs about what the flags cannot say. */
  readonly details?: readonly string[];
  /** Ends the program with {@link CommandContext.exitCode}, or with what it throws. */
  run(input: CommandInput, context: CommandContext): Promise<void>;
}

/**
 * Describes a flag.
 * @param title as help shows it: `-o, --output table|json`
 * @param help a sentence; help shows the first of several
 */
export function flag(
  title: string,
  help: string,
  more: Pick<FlagSpec, "env" | "fallback" | "isRepeatable" | "type"> = {},
): FlagSpec {
  const [, short, name = "", placeholder] = /^(?:-(.), )?--(\S+)(?: (.+))?$/.exec(title) ?? [];
  return { name, help, ...(short && { short }), ...(placeholder && { placeholder }), ...more };
}

export const GLOBAL_FLAGS: readonly FlagSpec[] = [
  flag("-h, --help", "Show this help."),
  flag("--version", "Print version information."),
];

/** How {@link CommandContext.print} prints. */
export const OUTPUT_FLAG: FlagSpec = flag(
  "-o, --output table|json",
  "Output format: a table, or JSON with one object per line.",
  { fallback: "table", type: choice("table", "json") },
);

export const YES_FLAG: FlagSpec = flag("--yes", "Skip the confirmation prompt.");

export const DURATION = duration({ min: 0, max: DAY_MS });
export const COUNT = integer({ min: 0, max: Number.MAX_SAFE_INTEGER });

/** Values by the names of flags or arguments. */
type Given = ReadonlyMap<string, readonly string[]>;

export type CommandInput = ReturnType<typeof commandInput>;

/** What the user wrote, checked against the command's flags and arguments. */
export function commandInput(args: Given, flags: Given) {
  /** The flag's value; the last one when it was given several times. */
  const value = (flag: string) => flags.get(flag)?.at(-1);
  return {
    args,
    flags,
    value,
    values: (flag: string) => flags.get(flag) ?? [],
    has: (flag: string) => flags.has(flag),
    /** The flag's value, read; undefined when it was not given. @throws {UsageError} naming the flag */
    read<T>(flag: string, type: SettingType<T>): T | undefined {
      const text = value(flag);
      return text === undefined ? undefined : readValue(text, `--${flag}`, type);
    },
    argument: (name: string) => args.get(name)?.[0] ?? "",
    optionalArgument: (name: string) => args.get(name)?.[0],
    repeatedArgument: (name: string) => args.get(name) ?? [],
  };
}

/** Returns the input with further flags, for a command that is another spelling of a more general one. */
export function withFlags(
  input: CommandInput,
  added: Readonly<Record<string, string>>,
): CommandInput {
  const flags = new Map(input.flags);
  for (const [name, value] of Object.entries(added)) flags.set(name, [value]);
  return commandInput(input.args, flags);
}

/** The value of a flag or an argument. @throws {UsageError} naming it */
export function readValue<T>(text: string, name: string, type: SettingType<T>): T {
  try {
    return type.parse(text);
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new UsageError(`Cannot read ${name}: ${cause.message}`);
  }
}

/** The flag of a setting of a topic or a consumer group. */
export interface SettingFlag extends FlagSpec {
  /** The setting's field in the API. */
  readonly field: string;
}

/** The flag `--reset` of an update. */
export function resetFlag(help: string, settings: readonly FlagSpec[]): FlagSpec {
  const type = choice(...settings.map(({ name }) => name));
  return flag("--reset SETTING", help, { isRepeatable: true, type });
}

/**
 * What an update changes: the settings that are given, and those that `--reset` names.
 * @returns the names of their flags, and the paths for the request's field mask
 * @throws {UsageError}
 */
export function readChanges(
  input: CommandInput,
  settings: readonly SettingFlag[],
): { readonly changed: readonly string[]; readonly paths: string[] } {
  const given = settings.map(({ name }) => name).filter((name) => input.has(name));
  const reset = input.values("reset");
  const both = given.find((setting) => reset.includes(setting));
  if (both !== undefined) throw new UsageError(`Cannot set and reset ${both} at once`);
  const changed = [...given, ...reset];
  if (changed.length === 0)
    throw new UsageError("Nothing to change: specify at least one setting, or --reset");
  const paths = settings.filter(({ name }) => changed.includes(name)).map(({ field }) => field);
  return { changed, paths };
}

/** `proglog help all` lists every command. */
export const HELP_ALL = "all";

/** `proglog help api` shows how to call the server without this program. */
export const HELP_API = "api";

/** The hidden command by which the scripts of `proglog completion` ask for candidates. */
export const COMPLETE_WORD = "__complete";

export type Request =
  | { readonly kind: "run"; readonly command: Command; readonly input: CommandInput }
  /** `words` are the beginning of one command or of several, {@link HELP_ALL} or {@link HELP_API}; empty for the first page. */
  | { readonly kind: "help"; readonly words: readonly string[] }
  | { readonly kind: "version" };

type OptionToken = Extract<
  NonNullable<ReturnType<typeof parseArgs>["tokens"]>[number],
  { kind: "option" }
>;

/** A command line, and its words and flags. */
interface Line {
  readonly args: readonly string[];
  readonly words: readonly string[];
  readonly options: readonly OptionToken[];
}

/**
 * Finds the command and checks everything that was written against it. Flags may
 * stand anywhere, also before the command's words.
 *
 * @throws {UsageError}
 */
export function parseCommandLine(args: readonly string[], commands: readonly Command[]): Request {
  const every = flagsFor(args, commands);
  const { words, options } = tokensOf(args, every);
  const command = findCommand(words, commands);
  checkDashedName(args, options, words, command);
  const line = { args, words, options };
  if (options.some((option) => !hasFlag(every, option)))
    throw new UsageError(
      command ? wrongFlags(line, command, commands) : unknownLine(line, commands),
    );
  if (words[0] === "help") return { kind: "help", words: checkedTopic(words.slice(1), commands) };
  if (options.some((option) => option.name === "version")) return { kind: "version" };
  if (options.some((option) => option.name === "help") || words.length === 0) {
    return { kind: "help", words: command?.words ?? checkedTopic(words, commands) };
  }
  if (command === undefined) throw new UsageError(unknownLine(line, commands));
  const flags = readFlags(line, command, commands);
  const values = readArguments(command, words.slice(command.words.length));
  return { kind: "run", command, input: commandInput(values, flags) };
}

/** The words of the command that was meant, for hints; empty when it is unknown. */
export function wordsOf(args: readonly string[], commands: readonly Command[]): readonly string[] {
  return findCommand(tokensOf(args, flagsFor(args, commands)).words, commands)?.words ?? [];
}

/**
 * The flags of all commands. A flag such as --access may take a value in one command and none in another: that of the
 * line's own command comes last, and counts.
 */
export function flagsFor(args: readonly string[], commands: readonly Command[]): FlagSpec[] {
  const every = [...GLOBAL_FLAGS, ...commands.flatMap((command) => command.flags)];
  const withoutValue = every.filter(({ placeholder }) => placeholder === undefined);
  const command =
    findCommand(tokensOf(args, every).words, commands) ??
    findCommand(tokensOf(args, [...every, ...withoutValue]).words, commands);
  return [...every, ...(command?.flags ?? [])];
}

/** The words and the flags of a line, which may be wrong. */
export function tokensOf(
  args: readonly string[],
  flags: readonly FlagSpec[],
): { words: string[]; options: OptionToken[] } {
  const { tokens } = parseArgs({
    args: [...args],
    options: Object.fromEntries(
      flags.map(({ name, placeholder, short }) => [
        name,
        { type: placeholder === undefined ? "boolean" : "string", ...(short && { short }) },
      ]),
    ),
    // Strict mode would refuse `--offset -10`, and makes no suggestions.
    strict: false,
    allowPositionals: true,
    tokens: true,
  });
  const words = tokens.flatMap((token) => (token.kind === "positional" ? [token.value] : []));
  const options = tokens.filter((token) => token.kind === "option");
  return { words, options };
}

/** The command whose words, or alias, `words` begin with. */
export function findCommand(
  words: readonly string[],
  commands: readonly Command[],
): Command | undefined {
  return commands.find((command) =>
    command.words.every((word, place) => {
      const isLast = place === command.words.length - 1;
      const given = words[place];
      return given === word || (isLast && command.aliases?.includes(given ?? "") === true);
    }),
  );
}

/** The last word of a command, and its aliases except abbreviations such as `ls`. */
export function spellingsOf({ words, aliases = [] }: Command): string[] {
  const last = words.at(-1) ?? "";
  return [last, ...aliases.filter((alias) => alias.length >= last.length)];
}

/** A topic such as `-orders` would be read as the flag `-o`, or as several unknown ones. */
function checkDashedName(
  args: readonly string[],
  options: readonly OptionToken[],
  words: readonly string[],
  command: Command | undefined,
): void {
  const lacking = command?.arguments[words.length - command.words.length];
  if (lacking === undefined || lacking.isOptional === true) return;
  if (lacking.name !== "TOPIC" && command?.words[0] !== "topic") return;
  const name = options
    .map(({ index }) => args[index] ?? "")
    .find((arg) => /^-\w[\w.-]+$/.test(arg));
  if (name === undefined) return;
  throw new UsageError(
    `"proglog ${command?.words.join(" ")}" needs ${lacking.name}. If that is ${name}, put it after the flags and --, as in: -- ${name}`,
  );
}

function hasFlag(flags: readonly FlagSpec[], option: OptionToken): boolean {
  return flags.some(({ name }) => name === option.name);
}

function allFlags(commands: readonly Command[]): FlagSpec[] {
  return [...GLOBAL_FLAGS, ...commands.flatMap(({ flags }) => flags)];
}

/** @param command undefined if it is not known: then the flags of all commands count */
function syntaxOf(command: Command | undefined, commands: readonly Command[] = []): Syntax {
  return {
    words: command?.words ?? [],
    arguments: command?.arguments.map(({ name }) => name) ?? [],
    flags: allFlags(command ? [command] : commands).map((one) => `--${one.name}`),
  };
}

/** Has a line for each flag that the command lacks, because a line for another tool usually has several. */
function wrongFlags(
  { args, options }: Line,
  command: Command | undefined,
  commands: readonly Command[],
): string {
  const every = allFlags(commands);
  const own = command ? allFlags([command]) : every;
  const syntax = syntaxOf(command, commands);
  const describe = (option: OptionToken) => {
    const { name, rawName, index } = option;
    // The parser reads `-listen` as the flags -l, -i and so on.
    const long = `-${args[index]?.split("=")[0]}`;
    const longHint = syntax.flags.includes(long) ? `. Use ${long}` : foreignFlagHint(long, syntax);
    if (longHint !== undefined) return `Unknown flag ${long.slice(1)}${longHint}`;
    const problem =
      command && hasFlag(every, option)
        ? `"proglog ${command.words.join(" ")}" has no flag`
        : "Unknown flag";
    const hint =
      foreignFlagHint(rawName, syntax) ??
      (command && flagHint(command, name, commands)) ??
      didYouMean(rawName, syntax.flags);
    return `${problem} ${rawName}${hint}`;
  };
  // In `-o -5`, the second word is the value of the first.
  const wrong = options.filter((option) => !hasFlag(own, option) && !/^-\d/.test(option.rawName));
  const named = wrong.length > 0 ? wrong : options.filter((option) => !hasFlag(own, option));
  return named
    .filter(({ index }, at) => index !== named[at - 1]?.index)
    .map(describe)
    .join("\n");
}

/** Explains a line whose words do not begin with a command. */
function unknownLine(line: Line, commands: readonly Command[]): string {
  const { args, words, options } = line;
  const every = allFlags(commands);
  if (args[0] === words[0] && words[0] !== "help") {
    // Kafka's tools take the subcommand as a flag, as in `topic --create`.
    for (const { name, rawName } of args[1]?.startsWith("-") ? options : []) {
      const hint = foreignSubcommandHint([words[0] ?? "", name], namesOf(commands));
      if (hint !== undefined) return `Unknown command "${words[0]} ${rawName}"${hint}`;
    }
    return unknownCommand(words, commands);
  }
  if (options.every((option) => hasFlag(every, option))) return unknownCommand(words, commands);
  // The value of an unknown flag counts as a word, and may precede the command.
  const command = words.map((_, at) => findCommand(words.slice(at), commands)).find(Boolean);
  const mode = options.find(({ rawName }) => foreignCommandHint(rawName) !== undefined);
  if (command !== undefined || mode === undefined) return wrongFlags(line, command, commands);
  return `Unknown flag ${mode.rawName}${foreignCommandHint(mode.rawName)}`;
}

function namesOf(commands: readonly Command[]): string[] {
  return commands.map(({ words }) => words.join(" "));
}

/** Words of `help`: they must begin a command. */
function checkedTopic(words: readonly string[], commands: readonly Command[]): readonly string[] {
  if (words.length === 1 && (words[0] === HELP_ALL || words[0] === HELP_API)) return words;
  const command = findCommand(words, commands);
  if (command?.words.length === words.length) return command.words;
  if (commands.some((one) => words.every((word, at) => one.words[at] === word))) return words;
  throw new UsageError(unknownCommand(words, commands));
}

function unknownCommand(words: readonly string[], commands: readonly Command[]): string {
  const [noun = "", verb] = words;
  const siblings = commands.filter((command) => command.words[0] === noun);
  const verbs = siblings.flatMap((command) =>
    command.words.length > 1 ? spellingsOf(command) : [],
  );
  if (siblings.length === 0) {
    const firsts = [...new Set(commands.map((command) => command.words[0] ?? ""))];
    const hint =
      foreignSubcommandHint(words, namesOf(commands)) ??
      foreignCommandHint(noun) ??
      foreignNounHint(noun) ??
      didYouMean(noun, [...firsts, "help"]);
    return `Unknown command "${noun}"${hint || `: ${firsts.join(", ")}`}`;
  }
  if (verb === undefined) return `"proglog ${noun}" needs a subcommand: ${verbs.join(", ")}`;
  const hint =
    commandHint(words, commands) ??
    foreignSubcommandHint(words, namesOf(commands)) ??
    didYouMean(verb, verbs);
  return `Unknown command "${noun} ${verb}"${hint || `: ${verbs.join(", ")}`}`;
}

function readArguments(command: Command, words: readonly string[]): Map<string, string[]> {
  const values = new Map<string, string[]>();
  for (const [place, argument] of command.arguments.entries()) {
    const given = argument.isRepeatable ? words.slice(place) : words.slice(place, place + 1);
    if (given.length > 0) values.set(argument.name, given);
    else if (argument.isOptional !== true) {
      throw new UsageError(`"proglog ${command.words.join(" ")}" needs ${argument.name}`);
    }
  }
  const extra = words[command.arguments.length];
  if (extra !== undefined && command.arguments.at(-1)?.isRepeatable !== true) {
    throw new UsageError(
      `Unexpected argument "${extra}" after "proglog ${command.words.join(" ")}"${argumentHint(extra, syntaxOf(command)) ?? ""}`,
    );
  }
  return values;
}

function readFlags(
  line: Line,
  command: Command,
  commands: readonly Command[],
): Map<string, string[]> {
  const flags = new Map<string, string[]>();
  const own = [...command.flags, ...GLOBAL_FLAGS];
  for (const option of line.options) {
    const flag = own.find(({ name }) => name === option.name);
    if (flag === undefined) throw new UsageError(wrongFlags(line, command, commands));
    const values = flags.get(flag.name) ?? [];
    const value = flagText(flag, option);
    if (value !== undefined) values.push(value);
    flags.set(flag.name, values);
  }
  return flags;
}

function flagText(
  flag: FlagSpec,
  { rawName, value, inlineValue }: OptionToken,
): string | undefined {
  if (flag.placeholder === undefined) {
    if (value !== undefined) throw new UsageError(`${rawName} takes no value`);
    return undefined;
  }
  if (value === undefined) throw new UsageError(`${rawName} needs a value: ${flag.placeholder}`);
  if (inlineValue === false && /^--?[a-zA-Z]/.test(value)) {
    throw new UsageError(
      `${rawName} needs a value, but ${value} looks like a flag. To use it as the value, write --${flag.name}=${value}`,
    );
  }
  return flag.type === undefined ? value : flag.type.print(readValue(value, rawName, flag.type));
}
