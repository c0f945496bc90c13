// @tiers ci
// @runtimes bun

// Goal: the commands treat a partitioned topic as one, and never pass off a part of it as the whole.
// Method: one server in this process. The partitions are also read one by one, through the API.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { partitionOfId, partitionOfKey } from "../../src/base/partitions.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { ignoreStalls } from "../support/stalls.ts";

const dir = makeDirectory();
let server: LocalServer;

before(async () => {
  server = await LocalServer.start(dir, { sync: "none" });
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

async function run(args: string, input = "", expected = 0) {
  const { code, stdout, stderr } = await server.run(args.split(" "), input);
  assert.equal(code, expected, stderr);
  return { stdout: stdout.toString(), stderr: stderr.replaceAll(/^proglog: /gm, "") };
}

/** The values in each partition. */
function valuesOf(topic: string, count: number): Promise<string[][]> {
  const read = async (_: unknown, partition: number) => {
    const response = await fetch(`http://${server.address}/proglog.v1.LogService/Consume`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ topic: `${topic}~${partition}`, offset: 0, maxRecords: 1_000 }),
    });
    const { records } = (await response.json()) as { records: { record: { value: string } }[] };
    return records.map(({ record }) => atob(record.value));
  };
  return Promise.all(Array.from({ length: count }, read));
}

const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);
const keyOf = (index: number) => `k${index % 97}`;
const placeOf = (key: string, count: number) => partitionOfKey(Buffer.from(key), count);
const keyedLines = (count: number) =>
  numbers(count)
    .map((index) => `${keyOf(index)}:${index}\n`)
    .join("");
const keyIn = (partition: number, count: number) =>
  keyOf(numbers(97).find((index) => placeOf(keyOf(index), count) === partition) ?? 0);

// The writer keeps a stream open for each of 4 partitions, and shares a few among 80.
for (const count of [4, 80]) {
  test(`produce puts each key in its own of ${count} partitions, in order`, async () => {
    await run(`topic create keyed${count} --partitions ${count}`);
    const produce = `produce keyed${count} --key-separator : --batch-records 3`;
    assert.match((await run(produce, keyedLines(500))).stderr, /500 records to \w+, in \d+ part/);
    const expected = numbers(count).map((partition) =>
      numbers(500)
        .filter((index) => placeOf(keyOf(index), count) === partition)
        .map(String),
    );
    assert.deepEqual(await valuesOf(`keyed${count}`, count), expected);
  });
}

test("produce spreads records without a key by batch, or by their IDs", async () => {
  await run("topic create spread --partitions 3");
  await run("produce spread --batch-records 2", "0\n1\n2\n3\n4\n5\n");
  assert.deepEqual((await valuesOf("spread", 3)).map(String).sort(), ["0,1", "2,3", "4,5"]);

  await run("topic create ids --partitions 3");
  await run("produce ids --id x", "a\nb\nc\nd\n");
  const again = await run("produce ids --id x", "a\nb\nc\nd\n");
  assert.equal(again.stderr, "Produced 0 records to ids; skipped 4 duplicates\n");
  assert.ok((await valuesOf("ids", 3))[partitionOfId("x 2", 3)]?.includes("c"));
});

test("produce lists the lines of a failed partition, and appends all others", async () => {
  await run("topic create partly --partitions 2 --max-delay 0");
  const late = { headers: [{ name: "proglog-not-before", value: "4102444800000000" }] };
  const records = numbers(6).map((index) => ({
    key: keyIn(index % 2, 2),
    value: String(index),
    ...(index === 3 && late),
  }));
  const input = records.map((record) => `${JSON.stringify(record)}\n`).join("");
  const { stderr } = await run("produce partly --input json", input, 1);
  assert.match(stderr, /Cannot append line 4 of standard input to partition 1 of partly/);
  assert.match(stderr, /In partition 1, lines 2, 4, 6 were not appended/);
  assert.match(stderr, /stopped after line 6\. All other lines up to there were appended/);
  assert.deepEqual(await valuesOf("partly", 2), [["0", "2", "4"], []]);
});

test("--partition and conditions apply to one partition", async () => {
  await run("topic create one --partitions 2");
  const [first, second] = [keyIn(0, 2), keyIn(1, 2)];
  const placed = await run("produce one --partition 1 -m a");
  assert.equal(placed.stderr, "Produced 1 record to one, partition 1, offset 0\n");
  await run("produce one --partition 2 -m a", "", 3);
  await run("produce default --partition 1 -m a", "", 3);
  await run(`produce one --partition 1 --key ${first} -m a`, "", 2);
  const mixed = await run("produce one~1 --key-separator :", `${second}:b\n${first}:c\n`, 1);
  assert.match(mixed.stderr, /line 2 .* belongs to partition 0, not to partition 1\s+Produced 1 /);

  await run(`produce one --key ${first} --unchanged-since 0 -m d`);
  await run(`produce one --key ${first} --unchanged-since 0 -m e`, "", 4);
  const both = `produce one --key ${first} --unchanged-key ${second} --unchanged-since 2 -m f`;
  assert.match((await run(both, "", 2)).stderr, new RegExp(`"${first}" and "${second}"`));
  assert.deepEqual(await valuesOf("one", 2), [["d"], ["a", "b"]]);

  await run("topic create free --partitions 2 --partitioning client");
  const condition = `produce free --key ${first} --unchanged-since 0 -m g`;
  assert.match((await run(condition, "", 2)).stderr, /Add --partition N/);
  await run(`${condition} --partition 1`);
  assert.deepEqual(await valuesOf("free", 2), [[], ["g"]]);
});

test("bench appends to the partitions of its topic", async () => {
  const { stdout } = await run("bench --partitions 3 --rate 30 --duration 1s -o json");
  assert.equal(JSON.parse(stdout).partitions, 3);
});

const linesOf = ({ stdout }: { readonly stdout: string }) => stdout.split("\n").slice(0, -1);

test("consume merges all partitions, and resumes from a cursor without a gap or a repeat", async () => {
  await run("topic create merged --partitions 4");
  await run("produce merged --key-separator : --batch-records 7", keyedLines(200));
  const file = join(dir, "cursor");
  const resume = `consume merged --cursor-file ${file} --format %p:%k:%v\\n`;
  const seen = [...linesOf(await run(`${resume} -n 63`)), ...linesOf(await run(resume))];
  assert.equal((await run(resume)).stdout, "");
  await run("produce merged --key k5 -m 200");
  assert.deepEqual(linesOf(await run(`${resume} --follow -n 1`)), [`${placeOf("k5", 4)}:k5:200`]);
  const byKey = (lines: string[]) => Map.groupBy(lines, (line) => line.split(":")[1]);
  const all = numbers(200).map((index) => `${placeOf(keyOf(index), 4)}:${keyOf(index)}:${index}`);
  assert.deepEqual(byKey(seen), byKey(all));

  const cursor = linesOf(await run("consume merged -n 150 --format %c\\n")).at(-1);
  assert.equal(linesOf(await run(`consume merged --cursor ${cursor}`)).length, 51);
  await run(`consume keyed4 --cursor ${cursor}`, "", 3);
  await run(`consume default --cursor ${cursor}`, "", 3);
});

test("consume selects by partition, key, count and time, and refuses what needs a partition", async (t) => {
  // The merge by time waits only a second for the page of a partition.
  ignoreStalls(t);
  await run("topic create chosen --partitions 3 --partitioning client");
  for (const index of numbers(6)) {
    await run(`produce chosen --partition ${index % 3} --key k${index % 2} -m ${index}`);
  }
  const read = async (flags: string) => linesOf(await run(`consume chosen ${flags}`)).join("");
  assert.equal(await read("--key k1"), "135");
  assert.equal(await read("--offset -4"), "2345");
  assert.equal(await read("--newest-first -n 3"), "543");
  const [, back] = linesOf(await run("consume chosen --newest-first --format %c\\n"));
  assert.equal(await read(`--newest-first --cursor ${back}`), "3210");
  assert.equal(await read(`--newest-first --cursor ${back} --partition 1`), "1");
  assert.equal(await read("--newest-first --offset start"), "");
  assert.equal(await read("--partition 1 --offset 1"), "4");
  const [, , third] = linesOf(await run("consume chosen --format json")).map((one) =>
    JSON.parse(one),
  );
  assert.deepEqual([third.partition, third.offset, third.value], [2, 0, "2"]);
  assert.equal(await read(`--offset @${third.time}`), "2345");
  assert.match((await run("consume chosen --offset 1", "", 2)).stderr, /Add --partition N/);
  assert.equal((await run("latest chosen --key k0 --key k1 --format %p%v")).stdout, "1425");
  assert.equal((await run("latest chosen --key k1 --partition 2 --format %p%v")).stdout, "25");
  const ofOne = await read("--partition 1 -n 1 --format %c\\n");
  assert.match((await run(`consume chosen --cursor ${ofOne}`, "", 2)).stderr, /--partition 1/);
  assert.equal(await read(`--cursor ${ofOne} --partition 1`), "4");
  assert.deepEqual(linesOf(await run("consume keyed4 --key k3 --offset -2")), ["391", "488"]);
});

test("a topic with one partition has cursors too, and its JSON has no partition", async () => {
  await run("produce default", "a\nb\nc\n");
  const resume = `consume default --cursor-file ${join(dir, "single")}`;
  assert.equal((await run(`${resume} -n 2 --format %p%v`)).stdout, "0a0b");
  assert.match((await run(`${resume} --format json`)).stdout, /^\{"offset":2,[^\n]*\n$/);
  assert.doesNotMatch((await run("topic get default")).stdout, /partition/);
});

test("an empty --cursor-file is refused before a record is printed", async () => {
  await run("topic create unsaved");
  await run("produce unsaved", "a\n");
  const { code, stdout, stderr } = await server.run(["consume", "unsaved", "--cursor-file", ""]);
  assert.deepEqual([code, stdout.toString()], [2, ""]);
  assert.match(stderr, /--cursor-file: the path is empty/);
});

test("the topic commands show a partitioned topic as one, and trim all of it", async () => {
  await run("topic create --partitions 2 -- -Wide_");
  assert.match((await run("topic get -Wide_", "", 2)).stderr, /-- -Wide_/);
  await run("produce --batch-records 2 -- -Wide_", "a\nb\nc\n");
  const { stdout } = await run("topic describe -- -Wide_");
  assert.match(stdout, /^records +3$/m);
  assert.match(stdout, /^PARTITION +FIRST +NEXT.*\n0 +0 +[12] .*\n1 +0 +[12] /m);
  assert.match((await run("topic list --prefix=-")).stdout, /PARTITIONS\n-Wide_ .* 2\n$/);
  assert.match((await run("topic trim --before 1 --yes -- -Wide_", "", 2)).stderr, /--partition N/);
  await run("topic trim --before end --yes -- -Wide_");
  assert.equal((await run("consume -- -Wide_")).stdout, "");
  await run("topic delete --yes -- -Wide_~1", "", 2);
  await run("topic delete --yes -- -Wide_");
});
