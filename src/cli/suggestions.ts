/* Finds what a user meant by a wrong command, flag or argument. Each hint is the end of an error message. */
import { didYouMean } from "../base/text.ts";
import {
  FOREIGN_COMMANDS,
  FOREIGN_FLAGS,
  FOREIGN_NOUNS,
  FOREIGN_VERBS,
  NON_COMMANDS,
  rowsFor,
} from "./foreign-words.ts";

/** What a command accepts. */
export interface Syntax {
  readonly words: readonly string[];
  readonly arguments: readonly string[];
  /** With their dashes. */
  readonly flags: readonly string[];
}

/** @param flag as it was written, such as `-b` or `--last` */
export function foreignFlagHint(flag: string, syntax: Syntax): string | undefined {
  const spelled = flag.startsWith("--") ? flag.replace(/[_.]/g, "-") : flag;
  for (const [, ours, advice] of rowsFor(FOREIGN_FLAGS, spelled)) {
    const [name = ""] = ours.split(" ");
    if (syntax.flags.includes(name)) return `. ${advice ?? `Use ${ours}`}`;
    if (syntax.arguments.includes(name)) {
      return `. Pass ${name} as an argument: ${["proglog", ...syntax.words, ...syntax.arguments].join(" ")}`;
    }
  }
  return undefined;
}

/** @param word a first word, or a flag with which kcat selects its mode */
export function foreignCommandHint(word: string): string | undefined {
  const [command] = rowsFor(FOREIGN_COMMANDS, word);
  const [other] = rowsFor(NON_COMMANDS, word);
  return command ? `. Use "proglog ${command[1]}"` : other && `. ${other[1]}`;
}

/**
 * Translates a noun and its subcommand, such as `stream add`, also in the opposite order.
 * @param names of all commands, such as `topic create`
 */
export function foreignSubcommandHint(
  [first = "", second = ""]: readonly string[],
  names: readonly string[],
): string | undefined {
  const translate = (noun: string, verb: string) => {
    const ourNoun = rowsFor(FOREIGN_NOUNS, noun)[0]?.[1] ?? noun;
    const verbs = [verb, ...rowsFor(FOREIGN_VERBS, verb).map(([, ours]) => ours)];
    return verbs.map((one) => `${ourNoun} ${one}`).find((name) => names.includes(name));
  };
  const name = translate(first, second) ?? translate(second, first);
  return name && `. Use "proglog ${name}"`;
}

/** For a noun of another tool whose subcommand is missing or has no translation. */
export function foreignNounHint(noun: string): string | undefined {
  const [row] = rowsFor(FOREIGN_NOUNS, noun);
  return row && `. Use "proglog ${row[1]}"`;
}

/** Finds the flag that takes an unexpected argument as its value. */
export function argumentHint(argument: string, syntax: Syntax): string | undefined {
  const use = (flag: string, value: string) =>
    syntax.flags.includes(flag) ? `. Use ${flag} ${value}` : undefined;
  const [, port] = /^:?(\d{1,5})$/.exec(argument) ?? [];
  const [, setting] = /^([\w.-]+)=/.exec(argument) ?? [];
  if (setting !== undefined) {
    const flag = `--${setting}`;
    const hint = use(flag, "VALUE") ?? foreignFlagHint(flag, syntax);
    return hint ?? use("--message", "TEXT") ?? didYouMean(flag, syntax.flags);
  }
  if (port !== undefined && syntax.flags.includes("--listen"))
    return use("--listen", `127.0.0.1:${port}`);
  if (/^[\w.:[\]-]+:\d+$/.test(argument))
    return use("--listen", argument) ?? use("--server", argument);
  if (argument.endsWith(".toml")) return use("--config", "FILE");
  if (/%[a-zA-Z]/.test(argument)) return use("--format", "PATTERN");
  return (argument.includes("/") && use("--data-dir", "DIR")) || use("--message", "TEXT");
}
