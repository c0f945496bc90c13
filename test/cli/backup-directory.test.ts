// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { killLeftovers } from "../support/child-process/cli.ts";
import { RealServer } from "../support/child-process/serve.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { flipByte } from "./support/log-directory.ts";

let dir = "";
before(() => {
  dir = makeDirectory();
});
after(() => {
  killLeftovers();
  removeDirectory(dir);
});

const SMALL_JOURNAL = { "journal-file-bytes": "1MiB" };
const RECORDS = ["--offset", "start", "--format", "%o %d %v\\n"];

async function run(server: RealServer | LocalServer, line: string, input = ""): Promise<string> {
  const { code, stdout, stderr } = await server.run(line.split(" "), input);
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

/** The name, modification time and content of everything in a directory. */
function fingerprint(root: string): string[] {
  const names = ["", ...readdirSync(root, { recursive: true, encoding: "utf8" })];
  return names.sort().map((name) => {
    const stats = statSync(join(root, name));
    const content = stats.isFile() ? readFileSync(join(root, name)) : "";
    return `${name} ${stats.mtimeMs} ${createHash("sha1").update(content).digest("hex")}`;
  });
}

test("the survivor of three killed servers is restored with offsets, settings, groups and tokens", async () => {
  const [data, archive] = [join(dir, "survivor"), join(dir, "rescue")];
  const secret = join(dir, "secret");
  writeFileSync(secret, (await runCli(["cluster", "secret"])).stdout);
  const flags = ["--journal-file-bytes", "1MiB", "--cluster-secret-file", secret];
  const first = await RealServer.start(join(dir, "lost-1"), flags);
  const [second, survivor] = await Promise.all(
    [join(dir, "lost-2"), data].map((path) =>
      RealServer.start(path, [...flags, "--join", first.address]),
    ),
  );
  assert.ok(second && survivor);
  await run(first, "topic create orders --retention-age 30d");
  const hasVoters = async (topic: string) =>
    (await run(first, `topic describe ${topic}`)).match(/:\d+ +(voter|leader)/g)?.length === 3;
  await eventually(
    "all voters",
    async () => (await hasVoters("orders")) && (await hasVoters("default")),
  );
  await eventually(
    "a healthy cluster",
    async () => (await first.run(["cluster", "status", "--check"])).code,
    { is: 0 },
  );
  // From here on the survivor is part of every majority.
  await second.kill();
  const lines = Array.from({ length: 100 }, (_, at) => `${at}\n`).join("");
  await run(first, "produce orders", lines);
  await run(first, "topic trim orders --before 90 --yes");
  await run(first, "group create orders billing --offset 95");
  await run(first, "consume orders --group billing -n 2");
  const token = (await run(first, "token create reader --may consume --topic *")).trim();
  await run(first, "produce orders -m last");
  const expected = (await first.run(["consume", "orders", ...RECORDS])).stdout.toString();
  assert.match(expected, /^90 .*\n100 \S+ last\n$/s);

  const refused = await runCli(["backup", archive, "--from-dir", data]);
  assert.notEqual(refused.code, 0);
  assert.match(refused.stderr, new RegExp(`in use by process ${survivor.process.child.pid}`));
  await Promise.all([first.kill(), survivor.kill()]);
  const untouched = fingerprint(data);
  const saved = await runCli(["backup", archive, "--from-dir", data]);
  assert.equal(saved.code, 0, saved.stderr);
  assert.match(saved.stdout.toString(), /^orders {2}offsets 90 to 101 /m);
  assert.match(saved.stderr, /that the other servers acknowledged without this server/);
  assert.match(saved.stderr, /Topic orders: the last Raft entry has term [1-9]\d* and index [1-9]/);
  assert.deepEqual(fingerprint(data), untouched);

  const server = await LocalServer.start(join(dir, "new"), SMALL_JOURNAL);
  try {
    await run(server, /To restore this backup, run: proglog (.*)/.exec(saved.stderr)?.[1] ?? "");
    const asReader = (...args: string[]) => server.run(args, "", { PROGLOG_TOKEN: token });
    assert.equal((await asReader("consume", "orders", ...RECORDS)).stdout.toString(), expected);
    assert.match((await asReader("produce", "orders", "-m", "x")).stderr, /produce/);
    assert.equal(await server.nextOffset("orders"), 101);
    assert.match(await run(server, "topic get orders"), /30d/);
    assert.equal(await run(server, "consume orders --group billing -n 1"), "97\n");
  } finally {
    await server.stop();
  }
});

test("an old copy changes nothing of a newer archive, and a damaged topic does not stop the others", async () => {
  const [data, old, archive] = [join(dir, "data"), join(dir, "old"), join(dir, "archive")];
  let server = await LocalServer.start(data, SMALL_JOURNAL);
  await run(server, "topic create broken");
  await run(server, "produce broken -m damaged");
  await run(server, "produce default -m one");
  const brokenId = (await server.topicIds()).get("broken") ?? "";
  await server.stop();
  cpSync(data, old, { recursive: true });
  const store = join(old, "topics", brokenId, `${"0".repeat(20)}.log`);
  await flipByte(store, readFileSync(store).indexOf("damaged"));
  server = await LocalServer.start(data, SMALL_JOURNAL);
  await run(server, "produce default -m two");
  await run(server, "topic create newer");
  await run(server, `backup ${archive}`);
  await server.stop();
  assert.equal((await runCli(["backup", archive, "--from-dir", data])).code, 0);
  const earlier = readdirSync(archive)
    .filter((name) => !name.startsWith("."))
    .map((name) => join(archive, name));
  assert.equal(earlier.length, 2);
  const untouched = earlier.map(fingerprint);

  const args = ["backup", archive, "--from-dir", old, "--retention", "0s"];
  const { code, stderr } = await runCli(args);
  assert.equal(code, 1, stderr);
  assert.match(stderr, /Topic broken is not in the backup: .*Repair a copy/);
  const ahead = [...stderr.matchAll(/own archive has newer records of topic (\w+)/g)].map(
    ([, name]) => name,
  );
  assert.deepEqual(ahead, ["default", "broken", "newer"]);
  assert.deepEqual(earlier.map(fingerprint), untouched);
  assert.match((await runCli(args)).stdout.toString(), /^default {2}offsets 0 to 1 {2}0 ?B copied/);

  server = await LocalServer.start(join(dir, "restored"), SMALL_JOURNAL);
  try {
    const line = /from this backup afterwards, run: proglog (.*) --except/.exec(stderr)?.[1] ?? "";
    const partial = await server.run(line.split(" "));
    assert.equal(partial.code, 4);
    assert.match(partial.stderr, /Topic broken failed/);
    await run(server, `${line} --allow-missing`);
    assert.equal(await run(server, "consume default"), "one\n");
    assert.deepEqual([...(await server.topicIds()).keys()], ["default"]);
  } finally {
    await server.stop();
  }

  for (const [more, message] of [
    [[join(old, "inner/archive"), "--from-dir", old], /is inside the data directory/],
    [[archive, "--from-dir", old, "--server", "127.0.0.1:1"], /--from-dir with --server/],
    [[archive, "nothing", "--from-dir", old], /no topic "nothing"/],
    [[archive, "--from-dir", join(dir, "absent")], /no such directory/],
    [[archive, "--from-dir", join(old, "topics", brokenId)], /Specify the whole data directory/],
  ] as const) {
    const refused = await runCli(["backup", ...more]);
    assert.notEqual(refused.code, 0);
    assert.match(refused.stderr, message);
  }
});
