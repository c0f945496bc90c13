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

test("a file with a record that the topic would refuse appends nothing", async () => {
  await run("topic create strict --partitions 2 --max-record-bytes 1KiB --erase-deleted-keys on");
  await run("topic update strict --stamp-writer on");
  const json = (record: object) => `{"value":"a"}\n\n${JSON.stringify(record)}\n`;
  const dueIn = (days: number) => [
    { name: "proglog-not-before", value: `${(Date.now() + days * 86_400_000) * 1_000}` },
  ];
  for (const [content, flags, why] of [
    [`a\nb\n${"x".repeat(2_000)}`, "", /the record is \d+ bytes/],
    [`a\nb\n${"x".repeat(980)}\n`, "", /the record is \d+ bytes/],
    [`a\nb\n${"x".repeat(900)}\n`, `--id ${"i".repeat(100)}`, /the record is \d+ bytes/],
    [`k,v\n1,a\n2,${"x".repeat(2_000)}\n`, "--input csv", /the record is \d+ bytes/],
    ["a=1\nb=2\nc\n", "--key-separator =", /it has no key/],
    [json({ valeu: "b" }), "--input json", /"valeu"/],
    [json({ id: "i".repeat(300) }), "--input json", /its ID has 300 characters/],
    [json({ headers: [{ name: "proglog-x", value: "" }] }), "--input json", /proglog-/],
    [json({ headers: dueIn(40) }), "--input json", /max-delay of 30d/],
    [
      json({ key: "k", deletion: true, headers: dueIn(1) }),
      "--input json",
      /a tombstone cannot be delayed/,
    ],
  ] as const) {
    const command = `produce strict ${file("lines", content)} --batch-records 1 ${flags}`;
    const { stderr } = await run(command.trim(), 1);
    assert.match(stderr, /line 3 of .*Nothing was appended/s);
    assert.match(stderr, why);
  }
  const keyed = file("keyed", `=no key\n${[..."abcdefgh"].map((key) => `${key}=1\n`).join("")}`);
  const { stderr } = await run(`produce strict ${keyed} --key-separator = --partition 0`, 1);
  assert.match(stderr, /belongs to partition 1.*Nothing was appended/s);
  assert.equal((await run("consume strict")).stdout, "");
});

test("JSON that spans lines and CSV are appended as lines only on request", async () => {
  await run("topic create whole");
  const [array, table] = [file("b.json", '[\n  {"a": 1}\n]\n'), file("b.csv", "k,v\na,b\n")];
  assert.match((await run(`produce whole ${array}`, 1)).stderr, /jq -c.*--input lines/);
  assert.match((await run(`produce whole ${table}`, 1)).stderr, /--input csv.*--input lines/);
  await run(`produce whole ${table} --input lines`);
  await run(`produce whole ${table} --key-separator ,`);
  await run(`produce whole ${file("b.txt", "Hello, Ann\nHello, Bob\n")}`);
  assert.equal((await run("consume whole")).stdout, "k,v\na,b\nv\nb\nHello, Ann\nHello, Bob\n");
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
