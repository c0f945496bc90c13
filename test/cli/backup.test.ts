// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { emptyBlock } from "../../src/archive/format/slices.ts";
import { KIB } from "../../src/base/units.ts";
import { remoteTarget, remoteTopic } from "../../src/cli/backup/backup-client.ts";
import { PRODUCER_ID } from "../../src/topics/definitions/names.ts";
import { PRODUCERS_MAX } from "../../src/topics/producers/producer-slots.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { killLeftovers } from "../support/child-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { applyCommand } from "../topics/state/apply-command.ts";

// Goal: backups and restores by the command line alone. Method: a server with topics, and another one, empty.
let dir = "";
let server: LocalServer;
let other: LocalServer;
before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"));
  other = await LocalServer.start(join(dir, "other"));
});
after(async () => {
  killLeftovers();
  await server.stop();
  await other.stop();
  removeDirectory(dir);
});

async function run(on: LocalServer, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await on.run(args);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

/** Offset, append time, key, value and headers of every record. */
function contentOf(on: LocalServer, topic: string): Promise<string> {
  return run(on, "consume", topic, "--offset", "start", "--format", "json");
}

test("a backup of all topics is restored elsewhere, and its groups go on where they were", async () => {
  const archive = join(dir, "archive");
  await run(server, "topic", "create", "orders", "--max-segment-records", "10");
  const lines = Array.from({ length: 50 }, (_, at) => {
    return JSON.stringify({
      key: `k${at % 3}`,
      value: `${at}`,
      headers: [{ name: "at", value: `${at}` }],
    });
  });
  const produced = await server.run(["produce", "orders", "--input", "json"], lines.join("\n"));
  assert.equal(produced.code, 0, produced.stderr);
  await run(server, "group", "create", "orders", "g", "--offset", "start");
  await run(server, "consume", "orders", "--group", "g", "--count", "20");
  await server.run(["produce", "default"], "one\ntwo\n");
  const secret = await run(
    server,
    "token",
    "create",
    "reader",
    "--may",
    "consume",
    "--topic",
    "orders",
  );

  assert.equal(
    await run(server, "backup", archive),
    "default  offsets 0 to 2  37B copied\norders  offsets 0 to 50  1.0KiB copied\n",
  );
  assert.match(
    await run(server, "backup", archive),
    /^default .* 0B copied\norders .* 0B copied\n$/,
  );
  assert.equal(
    (await run(other, "restore", archive)).replaceAll(/ {2}checksum [0-9a-f]{8}/g, ""),
    "default  offsets 0 to 2  2 records restored  2 verified\norders  offsets 0 to 50  50 records restored  50 verified\n",
  );
  for (const topic of ["default", "orders"]) {
    assert.equal(await contentOf(other, topic), await contentOf(server, topic));
  }
  assert.match(await run(other, "consume", "orders", "--group", "g", "--count", "1"), /^20\n$/);
  await other.run(["produce", "orders"], "next\n");
  assert.equal(await other.nextOffset("orders"), 51);
  assert.match(await run(other, "topic", "get", "orders"), /max-segment-records +10/);
  const reading = ["consume", "orders", "--offset", "50", "--count", "1"];
  const read = await other.run(reading, "", { PROGLOG_TOKEN: secret.trim() });
  assert.equal(read.stdout.toString(), "next\n", read.stderr);
  const refused = await other.run(["topic", "delete", "orders", "--yes"], "", {
    PROGLOG_TOKEN: secret.trim(),
  });
  assert.equal(refused.code, 6);
});

test("a backup by somebody who sees one topic leaves the list of all as it is", async () => {
  const archive = join(dir, "shared");
  await run(server, "topic", "create", "hidden");
  await run(server, "backup", archive);
  const grants = ["--may", "consume", "--topic", "orders"];
  const secret = await run(server, "token", "create", "one-topic", ...grants);
  const partial = await server.run(["backup", archive], "", { PROGLOG_TOKEN: secret.trim() });
  assert.deepEqual([partial.code, partial.stdout.toString().slice(0, 6)], [0, "orders"]);
  assert.match(partial.stderr, /Tokens and grants are not in the backup/);
  const third = await LocalServer.start(join(dir, "third"));
  try {
    const restored = await run(third, "restore", archive);
    assert.deepEqual(restored.match(/^\w+/gm), ["default", "hidden", "orders"]);
  } finally {
    await third.stop();
  }
});

test("--until restores the topic that had the name at that time", async () => {
  const archive = join(dir, "again");
  await run(server, "topic", "create", "again");
  await server.run(["produce", "again"], "old\n");
  await run(server, "backup", archive);
  const until = new Date().toISOString();
  await run(server, "topic", "delete", "again", "--yes");
  await run(server, "topic", "create", "again");
  await server.run(["produce", "again"], "new\n");
  await run(server, "backup", archive);
  await run(server, "restore", archive, "again", "--as", "again-old", "--until", until);
  await run(server, "restore", archive, "again", "--as", "again-new");
  const contentBy = (topic: string) => run(server, "consume", topic, "--offset", "start");
  assert.deepEqual(
    [await contentBy("again-old"), await contentBy("again-new")],
    ["old\n", "new\n"],
  );
});

test("a restore says what it has left out", async () => {
  const archive = join(dir, "trimmed");
  await run(server, "topic", "create", "trimmed", "--max-segment-records", "1");
  await server.run(["produce", "trimmed"], "a\nb\n");
  await run(server, "backup", archive, "trimmed");
  await server.run(["produce", "trimmed"], "c\n");
  const until = new Date().toISOString();
  const restore = ["restore", archive, "trimmed", "--as", "trimmed-2"];
  assert.equal((await server.run(restore)).stderr, "");
  const again = await server.run(restore);
  assert.match(again.stderr, /Topic trimmed-2 was already restored from this archive/);
  assert.equal(again.code, 0);
  await run(server, "topic", "trim", "trimmed", "--before", "3", "--yes");
  for (const record of ["d\n", "e\n"]) {
    await server.run(["produce", "trimmed"], record);
    await run(server, "backup", archive, "trimmed", "--retention", "0s");
  }
  const early = ["restore", archive, "trimmed", "--as", "trimmed-3", "--until", until];
  const refused = await server.run(early);
  assert.equal(refused.code, 4);
  const [, offered = ""] =
    /exactly as it was at another time.* --until (\S+)/.exec(refused.stderr) ?? [];
  assert.doesNotMatch(await run(server, "topic", "list"), /trimmed-3/);
  await run(server, ...restore.slice(0, -1), "trimmed-4", "--until", offered);
  assert.equal(await run(server, "consume", "trimmed-4", "--offset", "start"), "a\nb\n");
  const { code, stderr } = await server.run([...early, "--inexact"]);
  assert.equal(code, 0);
  assert.match(stderr, /may differ .* the records at offsets 2 to 2 may have been appended/);
  const late = await server.run([...restore.slice(0, -1), "trimmed-5", "--until", "2100-01-01"]);
  assert.match(late.stderr, /restored to its last backup, at 20.*no later change/);
});

test("a topic's state may be larger than a request", async () => {
  const state = PartitionState.empty({});
  for (let at = 0; at < PRODUCERS_MAX; at += 1) {
    const producerId = `${at}`.padEnd(PRODUCER_ID.max, "x");
    applyCommand(state, { kind: "open", clockUs: 1, producerId }, at + 2);
  }
  const archived = { timeUs: 1, startOffset: 0, nextOffset: 0, topicsMade: 1 };
  const bytes = state.encode();
  assert.ok(bytes.length > 256 * KIB);
  const limited = await LocalServer.start(join(dir, "limited"), { "request-bytes-max": "270KiB" });
  try {
    const transport = createGrpcTransport({ baseUrl: `http://${limited.address}` });
    const limits = { timeoutMs: 10_000, signal: new AbortController().signal };
    const target = remoteTarget(transport, false, limits);
    await target.begin("large", { ...archived, bytes });
    await target.restore("c/1", emptyBlock(0));
    await target.end("c/1", 0, { ...archived, bytes });
    const restored = await remoteTopic(transport, "large", limits).capture();
    assert.equal(PartitionState.decode(restored.state).producerCount, PRODUCERS_MAX);
  } finally {
    await limited.stop();
  }
});

test("a copy under another name has no retention or compaction, and the original name has both", async () => {
  const limits = ["--retention-age=1s", "--retention-bytes=1MiB", "--compaction=on"];
  const settingsOf = async (topic: string) => {
    const { stdout } = await server.run(["topic", "get", topic, "-ojson"]);
    const { topic: found, partitions = [] } = JSON.parse(`${stdout}`);
    assert.ok(partitions.every((one: { settingsDiffer?: boolean }) => !one.settingsDiffer));
    const { retentionAge, retentionBytes, compaction, eraseDeletedKeys } = found.effectiveSettings;
    return [retentionAge, retentionBytes, compaction, eraseDeletedKeys];
  };
  for (const count of [1, 2]) {
    const name = `short${count}`;
    const archive = join(dir, name);
    const flags = [...limits, "--erase-deleted-keys=on", `--partitions=${count}`];
    await run(server, "topic", "create", name, ...flags);
    await server.run(["produce", name, "--key=k"], "a\nb\n");
    await run(server, "backup", archive, name);
    await run(server, "topic", "delete", name, "--yes");
    await new Promise((resolve) => setTimeout(resolve, 1_100));
    const copy = await server.run(["restore", archive, name, "--as", `${name}-copy`]);
    assert.equal(copy.code, 0);
    assert.doesNotMatch(copy.stderr, /retention/);
    assert.deepEqual(await settingsOf(`${name}-copy`), ["0s", "0", false, true]);
    assert.equal(`${(await server.run(["consume", `${name}-copy`])).stdout}`, "a\nb\n");
    const same = ["restore", archive, name, "--as", name];
    assert.match((await server.run(same)).stderr, /its retention will remove up to 2 records/);
    await run(server, ...same, "--yes");
    assert.deepEqual(await settingsOf(name), ["1s", "1048576", true, true]);
    // A later restore of all topics would ask about its expired records.
    await run(server, "topic", "delete", name, "--yes");
  }
});

test("--until does not bring back a token that was revoked since", async () => {
  const archive = join(dir, "revoked");
  const grants = ["--may", "consume", "--topic", "orders"];
  for (const name of ["kept", "leaked"]) await run(server, "token", "create", name, ...grants);
  await run(server, "access", "grant", "cert:billing", ...grants);
  await run(server, "backup", archive);
  const until = new Date().toISOString();
  await run(server, "token", "revoke", "leaked");
  await run(server, "backup", archive);
  const fourth = await LocalServer.start(join(dir, "fourth"));
  try {
    const first = await fourth.run(["restore", archive, "--until", until]);
    assert.equal(first.code, 0, first.stderr);
    assert.match(first.stderr, /Restoring tokens "kept", "one-topic", "reader"\n/);
    assert.match(first.stderr, /Restoring the grants of "cert:billing"\n.*valid again/);
    assert.match(first.stderr, /Access control is now on/);
    const tokens = await run(fourth, "token", "list");
    assert.match(tokens, /^kept /m);
    assert.doesNotMatch(tokens, /leaked/);
    // As after a restore that was cut off.
    await run(fourth, "token", "revoke", "kept");
    const left = await fourth.run(["restore", archive, "--until", until]);
    assert.match(
      left.stderr,
      /this cluster has its own\. To add the missing ones, run: .* --access/,
    );
    assert.doesNotMatch(await run(fourth, "token", "list"), /^kept /m);
    const added = await fourth.run(["restore", archive, "--until", until, "--access"]);
    assert.match(added.stderr, /Restoring tokens "kept"\n.*valid again/);
    assert.match(await run(fourth, "token", "list"), /^kept /m);
  } finally {
    await fourth.stop();
  }
});

test("restore names the other topics of a name, and says when a topic did not exist yet", async () => {
  const archive = join(dir, "namesakes");
  const early = new Date().toISOString();
  for (const value of ["first", "second"]) {
    await run(server, "topic", "create", "twice");
    await run(server, "produce", "twice", "-m", value);
    await run(server, "backup", archive, "twice");
    await run(server, "topic", "delete", "twice", "--yes");
  }
  const last = await other.run(["restore", archive, "twice"]);
  assert.match(last.stderr, /other topics with this name:\n {2}ID \d+ was last saved at \d{4}-/);
  assert.doesNotMatch(last.stderr, /did not exist/);
  const tooEarly = await other.run(["restore", archive, "twice", "--as=early", "--until", early]);
  assert.match(tooEarly.stderr, /Topic twice did not exist at .*: it was created at \d{4}-/);
});

test("restore ignores the empty archive of the cluster that it restores to, and no other", async () => {
  const archive = join(dir, "with-empty");
  const fresh = await LocalServer.start(join(dir, "fresh"));
  try {
    await run(server, "topic", "create", "shared");
    await run(server, "backup", archive, "shared");
    await run(fresh, "backup", archive);
    assert.match((await other.run(["restore", archive])).stderr, /several clusters/);
    assert.match(await run(fresh, "restore", archive, "shared"), /^shared /);
  } finally {
    await fresh.stop();
  }
});

test("a restore of everything names what is damaged or missing, and revives no token unasked", async () => {
  const archive = join(dir, "damaged");
  const source = await LocalServer.start(join(dir, "damaged-source"));
  const target = await LocalServer.start(join(dir, "damaged-target"));
  try {
    for (const topic of ["gone", "cut", "headless", "whole"])
      await run(source, "topic", "create", topic);
    await run(source, "token", "create", "leaked", "--may", "consume", "--topic", "whole");
    await run(source, "backup", archive);
    await run(source, "token", "revoke", "leaked");
    for (const topic of ["cut", "headless", "whole"])
      await run(source, "produce", topic, "-m", "x");
    await run(source, "backup", archive);
    const ids = await source.topicIds();
    const cluster = join(archive, readdirSync(archive).find((name) => !name.startsWith(".")) ?? "");
    const directoryOf = (topic: string) => join(cluster, "topics", ids.get(topic) ?? "");
    const newestIn = (heads: string) => join(heads, readdirSync(heads).toSorted().at(-1) ?? "");
    rmSync(directoryOf("gone"), { recursive: true });
    rmSync(newestIn(join(directoryOf("headless"), "heads")));
    truncateSync(newestIn(join(directoryOf("cut"), "heads")), 0);
    truncateSync(newestIn(join(cluster, "cluster/heads")), 100);

    await run(target, "token", "create", "own", "--may", "admin");
    const listed = await target.run(["restore", archive, "--list"]);
    assert.match(listed.stdout.toString(), /^cut .* yes\n.*\nwhole .* no\n/m);
    assert.match(listed.stderr, /newest list .* is damaged.*\n.*"gone" .* there is no backup/);
    const strict = await target.run(["restore", archive, "-o", "json"]);
    assert.equal(strict.code, 1);
    assert.match(
      strict.stdout.toString(),
      /"topic":"whole".*"verified":"records","verifiedRecords":"1"/,
    );
    for (const problem of [
      /Topic gone failed/,
      /Topic cut failed/,
      /grants were not restored/,
      /topic headless up to offset 0/,
    ])
      assert.match(strict.stderr, problem);
    assert.match(await run(target, "restore", archive, "--inexact"), /^cut {2}offsets 0 to 0/m);
    assert.doesNotMatch(await run(target, "token", "list"), /leaked/);
    const accepted = await target.run(["restore", archive, "--inexact", "--access"]);
    assert.match(accepted.stderr, /come from an older list.*\n.*Restoring tokens "leaked"/);
  } finally {
    await source.stop();
    await target.stop();
  }
});

test("manage is enough for a verified restore, which asks because it cannot read the default retention", async () => {
  const archive = join(dir, "managed");
  await run(server, "topic", "create", "managed", "--retention-bytes", "1KiB");
  await run(server, "produce", "managed", "-m", "x".repeat(2 * KIB));
  await run(server, "backup", archive, "managed");
  await run(server, "topic", "delete", "managed", "--yes");
  const secret = await run(
    server,
    "token",
    "create",
    "manager",
    "--may",
    "manage",
    "--topic",
    "managed",
  );
  const restore = (...flags: string[]) =>
    server.run(["restore", archive, "managed", ...flags], "", {
      PROGLOG_TOKEN: secret.trim(),
    });
  assert.match((await restore()).stderr, /default retention may remove an unknown number/);
  const first = await restore("--yes");
  assert.match(first.stdout.toString(), /1 record restored {2}1 verified/);
  const again = await restore();
  assert.equal(again.code, 0);
  assert.match(again.stdout.toString(), /not verified/);
  assert.match(again.stderr, /Only the last offset of topic managed was checked/);
});
