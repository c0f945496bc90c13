// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { COMPLETE_WORD, type Command, parseCommandLine } from "../../src/cli/command.ts";
import { allCommands, commandsFor } from "../../src/cli/command-table.ts";
import { helpText } from "../../src/cli/help.ts";

const COMMANDS = await allCommands();

// Goal: loading only some commands changes no answer. Method: parse lines with those commands and with all, and compare.

function answer(args: readonly string[], commands: readonly Command[]): unknown {
  try {
    const request = parseCommandLine(args, commands);
    if (request.kind === "help") return helpText(request.words, commands);
    if (request.kind === "version") return request.kind;
    const { command, input } = request;
    return [command.words, input.args, input.flags];
  } catch (error) {
    return String(error);
  }
}

async function compare(...args: string[]): Promise<void> {
  assert.deepEqual(answer(args, await commandsFor(args)), answer(args, COMMANDS), args.join(" "));
}

test("completion loads all commands", async () => {
  assert.deepEqual(await commandsFor([COMPLETE_WORD, "topic"]), COMMANDS);
});

test("a valid line loads only the commands of its first word", async () => {
  assert.deepEqual(await commandsFor(["--version"]), []);
  for (const command of COMMANDS) {
    const loaded = await commandsFor([...command.words, "--help"]);
    assert.ok(loaded.includes(command) && loaded.length < COMMANDS.length, command.words.join(" "));
  }
});

test("each flag means the same before and after its command", async () => {
  for (const command of COMMANDS) {
    const line = [...command.words, ...command.arguments.map(() => "x")];
    for (const { name, placeholder, type } of command.flags) {
      const value = placeholder === undefined ? [] : [type?.choices?.[0] ?? "1"];
      await compare(...line, `--${name}`, ...value);
      await compare(`--${name}`, ...value, ...line);
    }
  }
});

test("help and errors are the same", async () => {
  for (const { words } of COMMANDS) {
    await compare("help", ...words);
    await compare(...words.slice(0, 1), "--help");
    await compare(...words, "--data-dir", "x");
  }
  const lines = [
    ...["--help", "help all", "help api", "all --help", "topc list", "topic", "job pause x"],
    ...["--server topic consume x", "produce topic", "serve --version", "--follow --version"],
  ];
  await compare();
  for (const line of lines) await compare(...line.split(" "));
});
