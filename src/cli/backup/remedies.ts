/* The commands that the messages of `backup`, `restore` and `archive verify` advise. */

import type { CommandInput } from "../command.ts";
import { SERVER_FLAGS } from "../server-connection.ts";
import { type Flags, printCommand } from "../shell-command.ts";

/** What each advised command is for. `test/cli/remedies.test.ts` provokes and runs every one. */
export const REMEDIES = {
  list: "To list the archived topics",
  selectCluster: "To restore from this cluster",
  selectTopic: "To restore this topic",
  resume: "To resume the restore",
  startOver: "To delete the unfinished topic and start over",
  rename: "To restore it under another name",
  exactTime: "To restore it exactly as it was at another time",
  inexact: "To restore what the archive has",
  allowMissing: "To restore the other partitions and leave these empty",
  allowInherited:
    "To restore these partitions from their parents' last backups before the split, or else empty",
  backUp: "To copy the missing data from the original topic and try again",
  addAccess: "To add the missing ones",
  olderAccess: "To restore that list",
  review: "To review them as an administrator",
  protect: "To protect this cluster",
  withToken: "Then, with that token in PROGLOG_TOKEN",
  unprotected: "To restore the topics without access control",
  restoreNewer: "To restore them",
  restoreRest: "To restore the rest from this backup afterwards",
  restoreBackup: "To restore this backup",
} as const;

export type Remedy = keyof typeof REMEDIES;

/** The commands must end their line, so that no punctuation is copied with them. */
export function advise(remedy: Remedy, ...commands: readonly string[]): string {
  return `${REMEDIES[remedy]}, run: ${commands.join(" && ")}`;
}

export function flagsOf(input: CommandInput): Flags {
  return Object.fromEntries([...input.flags].map(([name, all]) => [name, all.at(-1) ?? true]));
}

/** A command line of `proglog restore`, from which the advised ones are derived. */
export class RestoreLine {
  readonly #archive: string;
  readonly #topics: readonly string[];
  readonly #flags: Flags;

  constructor(archive: string, topics: readonly string[], flags: Flags) {
    this.#archive = archive;
    this.#topics = topics;
    this.#flags = flags;
  }

  with(flags: Flags, topics = this.#topics): RestoreLine {
    return new RestoreLine(this.#archive, topics, { ...this.#flags, ...flags });
  }

  print(flags: Flags = {}): string {
    return printCommand("restore", [this.#archive, ...this.#topics], { ...this.#flags, ...flags });
  }

  printList(): string {
    return printCommand("restore", [this.#archive], { list: true });
  }

  /** The command asks for a confirmation. */
  printDeletion(topic: string): string {
    return printCommand("topic delete", [topic], this.#serverFlags());
  }

  printBackup(topic: string): string {
    const flags = { verify: true, ...this.#serverFlags() };
    return printCommand("backup", [this.#archive, topic], flags);
  }

  printTokenCreation(): string {
    return printCommand("token create", ["admin"], { may: "admin", ...this.#serverFlags() });
  }

  printAccessLists(): string[] {
    return ["token list", "access list"].map((words) =>
      printCommand(words, [], this.#serverFlags()),
    );
  }

  #serverFlags(): Flags {
    return Object.fromEntries(SERVER_FLAGS.map(({ name }) => [name, this.#flags[name]]));
  }
}
