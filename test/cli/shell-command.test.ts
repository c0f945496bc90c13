// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { visibleText } from "../../src/base/visible-text.ts";
import { parseCommandLine } from "../../src/cli/command.ts";
import { restoreCommand } from "../../src/cli/commands/restore.ts";
import { printCommand } from "../../src/cli/shell-command.ts";
import { pasted } from "./support/shell.ts";

test("a printed command reaches the program unchanged through a message and a shell", () => {
  const special = ["a b", "it's", '"$HOME"', "`echo x`", "a;b&c", "*", "~", "a\\b", "{a,b}", "#"];
  for (const word of [...special, "", "-o", "--as", "ü", "a\n'1", "\u001b[1m", "\u202e"]) {
    const line = printCommand("restore", [word, word], { as: word });
    assert.doesNotMatch(line, /\n/);
    const request = parseCommandLine(pasted(visibleText(line))[0] ?? [], [restoreCommand]);
    assert.ok(request.kind === "run");
    const { argument, value } = request.input;
    assert.deepEqual([argument("SOURCE"), argument("TOPIC"), value("as")], [word, word, word]);
  }
});
