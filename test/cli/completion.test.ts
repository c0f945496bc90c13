// @tiers ci
// @runtimes bun
// @needs script zsh fish

import { join } from "node:path";
import { after, before, test } from "node:test";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { Terminal, writeProgram } from "./support/terminal.ts";

// Goal: the completion works in shells as people have them. Method: type in a real pseudo-terminal, and press Tab.
let dir = "";
let server: LocalServer;
let env: Record<string, string> = {};
before(async () => {
  dir = makeDirectory();
  writeProgram(dir);
  server = await LocalServer.start(join(dir, "data"));
  env = {
    PATH: `${dir}:${process.env["PATH"]}`,
    HOME: dir,
    PROGLOG_SERVER: server.address,
    PROGLOG_DATA_DIR: join(dir, "data"),
  };
  await server.run(["topic", "create", "orders-of-the-whole-northern-hemisphere"]);
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

const SHELLS = [
  ["bash", "bash --norc --noprofile -i", "source <(proglog completion bash)"],
  ["zsh", "zsh -f -i", "source <(proglog completion zsh)"],
  ["fish", "fish --no-config -i", "proglog completion fish | source"],
] as const;

for (const [name, command, load] of SHELLS) {
  test(`${name} loads the completion, and completes verbs, topics and flags`, async () => {
    const terminal = new Terminal(command, env, 200);
    await terminal.until(/[$#>%] /);
    terminal.type(`${load}; echo rea''dy\n`);
    // The prompt comes after it.
    await terminal.until(/ready[\s\S]*[$#>%] /);
    for (const [typed, wanted] of [
      ["proglog topic descr\t", /describe/],
      ["orders-of\t", /orders-of-the-whole-northern-hemisphere/],
      ["--server=x:1 --outp\t", /--output/],
    ] as const) {
      const from = terminal.screen.length;
      terminal.type(typed);
      await terminal.until(wanted, from);
    }
    // Ctrl-U empties the line; Ctrl-C would drop what is typed behind it.
    terminal.type("\u0015exit\n");
    await terminal.end();
  });
}
