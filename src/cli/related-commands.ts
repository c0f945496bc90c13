/*
 * `group` works with offsets and settings, and `queue` and `job` do the same in the terms of the job guides. These hints
 * lead from a subcommand or a flag that was given to the wrong one of them to the command that has it.
 */

/** The parts of a command that the hints need. */
interface Command {
  readonly words: readonly string[];
  readonly flags: readonly { readonly name: string }[];
}

/** In the order in which they are recommended. */
const NOUNS = ["queue", "job", "group"];

/** The commands that do the work of another one under a different name. */
const RELATED: Readonly<Record<string, readonly string[]>> = {
  create: ["queue update"],
  members: ["queue workers"],
  aside: ["queue dead-letters"],
  skip: ["job cancel", "queue cancel-dead-letters"],
  "cancel-dead-letters": ["job cancel"],
};

function relatedTo(
  [noun = "", verb = ""]: readonly string[],
  commands: readonly Command[],
): Command[] {
  if (!NOUNS.includes(noun)) return [];
  const renamed = Object.hasOwn(RELATED, verb) ? (RELATED[verb] ?? []) : [];
  const names = [`queue ${verb}`, ...renamed, ...NOUNS.map((other) => `${other} ${verb}`)];
  return [...new Set(names)].flatMap(
    (name) => commands.find(({ words }) => words.join(" ") === name) ?? [],
  );
}

/** @returns the end of a message about an unknown subcommand, or undefined if no related command exists */
export function commandHint(
  words: readonly string[],
  commands: readonly Command[],
): string | undefined {
  const related = relatedTo(words, commands);
  const taught = related.filter((one) => one.words[0] !== "group");
  const named = (taught.length > 0 ? taught : related).map(printName);
  return named.length === 0 ? undefined : `. Use ${named.join(" or ")}`;
}

/** @returns the end of a message about a flag that the command lacks, or undefined if no related command has it */
export function flagHint(
  { words }: Command,
  flag: string,
  commands: readonly Command[],
): string | undefined {
  // Some commands select by offsets what `job` selects by ID.
  if (flag === "offsets" && words[0] === "job") return ". Name one job by its ID, such as 0-17";
  const owner = relatedTo(words, commands).find(({ flags }) =>
    flags.some(({ name }) => name === flag),
  );
  return owner && `. Use it with ${printName(owner)}`;
}

function printName({ words }: Command): string {
  return `"proglog ${words.join(" ")}"`;
}
