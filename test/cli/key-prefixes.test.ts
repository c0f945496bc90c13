// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { usesValues } from "../../src/cli/record-formats.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: reading, listing and deleting keys on the command line. Method: against a real server, with the same records in a
// topic with one partition and in one with several.

const TOPICS = { one: 1, many: 3 };
const KEYS = ["ann/a", "bob/a", "ann/b", "anna/a", "ann/c", "ann/a", "ann/d"];

let dir = "";
let server: LocalServer;

async function run(line: string | readonly string[], input = "", env = {}) {
  const args = typeof line === "string" ? line.split(" ") : line;
  const { code, stdout, stderr } = await server.run(args, input, env);
  assert.equal(code, 0, `${line}: ${stderr}`);
  return { stdout: `${stdout}`, stderr };
}

const linesOf = async (line: string, env = {}) =>
  (await run(line, "", env)).stdout.split("\n").slice(0, -1).join(" ");

before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"), {
    sync: "none",
    "retention-interval": "1s",
  });
  for (const [topic, partitions] of Object.entries(TOPICS)) {
    await run(`topic create ${topic} --partitions ${partitions}`);
    for (const [at, key] of KEYS.entries()) await run(`produce ${topic} -k ${key} -m v${at}`);
    await run(`produce ${topic} -k ann/c --delete`);
  }
});

after(async () => {
  await server.stop();
  removeDirectory(dir);
});

for (const topic of Object.keys(TOPICS)) {
  test(`consume reads a prefix of topic ${topic} from any place, in both directions`, async () => {
    const read = (flags: string) => linesOf(`consume ${topic} --format %v%D\\n ${flags}`);
    assert.equal(await read("--key-prefix ann/"), "v0 v2 v5 v6 deleted");
    assert.equal(await read("--key-prefix ann -n 4"), "v0 v2 v3 v5");
    assert.equal(await read("--key-prefix ann/ --newest-first"), "deleted v6 v5 v2 v0");
    assert.equal(await read("--key-prefix ann/ --offset -4"), "v2 v5 v6 deleted");
    assert.equal(await read("--key-prefix-base64 Ym9i"), "v1");
    assert.equal(await read("--key-prefix cy/"), "");
    const time = await linesOf(`consume ${topic} --key anna/a --format %d\\n`);
    assert.equal(await read(`--key-prefix ann/ --offset @${time} -n 2`), "v5 v6");
    assert.equal(await read(`--key-prefix ann/ --offset @${time} --newest-first`), "v2 v0");
    const cursor = await linesOf(`consume ${topic} --key-prefix ann/ -n 1 --format %c\\n`);
    assert.equal(await read(`--key-prefix ann/ --cursor ${cursor} -n 2`), "v2 v5");
  });

  test(`latest lists the keys of topic ${topic}, most recent first and without deleted ones`, async () => {
    const list = (flags: string) => linesOf(`latest ${topic} ${flags}`);
    assert.equal(await list("--key-prefix ann/"), "v6 v5 v2");
    assert.equal(await list("--all-keys --format %k\\n"), "ann/d ann/a anna/a ann/b bob/a");
    assert.equal(await list("--key-prefix ann -n 3 --format %V%k\\n"), "2ann/d 2ann/a 2anna/a");
    assert.equal(await list("--key-prefix ann -n 0"), "");
    const sorted = "--all-keys --order key --format %k\\n";
    assert.equal(await list(sorted), "ann/a ann/b ann/d anna/a bob/a");
    assert.equal(await list(`${sorted} --start-after ann/b -n 2`), "ann/d anna/a");
    const each = "-k bob/a -k none -k ann/a -k anna/a -k ann/d -k ann/b --format %k\\n";
    assert.equal(await list(each), "bob/a ann/a anna/a ann/d ann/b");
    assert.equal(
      await list("--key-prefix bob/ --format json"),
      await list("--key bob/a --format json"),
    );
    const partition = await list("--key bob/a --format %p\\n");
    const { stderr } = await run(`latest ${topic} --key-prefix bob/ --partition ${partition}`);
    assert.match(stderr, /^proglog: Listed 1 key as of offset \d+( of partition \d)?\n$/);
  });

  test(`a followed prefix of topic ${topic} continues with its own records`, async () => {
    await run(`produce ${topic} -k dee/0 -m 0`);
    const tail = linesOf(`consume ${topic} --key-prefix dee/ --follow -n 4`);
    await run(`produce ${topic} --key-separator =`, "deed=x\ndee/1=1\ndee/2=2\neve/=x\ndee/3=3");
    assert.deepEqual((await tail).split(" ").sort(), ["0", "1", "2", "3"]);
  });
}

test("a list continues over all pages", async () => {
  await run("topic create long --partitions 2");
  const keys = Array.from({ length: 2_200 }, (_, at) => `k${at}`);
  await run("produce long --key-separator =", [...keys, ...keys].join("=\n").concat("="));
  const { stdout, stderr } = await run("latest long --key-prefix k --format %k\\n");
  assert.deepEqual(stdout.trimEnd().split("\n").sort(), keys.sort());
  assert.equal(stderr, "proglog: Listed 2200 keys from 2 partitions\n");
});

test("a pattern that matches nothing gets a hint about prefixes", async () => {
  assert.match((await run("consume one --key ann/*")).stderr, /use --key-prefix/);
  assert.match((await run("consume one --key-prefix ann/*")).stderr, /has no wildcards/);
});

test("values are requested only if the format needs them", () => {
  const formats = ["text", "json", "%k %v", "%V", "%k\\n", "%%v", "\\\\%v"];
  assert.deepEqual(formats.map(usesValues), [true, true, true, true, false, false, true]);
});

test("flags that conflict with a prefix are refused", async () => {
  for (const [line, message] of [
    ["consume one --key a --key-prefix a", /Cannot use --key-prefix with --key:/],
    ["consume one --key-prefix a --key-prefix b", /several prefixes/],
    ["consume one --key-prefix a --group g", /Cannot use --key-prefix with --group/],
    ["consume many --key-prefix a --offset 1", /Add --partition N/],
    ["latest one --key-base64 YQ== --key-prefix=", /Cannot use --key-prefix with --key-base64/],
    ["latest one --key-prefix-base64 %", /--key-prefix-base64: "%" is not base64/],
    ["consume one --key-prefix=", /--key-prefix: the prefix is empty/],
    ["latest one --key-prefix=", /--key-prefix: the prefix is empty/],
    ["latest one --key-prefix-base64=", /--key-prefix-base64: the prefix is empty/],
    ["latest one --all-keys --key-prefix a", /Cannot use --all-keys with --key-prefix/],
    ["latest one --all-keys --server=", /--server: "" contains no address/],
    ["latest one --all-keys --start-after a", /Cannot use --start-after without --order key/],
    ["latest one --key a -n 1", /Cannot use --count without --key-prefix/],
  ] as const) {
    const { code, stderr } = await server.run(line.split(" "));
    assert.equal(code, 2, stderr);
    assert.match(stderr, message);
  }
});

test("a tombstone that leaves the history says so, and names a command that erases only it", async () => {
  await run("topic create chat --compaction-max-lag 1h --erase-deleted-keys off");
  await run("produce chat --key-separator =", "ann=1\nbob=2\nann=3\nbob=4");
  const deleted = await run("produce chat --key ann --delete");
  assert.equal(deleted.stdout, "");
  const advice = /leaves the history.*\n.*run: proglog (.*)\nproglog: Produced 1 record/;
  const [, remedy = ""] = advice.exec(deleted.stderr) ?? assert.fail(deleted.stderr);
  assert.doesNotMatch((await run("topic describe chat")).stdout, /^erasure/m);

  assert.match((await server.run(remedy.split(" "))).stderr, /also covers earlier tombstones/);
  await run(`${remedy} --yes`);
  const shows = (what: RegExp) =>
    eventually(`${what}`, async () => what.test((await run("topic describe chat")).stdout));
  await shows(/^erasure +1 tombstone waits for the erasure that is due at 20/m);
  const { status } = JSON.parse((await run("topic describe chat -o json")).stdout);
  assert.equal(status.keyErasure.waitingTombstones, 1);

  await run("topic update chat --compaction-max-lag 1s");
  await shows(/^erasure +nothing is waiting$/m);
  assert.equal(await linesOf("consume chat --format %k%v%D\\n"), "bob2 bob4 anndeleted");
  assert.doesNotMatch((await run("produce chat --key bob --delete")).stderr, /Warning/);
});

test("tombstones in any input are reported once", async () => {
  await run("topic create events --partitions 3 --erase-deleted-keys off");
  for (const [format, line] of [
    ["json", '{"key":"x","deletion":true}\n'],
    ["kcat", '{"key":"x","payload":null}\n'],
  ] as const) {
    const { stderr } = await run(`produce events --input ${format}`, line.repeat(2));
    assert.equal(stderr.match(/leaves the history/g)?.length, 1, stderr);
  }
  assert.doesNotMatch((await run("produce events --input json", '{"key":"x"}')).stderr, /Warning/);
});

test("a tombstone in a compacted topic causes no warning", async () => {
  await run("topic create state --partitions 2 --compaction on --erase-deleted-keys off");
  assert.doesNotMatch((await run("produce state -k a --delete")).stderr, /Warning/);
});

test("narrow permissions are enough to delete, read and list", async () => {
  const tokenOf = async (flags: string) => ({
    PROGLOG_TOKEN: (await run(`token create ${flags} --topic *`)).stdout.trim(),
  });
  const writer = await tokenOf("writer --may delete");
  const ann = await tokenOf("ann --may read --key ann/*");
  for (const topic of Object.keys(TOPICS)) {
    const { stderr } = await run(`produce ${topic} -k bob/a --delete`, "", writer);
    assert.doesNotMatch(stderr, /Warning/);
    assert.equal(await linesOf(`latest ${topic} --key-prefix ann/`, ann), "v6 v5 v2");
    assert.equal(await linesOf(`consume ${topic} --key-prefix ann/ --offset -3 -n 1`, ann), "v5");
    const refused = await server.run(["latest", topic, "--key-prefix", "ann"], "", ann);
    assert.deepEqual([refused.code, `${refused.stdout}`], [6, ""]);
  }
  const { code } = await server.run(["latest", "long", "--key-prefix", "ann/"], "", ann);
  assert.equal(code, 0);
});
