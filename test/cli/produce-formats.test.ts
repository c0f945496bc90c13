// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { sharedServer } from "./support/shared-server.ts";

const { run, file } = sharedServer();

test("rows of CSV work with partitions, headers and IDs", async () => {
  await run("topic create rows --partitions 3");
  const command = `produce rows ${file("a.csv", "k;n\na;1\n;2\na;3\n")} --key-column k -H h=v --id x`;
  assert.match((await run(command)).stderr, /The key was empty in 1 record/);
  await run(command);
  const { stdout } = await run("consume rows --key a --format %v%h\\n");
  assert.match(stdout, /^\{"k":"a","n":"1"\}h=v,.*\n\{"k":"a","n":"3"\}h=v,.*\n$/);
});

test("an invalid line keeps a whole file out of the topic, and only the rest of standard input", async () => {
  const content = '{"k":1}\n\n{"k"\n{"k":2}\n';
  const { stderr } = await run(`produce default ${file("a.json", content)} --key-field k`, 1);
  assert.match(stderr, /line 3 of .*\n +Nothing was appended/);
  const piped = await run("produce default --key-field k", 1, content);
  assert.match(piped.stderr, /line 3 of standard input.*\n +Produced 1 record/);
  assert.equal((await run("consume default")).stdout, '{"k":1}\n');
});

test("a row that is too large is named by its line", async () => {
  await run("topic create small --max-record-bytes 1KiB");
  const content = `a,b\n1,"x\ny"\n\n2,${"z".repeat(2_000)}\n`;
  assert.match((await run("produce small --input csv", 1, content)).stderr, /append line 5 of/);
});

test("flags that do not fit the input are refused", async () => {
  for (const [flags, why, code = 2] of [
    ["--input kcat --key a", /--key with --input kcat/],
    ["--key-field a --key b", /only one/],
    ["--separator ;", /applies to --input csv/],
    ["--columns a,b", /--columns alone: .*Add --input csv/],
    ["--columns a,b --key-field a", /with --key-field, which implies --input ndjson/],
    ["--format csv", /Use --input FORMAT/],
    ["--input csv --separator ab", /one character/],
    ["--encoding ansi", /unknown encoding "ansi"/],
    ['--input json -m {"topic":"t","payload":""}', /Use --input kcat/, 1],
  ] as const) {
    assert.match((await run(`produce default ${flags}`, code)).stderr, why);
  }
});
