// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: reading by key on the command line. Method: against a real server, and against one that has never heard of keys.
let dir = "";
let server: LocalServer;
before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"));
  await server.run(["topic", "create", "orders"]);
  for (const round of ["1", "2", "3"]) {
    for (const key of ["a", "b"]) {
      await server.run(["produce", "orders", "--key", key, "--message", `${key}${round}`]);
    }
  }
  const binary = JSON.stringify({ keyBase64: "/w==", value: "bytes" });
  await server.run(["produce", "orders", "--input", "json"], binary);
});
after(async () => {
  killLeftovers();
  await server.stop();
  removeDirectory(dir);
});

const consume = async (...args: string[]) => {
  const { code, stdout, stderr } = await server.run(["consume", "orders", ...args]);
  assert.equal(code, 0, stderr);
  return stdout.toString().trim().split("\n");
};

test("consume prints the records of a key, from any place and in both directions", async () => {
  assert.deepEqual(await consume("--key", "a"), ["a1", "a2", "a3"]);
  assert.deepEqual(await consume("--key", "a", "--offset", "-2"), ["a2", "a3"]);
  assert.deepEqual(await consume("--key", "b", "--offset", "2", "-n", "1"), ["b2"]);
  assert.deepEqual(await consume("-k", "a", "--newest-first", "-n", "2"), ["a3", "a2"]);
  assert.deepEqual(await consume("--newest-first", "--offset", "2"), ["b1", "a1"]);
  assert.deepEqual(await consume("--key-base64", "/w=="), ["bytes"]);
  assert.deepEqual(await consume("--key", "none"), [""]);
});

test("a key that looks like a pattern and has no records gets a hint, which lists the keys", async () => {
  const hint = /without wildcards.*: proglog consume orders --format '(.*)' \| sort -u\n$/;
  const { code, stdout, stderr } = await server.run(["consume", "orders", "--key", "a*"]);
  assert.deepEqual([code, stdout.length], [0, 0]);
  const [, format = ""] = hint.exec(stderr) ?? assert.fail(stderr);
  assert.deepEqual(await consume("--format", format, "-n", "3"), ["a", "b", "a"]);
  assert.equal((await server.run(["consume", "orders", "--key", "none"])).stderr, "");

  await server.run(["produce", "default", "--key", "a*", "--message", "literal"]);
  const literal = ["consume", "default", "--key", "a*", "-n", "1"];
  assert.equal((await server.run(literal)).stderr, "");
  assert.match((await server.run([...literal, "--follow"])).stderr, /without wildcards/);
});

test("newest first, too, only the records of the key count for -N", async () => {
  await server.run(["topic", "create", "runs"]);
  const lines = [..."aaaabbb"].map((key) => `${key} v\n`).join("");
  await server.run(["produce", "runs", "--key-separator", " "], lines);
  for (const [place, offsets] of [
    ["end", "3 2 1 0 "],
    ["-2", "1 0 "],
    ["-4", ""],
    ["-5", ""],
  ] as const) {
    const flags = ["--key", "a", "--offset", place, "--newest-first", "--format", "%o "];
    const { code, stdout } = await server.run(["consume", "runs", ...flags]);
    assert.deepEqual([code, stdout.toString()], [0, offsets], place);
  }
});

test("a followed key goes on with its own records only", async () => {
  const args = ["consume", "orders", "--key", "a", "--offset", "-1", "--follow", "-n", "3"];
  const tail = new CliProcess(args, { PROGLOG_SERVER: server.address });
  await tail.until(() => tail.stdout === "a3\n");
  for (const key of ["b", "a", "b", "a"]) {
    await server.run(["produce", "orders", "--key", key, "--message", `${key}4`]);
  }
  const { code, stdout } = await tail.ended;
  assert.deepEqual([code, stdout.toString()], [0, "a3\na4\na4\n"]);
});

test("each line of a file may begin with its own key", async () => {
  await server.run(["topic", "create", "keyed"]);
  const flags = ["produce", "keyed", "--key-separator"];
  // As a spreadsheet saves it: UTF-16 with tabs.
  const text = Buffer.from("\uFEFFMüller\tpaid\ta\n\tno key\n", "utf16le");
  assert.equal((await server.run([...flags, "\\t"], text)).code, 0);
  const { code, stderr } = await server.run(
    [...flags, "::", "-H", "n=v"],
    "a:::b\nwithout\nc::d\n",
  );
  assert.equal(code, 1);
  assert.match(
    stderr,
    /Cannot read line 2 of standard input: it has no key, .*\n.*Produced 1 record/,
  );
  const { stdout } = await server.run(["consume", "keyed", "--format", "%k|%v|%h\n"]);
  assert.equal(stdout.toString(), "Müller|paid\ta|\n|no key|\na|:b|n=v\n");
});

test("the byte-order marks of concatenated files enter no key or value, unless lines are asked for as they are", async () => {
  await server.run(["topic", "create", "joined"]);
  const joined = "\uFEFFann:1\n\uFEFF\uFEFFann:2\n";
  const separated = ["--key-separator", ":"];
  await server.run(["produce", "joined", ...separated], joined);
  await server.run(["produce", "joined", ...separated], Buffer.from(joined, "utf16le"));
  await server.run(["produce", "joined"], joined);
  await server.run(["produce", "joined", "--input", "lines"], joined);
  const { stdout } = await server.run(["consume", "joined", "--format", "%k|%v "]);
  assert.equal(`${stdout}`, "ann|1 ann|2 ann|1 ann|2 |ann:1 |ann:2 |ann:1 |\uFEFF\uFEFFann:2 ");
});

test("blank lines at the end fail no import, and are records only where lines are values", async () => {
  const formats = [
    [["--key-separator", ":"], "a:1", 1],
    [["--input", "json"], '{"value":"1"}', 1],
    [["--key-field", "id"], '{"id":"a"}', 1],
    [["--input", "kcat"], '{"payload":"1"}', 1],
    [["--key-column", "id"], "id,n\na,1", 1],
    [["--key-column", "id"], "id\na", 1],
    [["--input", "csv", "--columns", "id,n"], "a,1", 1],
    [["--input", "tsv"], "id\tn\na\t1", 1],
    [["--key", "a"], "1", 3],
  ] as const;
  await server.run(["topic", "create", "blank"]);
  for (const [flags, content, count] of formats) {
    for (const end of ["\n", "\r\n"]) {
      const input = `${content}\n\n \n`.replaceAll("\n", end);
      const { code, stderr } = await server.run(["produce", "blank", ...flags], input);
      assert.equal(code, 0, `${flags}: ${stderr}`);
      assert.match(stderr, new RegExp(`Produced ${count} record`), `${flags}`);
    }
  }
  const keyed = ["produce", "blank", "--key-separator", ":"];
  assert.match((await server.run(keyed, "a:1\n\n\x01\n")).stderr, /line 3 .* it has no key/);
  assert.equal((await server.run([...keyed, "--message", ""])).code, 1);
});

test("latest prints the last record of each key, and says as of when", async () => {
  const { stdout, stderr } = await server.run(
    ["latest", "orders", "--key", "b", "--key", "none", "--key-base64", "/w=="].concat(
      "--format",
      "%k=%v\\n",
    ),
  );
  assert.match(stdout.toString(), /^b=b\d\n.*=bytes\n$/);
  assert.match(stderr, /^proglog: As of offset \d+; no record for 1 of 3 keys\n$/);
});

test("latest says which keys are deleted", async () => {
  await server.run(["topic", "create", "marks"]);
  const lines = '{"key":"a","deletion":true}\n{"key":"b"}\n{"keyBase64":"/w==","deletion":true}\n';
  await server.run(["produce", "marks", "--input", "json"], lines);
  const keys = ["-k", "a", "-k", "b", "--key-base64", "/w=="];
  const { code, stdout, stderr } = await server.run(["latest", "marks", ...keys]);
  assert.deepEqual([code, stdout.toString()], [0, "\n\n\n"]);
  assert.deepEqual(stderr.split("\n"), [
    'proglog: Key "a" is deleted: offset 0 is a tombstone',
    "proglog: Key /w== (base64) is deleted: offset 2 is a tombstone",
    "proglog: As of offset 3",
    "",
  ]);
});

test("keys that cannot be meant are refused before anything is asked", async () => {
  for (const [args, message] of [
    [["consume", "orders", "--key", ""], /--key: the key is empty/],
    [["consume", "orders", "--key-base64", "%"], /"%" is not base64/],
    [["consume", "orders", "--key", "a", "--key", "b"], /proglog latest/],
    [["consume", "orders", "--newest-first", "--follow"], /--newest-first with --follow/],
    [["latest", "orders"], /--key/],
  ] as const) {
    const { code, stderr } = await server.run(args);
    assert.equal(code, 2, stderr);
    assert.match(stderr, message);
  }
});
