// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { type Command, parseCommandLine } from "../../src/cli/command.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { helpText } from "../../src/cli/help.ts";

const COMMANDS = await allCommands();

// Goal: the command-line reference and the program agree on the flags of every command. Method: the flags are read from
// the text of the page and of `--help`, as a user sees them, and are passed to the real parser.

const SECTIONS = new Map(
  ["docs/reference/cli.md", ...globSync("docs/reference/cli/*.md")]
    .flatMap((path) => readFileSync(path, "utf8").split(/^## /m))
    .map((section) => [section.slice(0, section.indexOf("\n")), section]),
);

/** A row of a table, or the line that describes a single flag. */
const FLAG_ROW = /^(?:\| )?`(?:-\w, )?--([\w-]+)[^`]*`(?::| \|)/gm;
const FLAG = /`--([\w-]+)`/g;

const SETTINGS = captures(readFileSync("docs/reference/settings.md", "utf8"), /^\| `([\w-]+)`/gm);

function captures(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, name = ""]) => name);
}

function sectionOf({ words }: Command): string {
  const section = SECTIONS.get(`proglog ${words.join(" ")}`);
  assert.ok(section !== undefined, `"${words.join(" ")}" has no section`);
  return section;
}

function describedIn(heading: string): string[] {
  return captures(SECTIONS.get(heading) ?? "", FLAG_ROW);
}

function documentedFlags(command: Command): string[] {
  const section = sectionOf(command);
  const references = section.matchAll(/^(?:As for )?\[`?([^`\]]+)`?\]\(\S+\): (.+)/gm);
  const linked = [...references].flatMap(([, heading = "", list = ""]) =>
    captures(list, FLAG).map((name) => {
      assert.ok(describedIn(heading).includes(name), `"${heading}" does not describe --${name}`);
      return name;
    }),
  );
  const settings = section.includes("](../settings.md)") ? SETTINGS : [];
  return [...captures(section, FLAG_ROW), ...linked, ...settings, ...connectionFlags(section)];
}

function connectionFlags(section: string): string[] {
  if (section.includes("accepts no [connection flags]")) return [];
  const exceptions = captures(/#connection-flags\), except .+/.exec(section)?.[0] ?? "", FLAG);
  return describedIn("Connection flags").filter((name) => !exceptions.includes(name));
}

/** True if the parser rejects the flag itself. Errors about its value do not count. */
function refuses(command: Command, flag: string): boolean {
  const values = command.arguments.map(() => "x");
  try {
    parseCommandLine([...command.words, ...values, `--${flag}=1`], COMMANDS);
    return false;
  } catch (thrown) {
    return /unknown flag|has no flag/i.test(String(thrown));
  }
}

test("every flag in a command's help is in its section, or among the flags that the section links to", () => {
  const missing = COMMANDS.flatMap((command) => {
    const inHelp = captures(helpText(command.words, COMMANDS), /^ {2}(?:-\w, )?--([\w-]+)/gm);
    assert.ok(inHelp.includes("help"), `found no flags in the help of ${command.words.join(" ")}`);
    const documented = [...documentedFlags(command), "help"];
    return inHelp
      .filter((flag) => !documented.includes(flag))
      .map((flag) => `${command.words.join(" ")} --${flag}`);
  });
  assert.deepEqual(missing, []);
});

test("no section offers a flag that its command refuses", () => {
  const refused = COMMANDS.flatMap((command) => {
    // These two prove that `refuses` recognizes both kinds of rejection.
    assert.ok(refuses(command, "no-such-flag"));
    assert.equal(refuses(command, "check-config"), command.words[0] !== "serve");
    return documentedFlags(command)
      .filter((flag) => refuses(command, flag))
      .map((flag) => `${command.words.join(" ")} --${flag}`);
  });
  assert.deepEqual(refused, []);
});

test("every alias of a command is in its section", () => {
  for (const command of COMMANDS) {
    for (const alias of command.aliases ?? []) {
      const name = `\`proglog ${command.words.with(-1, alias).join(" ")}\``;
      assert.ok(sectionOf(command).includes(name), `${name} is missing`);
    }
  }
});
