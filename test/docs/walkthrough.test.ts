// @tiers ci
// @runtimes node
// @needs curl jq
// @schedule real-timers

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Walkthrough } from "./walkthrough.ts";

// Goal: the commands of the README and the tutorial work, and print what those pages show.

test("the README's flow and example print what it shows", async (t) => {
  const shell = await Walkthrough.start();
  t.after(() => shell.close());
  // This replaces `npm start`, which test/system/install/ covers.
  await shell.run(
    "export PROGLOG_SERVER=127.0.0.1:8400; proglog serve --listen $PROGLOG_SERVER >log 2>&1 &",
  );
  await shell.expect("proglog topic list", ["NAME…", "default…"], true);
  const readme = readFileSync("README.md", "utf8");
  await shell.follow(readme.replace("```sh\nnpm start", "```sh setup\nnpm start"));
  const printed = await shell.run("node example.mjs");
  assert.ok(readme.includes(`It prints \`${printed}\`.`), printed);
});

test("the tutorial works from the first append to the failover", async (t) => {
  const shell = await Walkthrough.start();
  t.after(() => shell.close());
  await shell.follow(readFileSync("docs/start/tutorial.md", "utf8"));
  assert.match(await shell.run("ls"), /^data-3$/m);
});
