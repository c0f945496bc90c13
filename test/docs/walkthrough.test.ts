// @tiers ci
// @runtimes node
// @needs curl jq kcat
// @schedule real-timers

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Walkthrough } from "./walkthrough.ts";

// Goal: the commands of the README, the tutorial and the page on prefixes work, and print what those pages show.

test("the README's commands print what it shows", async (t) => {
  const shell = await Walkthrough.start();
  t.after(() => shell.close());
  const readme = readFileSync("README.md", "utf8");
  await shell.run("export PROGLOG_SERVER=127.0.0.1:8400");
  // `proglog serve` replaces the build and the other ways to start, which test/system/install/ covers.
  await shell.run("proglog serve --listen $PROGLOG_SERVER >log 2>&1 &");
  await shell.expect("proglog topic list >/dev/null", [], true);
  const [, examples = assert.fail("The README has no such section")] = readme.split(
    /^## (?:Append and read|Other ways to start)$/m,
  );
  await shell.follow(examples);
});

test("the pages on prefixes, lists and deletion print what they show", async (t) => {
  const shell = await Walkthrough.start();
  t.after(() => shell.close());
  await shell.run("export PROGLOG_SERVER=127.0.0.1:8400");
  await shell.run("proglog serve --listen $PROGLOG_SERVER >log 2>&1 &");
  await shell.expect("proglog topic list >/dev/null", [], true);
  for (const page of ["key-streams", "deletion"])
    await shell.follow(readFileSync(`docs/concepts/${page}.md`, "utf8"));
});

test("the tutorial works from the first append to the failover", async (t) => {
  const shell = await Walkthrough.start();
  t.after(() => shell.close());
  await shell.follow(readFileSync("docs/start/tutorial.md", "utf8"));
  assert.match(await shell.run("ls"), /^data-3$/m);
});
