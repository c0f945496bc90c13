// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

let dir = "";
let server: LocalServer;
before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"));
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

const run = (args: string, input = "") => server.run(args.split(" "), input);

test("produce --unchanged-since appends only while nobody else has written the key", async () => {
  assert.equal((await run("produce default --key alice -m 100")).code, 0);
  assert.equal((await run("produce default --key bob -m 50")).code, 0);
  const first = await run("produce default --key alice -m 90 --unchanged-since 1");
  assert.deepEqual(
    [first.code, first.stderr],
    [0, "proglog: Produced 1 record to default, offset 2\n"],
  );
  const changed = await run("produce default --key alice -m 80 --unchanged-since 1");
  assert.equal(changed.code, 4);
  assert.deepEqual(changed.stderr.split(/\n */).slice(0, 2), [
    'proglog: Cannot append to topic "default": key "alice" has a record at offset 2, expected none since offset 1',
    "Read the keys again with proglog latest, and retry if the append still applies.",
  ]);
  const second = "--unchanged-key bob --unchanged-key alice --unchanged-since 2";
  assert.match((await run(`produce default -m x ${second}`)).stderr, /: key "alice" has a record/);
  const ahead = await run("produce default --key alice -m 80 --unchanged-since 99");
  assert.equal(ahead.code, 4);
  assert.match(
    ahead.stderr,
    /^proglog: Cannot append to topic "default": --unchanged-since must be between 0 and 3, got 99\n.*proglog latest/,
  );
  assert.doesNotMatch(changed.stderr + ahead.stderr, /GetLatest/);
  const both = "--unchanged-key alice --unchanged-key bob";
  assert.equal((await run(`produce default -m x ${both} --unchanged-since 2`)).code, 4);
  assert.equal((await run(`produce default -m x ${both} --unchanged-since 3`)).code, 0);
});

test("under a condition all lines are one batch, or nothing is appended", async () => {
  const condition = "--key carol --unchanged-since 0";
  const many = await run(`produce default --batch-records 2 ${condition}`, "1\n2\n3\n");
  assert.equal(many.code, 1);
  assert.match(
    many.stderr,
    /more than 2 of these records .*Increase --batch-records.*\n.*Nothing was/,
  );
  const json = await run(
    "produce default --input json --unchanged-key carol --unchanged-since 0",
    '{"value":"1"}\nbad\n',
  );
  assert.equal(json.code, 1);
  assert.match(json.stderr, /Cannot read line 2 .*\n +Nothing was appended/);
  const whole = await run(`produce default ${condition}`, "1\n2\n3\n");
  assert.match(whole.stderr, /^proglog: Produced 3 records to default, offsets \d+-\d+\n$/);
});

test("a condition without a key or an offset is wrong usage", async () => {
  const alone = await run("produce default -m x --unchanged-key a");
  assert.deepEqual([alone.code, /add --unchanged-since OFFSET/.test(alone.stderr)], [2, true]);
  const keyless = await run("produce default -m x --unchanged-since 3");
  assert.deepEqual([keyless.code, /add --key or --unchanged-key/.test(keyless.stderr)], [2, true]);
});

test("a condition that has expired by one offset is not blamed on corruption", async () => {
  await run("topic create narrow --conflict-window-records 5");
  await run("produce narrow", "x\n".repeat(10));
  const { code, stderr } = await run("produce narrow --key k -m x --unchanged-since 4");
  assert.equal(code, 4);
  assert.match(stderr, /as far back as offset 4; --unchanged-since must be at least 5\n/);
});
