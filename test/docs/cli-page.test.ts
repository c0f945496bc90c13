// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { type Command, parseCommandLine } from "../../src/cli/command.ts";
import { helpText } from "../../src/cli/help.ts";
import { COMMANDS } from "../../src/cli/main.ts";

// Goal: the command-line reference and the program agree on the flags of every command. Method: the flags are read from
// the text of the page and of `--help`, as a user sees them, and are passed to the real parser.

const SECTIONS = new Map(
  readFileSync("docs/reference/cli.md", "utf8")
    .split(/^## /m)
    .map((section) => [section.slice(0, section.indexOf("\n")), section]),
);

const FLAG_ROW = /^\| `(?:-\w, )?--([\w-]+)/gm;

/** The flags that a section offers by linking to them, by the target of the link. */
const SHARED = {
  "#connection-flags": captures(SECTIONS.get("Connection flags") ?? "", FLAG_ROW),
  "settings.md": captures(readFileSync("docs/reference/settings.md", "utf8"), /^\| `([\w-]+)`/gm),
};

function captures(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, name = ""]) => name);
}

function sectionOf({ words }: Command): string {
  const section = SECTIONS.get(`proglog ${words.join(" ")}`);
  assert.ok(section !== undefined, `"${words.join(" ")}" has no section`);
  return section;
}

function documentedFlags(command: Command): string[] {
  const section = sectionOf(command);
  const linked = Object.entries(SHARED).flatMap(([target, names]) => {
    const line = section.split("\n").find((candidate) => candidate.includes(`](${target})`));
    if (line === undefined) return [];
    const exceptions = captures(line, /`--([\w-]+)`/g);
    return names.filter((name) => !exceptions.includes(name));
  });
  return [...captures(section, FLAG_ROW), ...linked];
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
