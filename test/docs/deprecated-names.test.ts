// @runtimes node

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { deprecatedFlags, isCurrent, spellingsOf } from "../../src/cli/command.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { complete } from "../../src/cli/commands/completion.ts";
import type { CommandContext } from "../../src/cli/context.ts";
import { helpText } from "../../src/cli/help.ts";

const COMMANDS = await allCommands();

// Goal: a newcomer meets no deprecated name, and a user of one learns its successor. Method: the names come from the marks
// in the CLI's table, the packed declarations, and the sources of the Python and Go libraries.

const read = (path: string) => readFileSync(path, "utf8");

/** Each `mark` captures the advice, and then the name that it is attached to. */
const LIBRARIES = [
  { files: "npm/gen/**/*.d.ts", mark: /@deprecated(.*?)\*\/\s*(?:\w+ )*(\w+)/gs },
  {
    files: "clients/python/src/proglog/*.py",
    mark: /@deprecated\((.*?)\)\n\s*(?:async )?def (\w+)/gs,
  },
  { files: "clients/go/*.go", mark: /^\/\/\n\/\/ Deprecated:(.*?)^\w+ (?:\(.*?\) )?(\w+)/gms },
].map(({ files, mark }) => {
  const source = globSync(files).map(read).join("\n");
  const marks = Array.from(source.matchAll(mark), ([, advice = "", name = ""]) => ({
    name,
    advice,
  }));
  return { files, source, marks };
});

/** For a deprecated option, the mark is on a name that has other uses. */
const OPTIONS: Readonly<Record<string, string>> = {
  from: String.raw`\.run(Batches)?\((\w+|.*?\n *\}), \{[^{}]*\bfrom\b|\bfrom\W+ (to|of) \W+run\b`,
  run: String.raw`\.run\([^()]*\bstart=`,
  run_batches: String.raw`\.run_batches\([^()]*\bstart=`,
};

const OLD_COMMANDS = COMMANDS.filter((command) => !isCurrent(command));
const OLD_COMMAND_NAMES = OLD_COMMANDS.flatMap((command) =>
  spellingsOf(command).map((last) => command.words.with(-1, last).join(" ")),
);
const OLD_FLAGS = new Set(
  COMMANDS.flatMap(({ flags }) => flags.flatMap(({ name, newName }) => (newName ? name : []))),
);
const OLD_CALLS = LIBRARIES.flatMap(({ marks }) => marks.map(({ name }) => name));

function usesIn(text: string, names: Iterable<string>): string[] {
  return [...new Set(names)].filter((name) =>
    new RegExp(OPTIONS[name] ?? String.raw`\b${name.replace(" ", "\\s+")}\b`, "s").test(text),
  );
}

test("the search finds deprecated options, calls, commands and flags", () => {
  const all = [...OLD_CALLS, ...OLD_COMMAND_NAMES, ...OLD_FLAGS];
  for (const [text, name] of Object.entries({
    'group.run(mail, { signal, from: "end" })': "from",
    'group.run(async () => {\n  send();\n}, { from: "start" })': "from",
    'group.run(mail, start="end")': "run",
    "admin.retryNow(job)": "retryNow",
    "group.cancel_retrying(job)": "cancel_retrying",
    "group.RetryNow(ctx, 0, 1)": "RetryNow",
    "`proglog group\ndead-letters`": "group dead-letters",
    "--deletion-retention 1h": "deletion-retention",
  }))
    assert.deepEqual(usesIn(text, all), [name], text);
  assert.deepEqual(usesIn('group.run(mail);\ntopic.read({ from: "end" })', all), []);
});

test("no page or example uses a deprecated name", () => {
  const paths = globSync(
    [
      "README.md",
      "clients/*/README.md",
      "docs/{start,guides,concepts,operations}/**/*.md",
      "docs/reference/*.md",
      "{examples,deploy}/**/*.{md,ts,js,html,py,go,sh,yaml,yml,json}",
    ],
    { exclude: ["**/node_modules", "docs/reference/{alternative-calls,cli,earlier-releases}.md"] },
  );
  assert.ok(paths.includes("docs/start/tutorial.md") && paths.includes("examples/jobs/main.ts"));
  const names = [...OLD_CALLS, ...OLD_COMMAND_NAMES, ...OLD_FLAGS];
  const uses = paths.flatMap((path) => usesIn(read(path), names).map((name) => `${path}: ${name}`));
  assert.deepEqual(uses, []);
});

test("no message recommends a deprecated command or flag", () => {
  const paths = globSync(["src/**/*.{ts,tsx}", "clients/go/*.go", "clients/python/src/*/*.py"], {
    exclude: ["**/gen/**"],
  });
  // Examples in the help of a deprecated command have to name it.
  const examples = OLD_COMMANDS.flatMap(({ examples }) => Object.keys(examples));
  const names = [...OLD_COMMAND_NAMES, ...OLD_FLAGS];
  const uses = paths.flatMap((path) => {
    const code = read(path).replaceAll(/^\s*(\/\/|\/?\*|#).*|^const \w+ = "[\w-]+";$/gm, "");
    const rest = examples.reduce((text, example) => text.replace(`"${example}"`, ""), code);
    return usesIn(rest, names).map((name) => `${path}: ${name}`);
  });
  assert.deepEqual(uses, []);
});

test("each mark in a library names a successor that the library has", () => {
  for (const { files, source, marks } of LIBRARIES) {
    assert.equal(marks.length, source.match(/@deprecated|\/\/ Deprecated:/g)?.length, files);
    for (const { name, advice } of marks) {
      const successor = /Use [`[](?:[\w()]+\.)*(\w+)/.exec(advice)?.[1];
      assert.ok(successor !== undefined && !OLD_CALLS.includes(successor), `${name}: ${advice}`);
      const declaration = new RegExp(String.raw`^( *|func \(.*\) | *def )${successor}[(<]`, "m");
      assert.ok(declaration.test(source), `${name}: ${successor} does not exist`);
    }
  }
});

test("the table of deprecated names has those of the CLI and of TypeScript", () => {
  const page = read("docs/reference/alternative-calls.md");
  const listed = page.slice(page.indexOf("## Deprecated names")).match(/^\|[^|]+(?=\| `)/gm);
  const calls = LIBRARIES[0]?.marks.map(({ name }) => name) ?? [];
  const names = [...calls, ...OLD_COMMAND_NAMES, ...OLD_FLAGS];
  assert.deepEqual(usesIn(listed?.join() ?? "", names), names);
});

/** The text under a title of the help, on one line. */
function section(words: readonly string[], title: string): string {
  const parts = helpText(words, COMMANDS).split("\n\n");
  return parts.find((part) => part.startsWith(`${title}:`))?.replaceAll(/\s+/g, " ") ?? "";
}

async function offers(...line: string[]): Promise<string[]> {
  const words: string[] = [];
  const appendLine = (text: string) => words.push(text.split("\t")[0] ?? "");
  await complete(line, COMMANDS, { stdout: { appendLine } } as unknown as CommandContext);
  return words;
}

test("help lists a deprecated command apart with its successors, and completion omits it", async () => {
  const current = COMMANDS.filter(isCurrent).map(({ words }) => words.join(" "));
  for (const command of OLD_COMMANDS) {
    const { words, successors = [] } = command;
    const [noun = ""] = words;
    const name = `proglog ${words.join(" ")}`;
    assert.ok(successors.length > 0 && successors.every((one) => current.includes(one)), name);
    const advice = `Use \`proglog ${successors[0]}\``;
    assert.ok(section(words, name).includes(`Deprecated. ${advice}`), name);
    for (const page of ["all", noun])
      assert.ok(section([page], "Deprecated commands").includes(`${name} ${advice}`), name);
    assert.ok(!section([noun], "Commands").includes(name), name);
    const verbs = await offers(noun, "");
    assert.ok(verbs.length > 0 && !spellingsOf(command).some((one) => verbs.includes(one)), name);
  }
});

test("help lists a deprecated flag apart with its successor, and completion omits it", async () => {
  for (const { words, flags } of COMMANDS) {
    for (const [name, successor] of deprecatedFlags(flags)) {
      const what = `${words.join(" ")} --${name}`;
      for (const page of [["all"], words.slice(0, 1), words]) {
        const row = new RegExp(`--${name} (Use [^.]+\\. )*Use --${successor}\\b`);
        assert.match(section(page, "Deprecated flags"), row, what);
      }
      const described = section(words, "Flags");
      assert.ok(described.includes(`--${successor} `) && !described.includes(`--${name} `), what);
      const offered = await offers(...words, "--");
      assert.ok(offered.includes(`--${successor}`) && !offered.includes(`--${name}`), what);
      const resettable = await offers(...words, "--reset", "");
      assert.ok(!resettable.some((one) => OLD_FLAGS.has(one)), what);
    }
  }
});
