// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { REMEDIES, type Remedy } from "../../src/cli/backup/remedies.ts";
import { startProducer } from "../kafka/support/transactions.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { eventually } from "../support/eventually.ts";
import { ArchivedServer } from "./support/archived-server.ts";

// Goal: whatever a message of backup, restore or archive verify advises works under a continuous archive.
// Method: each message is provoked, a shell parses the printed command, and the result of that command is read back.

type Scenario = (site: ArchivedServer, t: TestContext) => Promise<void>;

const tested = new Set<string>();

/** Declares a test that must follow these remedies. */
function testRemedies(title: string, remedies: readonly Remedy[], scenario: Scenario): void {
  for (const remedy of remedies) tested.add(remedy);
  test(title, async (t) => {
    const site = await ArchivedServer.start(t);
    await scenario(site, t);
    assert.deepEqual([...site.followed], remedies);
  });
}

function corrupt(path = ""): void {
  writeFileSync(path, readFileSync(path).reverse());
}

testRemedies("an unknown name or ID", ["list"], async (site) => {
  await site.createDeleted("orders", "old");
  for (const line of ["restore @ order", "restore @ orders --topic-id 1"])
    assert.match(await site.follow(await site.run(line, 3), "list"), /^orders /m);
});

testRemedies("an archive of several clusters", ["list", "selectCluster"], async (site, t) => {
  const other = await ArchivedServer.start(t, site.archive);
  for (const one of [site, other]) await one.createDeleted("orders", one.clusterId);
  await other.stop();
  const message = await site.run("restore @ orders", 2);
  assert.match(await site.follow(message, "list"), new RegExp(other.clusterId));
  await site.follow(message.slice(message.indexOf(`${other.clusterId}:`)), "selectCluster");
  await site.expect("orders", other.clusterId);
});

testRemedies("a topic that was created again", ["selectTopic", "rename"], async (site) => {
  const oldId = await site.createDeleted("orders", "old");
  await site.create("orders", "new");
  await site.untilArchived("orders");
  const message = await site.run("restore @ orders", 4);
  assert.doesNotMatch(message, /topic delete/);
  await site.follow(message, "selectTopic");
  await site.expect(`orders-${oldId}`, "old");
  await site.follow(message, "rename");
  await site.expect("orders-restored", "new");
  await site.run("topic delete orders --yes");
  await site.follow(await site.run("restore @ orders", 4), "selectTopic");
  await site.expect("orders", "old");
});

testRemedies(
  "a topic that is left out, or was being restored",
  ["selectTopic"],
  async (site, t) => {
    const lost = await ArchivedServer.start(t, site.archive);
    const until = new Date(Date.now() + 1).toISOString();
    await lost.untilArchived();
    for (const topic of ["deleted", "late", "half"])
      await lost.createDeleted(topic, topic, "--partitions=2");
    await lost.interrupt(`restore @ half --cluster ${lost.clusterId}`, "CheckRestore", "half~0");
    await lost.untilArchived();
    await lost.stop();
    const early = await site.run(`restore @ --until ${until}`);
    const message = await site.run("restore @", 1);
    for (const [topic, said] of Object.entries({ late: early, deleted: message, half: message })) {
      await site.follow(said.slice(said.indexOf(`Topic ${topic} `)), "selectTopic");
      await site.expect(topic, topic);
    }
  },
);

testRemedies("an interrupted restore", ["resume", "startOver"], async (site) => {
  const topics = ["a", "b", "c", "d"];
  for (const topic of topics) await site.createDeleted(topic, topic);
  const messages: string[] = [];
  for (const topic of topics)
    messages.push(await site.interrupt(`restore @ ${topic} --until=-0s`, "EndRestore", topic));
  await site.untilArchived();
  assert.match(await site.run("backup @ d", 5), /run it again or delete the topic/);
  await site.follow(messages[0] ?? "", "resume");
  await site.follow(await site.run("restore @ b --until=-0s", 4), "resume");
  await site.follow(await site.run("restore @ c", 4), "startOver");
  await site.run("topic delete d --yes");
  await site.run("backup @");
  for (const topic of ["a", "b", "c"]) await site.expect(topic, topic);
});

testRemedies("a topic that is already restored", ["rename"], async (site) => {
  await site.create("orders", "one");
  await site.run("backup @ orders");
  const line = "restore @ orders --as=-copy";
  await site.run(line);
  await site.follow(await site.run(line), "rename");
  await site.expect("-copy-restored", "one");
  await site.run("produce orders -m two");
  await site.run("backup @ orders");
  await site.follow(await site.run(line, 1), "rename");
  await site.expect("-copy-restored-2", "one", "two");
});

testRemedies("records behind an open transaction", ["exactTime", "inexact"], async (site, t) => {
  await site.create("orders", "first");
  await site.untilArchived("orders");
  await site.run("backup @ orders");
  const client = await WireClient.connect(site.server.address);
  t.after(() => client.close());
  const producer = await startProducer(client, "writer");
  assert.equal(await producer.produce("orders", ["open"]), "NONE");
  await site.run("produce orders -m held");
  assert.match(await site.run("backup @ orders --cut-timeout 0s"), /The next backup completes it/);
  for (const remedy of ["exactTime", "inexact"] as const) {
    await site.follow(
      await site.run(`restore @ orders --as ${remedy} --until 2100-01-01 --ignore-cuts`, 4),
      remedy,
    );
    await site.expect(remedy, "first");
  }
  await site.stop();
  assert.match(await site.run(`backup @ --from-dir ${site.dataDir}`), /Saved the consistent cut/);
  await site.open();
  const again = await WireClient.connect(site.server.address);
  t.after(() => again.close());
  await eventually("the commit", () => producer.copy(again).end(true), { is: "NONE" });
  await site.run("backup @ orders");
  await site.run(`restore @ orders --as all --cluster ${site.clusterId}`);
  await site.expect("all", "first", "open", "held");
});

testRemedies("a damaged part", ["backUp", "inexact"], async (site) => {
  const id = await site.create("orders", "one");
  // The server compares the last part with the topic, and would repair it.
  for (const line of ["backup @ orders", "produce orders -m two", "backup @ orders"])
    await site.run(line);
  corrupt(site.objects(`topics/${id}/parts`)[0]);
  await site.run("archive verify @ orders", 1);
  await site.follow(await site.run("restore @ orders --as copy", 1), "backUp");
  await site.expect("copy", "one", "two");
  await site.run("produce orders -m three");
  await site.run("topic delete orders --yes");
  corrupt(site.objects(`topics/${id}/parts`).at(-1));
  const message = await site.run("restore @ orders", 1);
  assert.doesNotMatch(message, /proglog backup/);
  await site.untilArchived();
  await site.follow(message, "inexact");
  await site.expect("orders", "one", "two");
});

testRemedies("a damaged newest head", ["exactTime", "inexact"], async (site) => {
  const id = await site.create("orders", "one");
  for (const line of [
    "backup @ orders",
    "topic update orders --max-delay 1h",
    "topic delete orders --yes",
  ])
    await site.run(line);
  truncateSync(site.objects(`topics/${id}/heads`).at(-1) ?? "");
  for (const remedy of ["exactTime", "inexact"] as const) {
    await site.follow(await site.run(`restore @ orders --as ${remedy}`, 1), remedy);
    await site.expect(remedy, "one");
  }
});

testRemedies("a partition without a backup", ["allowMissing", "backUp"], async (site) => {
  await site.run("topic create orders --partitions 2 --partitioning client");
  for (const at of [0, 1]) await site.run(`produce orders~${at} -m ${at}`);
  // The server would repair its own archive too soon.
  const nightly = join(site.dir, "nightly");
  await site.run(`backup ${nightly} orders~0`);
  await site.follow(await site.run(`restore ${nightly} orders --as half`, 4), "allowMissing");
  await site.expect("half", "0");
  await site.follow(await site.run(`restore ${nightly} orders --as whole`, 4), "backUp");
  await site.expect("whole~1", "1");
});

testRemedies("a child of a split without a backup", ["allowInherited"], async (site) => {
  await site.run("topic create orders");
  // The split gives this key to partition 1.
  await site.run("produce orders --key d -m inherited");
  const nightly = join(site.dir, "nightly");
  await site.run(`backup ${nightly} orders`);
  await site.run("topic add-partitions orders --total 2");
  await site.run(`backup ${nightly} orders~0`);
  await site.follow(await site.run(`restore ${nightly} orders --as copy`, 4), "allowInherited");
  await site.expect("copy~1", "inherited");
});

testRemedies("a backup of a stopped server", ["restoreBackup"], async (site, t) => {
  const lost = await ArchivedServer.start(t, site.archive);
  await lost.create("orders", "one");
  await lost.stop();
  site.env["PROGLOG_SERVER"] = site.server.address;
  await site.follow(await lost.run(`backup @ --from-dir ${lost.dataDir}`), "restoreBackup");
  await site.expect("orders", "one");
});

testRemedies(
  "a backup of an old data directory",
  ["restoreNewer", "restoreRest"],
  async (site, t) => {
    const lost = await ArchivedServer.start(t, site.archive);
    await lost.create("orders", "one");
    await lost.run("topic create split --partitions 2 --partitioning client");
    await lost.run("produce split~1 -m old");
    await lost.stop();
    const old = join(lost.dir, "old");
    cpSync(lost.dataDir, old, { recursive: true });
    await lost.open();
    for (const topic of ["orders", "split~0"]) await lost.run(`produce ${topic} -m two`);
    await lost.stop();
    const message = await lost.run(`backup @ --from-dir ${old}`);
    site.env["PROGLOG_SERVER"] = site.server.address;
    await site.follow(message, "restoreNewer");
    await site.expect("orders", "one", "two");
    await site.follow(message.slice(message.indexOf("of topic split~0")), "restoreNewer");
    await site.follow(message, "restoreRest");
    await site.expect("split~0", "two");
    await site.expect("split~1", "old");
  },
);

testRemedies("a corrupt record in a stopped server", [], async (site, t) => {
  const lost = await ArchivedServer.start(t);
  const id = await lost.create("orders", "first");
  for (const value of ["second", "third"]) await lost.run(`produce orders -m ${value}`);
  await lost.stop();
  const store = join(lost.dataDir, "topics", id, `${"0".repeat(20)}.log`);
  writeFileSync(store, readFileSync(store, "latin1").replace("second", "SECOND"), "latin1");
  assert.match(await site.run(`backup @ --from-dir ${lost.dataDir}`, 1), /Repair a copy/);
  const copy = join(lost.dir, "copy");
  cpSync(lost.dataDir, copy, { recursive: true });
  await site.run(`log repair ${copy} --quarantine --yes`);
  const [, cluster] = /--cluster (\S+)/.exec(await site.run(`backup @ --from-dir ${copy}`)) ?? [];
  await site.run(`restore @ orders --cluster ${cluster}`);
  await site.expect("orders", "first", "third");
});

testRemedies("records that the caller may not compare", [], async (site) => {
  await site.createDeleted("orders", "one");
  await site.run("restore @ orders");
  await site.untilArchived("orders");
  const restoreWith = async (name: string, may: string) => {
    const [secret = ""] = (await site.run(`token create ${name} ${may} --topic orders`)).split(
      "\n",
    );
    return await site.server.run(["restore", site.archive, "orders"], "", {
      PROGLOG_TOKEN: secret,
    });
  };
  assert.match(
    (await restoreWith("a", "--may manage")).stderr,
    /again with the consume permission/,
  );
  assert.match(`${(await restoreWith("b", "--may manage --may consume")).stdout}`, /1 verified/);
});

/** Stops a server that has archived a topic, a list with the token `older`, and then one that also has `newer`. */
async function loseProtected(site: ArchivedServer, t: TestContext): Promise<ArchivedServer> {
  const lost = await ArchivedServer.start(t, site.archive);
  await lost.create("orders", "one");
  await lost.run("token create older --may admin");
  await lost.run("backup @");
  await lost.run("token create newer --may admin");
  await lost.stop();
  return lost;
}

testRemedies("a cluster that has its own tokens", ["addAccess", "review"], async (site, t) => {
  await loseProtected(site, t);
  await site.run("token create own --may admin");
  const message = await site.run("restore @");
  await site.untilArchived("orders");
  assert.match(await site.follow(await site.follow(message, "addAccess"), "review"), /^newer /m);
});

testRemedies("a damaged list of tokens", ["unprotected", "olderAccess"], async (site, t) => {
  corrupt((await loseProtected(site, t)).objects("cluster/heads").at(-1));
  const message = await site.run("restore @", 1);
  await site.follow(message, "unprotected");
  await site.expect("orders", "one");
  await site.follow(message, "olderAccess");
  assert.match(await site.run("token list"), /^older /m);
});

testRemedies("no list of tokens", ["protect", "withToken", "inexact"], async (site, t) => {
  for (const path of (await loseProtected(site, t)).objects("cluster/heads")) rmSync(path);
  const message = await site.run("restore @", 1);
  site.env["PROGLOG_TOKEN"] = (await site.follow(message, "protect")).split("\n")[0] ?? "";
  await site.follow(message, "withToken");
  await site.expect("orders", "one");
  await site.follow(await site.run("restore @", 1), "inexact");
});

test("every remedy has a test", () => {
  assert.deepEqual([...tested].sort(), Object.keys(REMEDIES).sort());
});

/** The advice that is not a command. */
const PROSE = [
  // The tests above follow these.
  "run the command again with the consume permission",
  "Repair a copy of the directory",
  // restored-deletions.test.ts follows this.
  "Only a restore with --undo-deletions",
  // These correct a command line.
  "requires exactly one TOPIC",
  "Cannot use --from-dir with --server",
  "Cannot use --quick with --full",
  "Specify the whole data directory",
  // These need another program or a decision of the operator.
  "Stop the server and run the backup again",
  "Run another backup",
  "back up all topics once with --retention",
  "check the location, and that it is mounted",
  "delete them and choose other topics or another time",
  "start the server and let the transaction end",
  "To wait longer, raise --cut-timeout",
  "To use an earlier cut or none",
  "Delete the restored topics and start over",
  "leave these out with --except",
  "to another cluster with --ignore-cuts",
  "see the cuts; with --ignore-cuts",
  "too many consumer groups. Delete that group",
  "Check the applications that use them",
];

/** A command, a flag, or a sentence that begins with an instruction. */
const ADVICE =
  /proglog [a-z]|[ "`]--[a-z]|[.;:,] (?:to \w+ .*, |(?:run|use|add|pass|delete|check|restore|repair|upgrade|specify|select|stop|start|set|try|copy|review) [a-z])/i;

test("no message gives advice that is missing from the table of remedies", () => {
  const src = join(import.meta.dirname, "../../src");
  const filesIn = (dir: string) =>
    readdirSync(join(src, dir), { encoding: "utf8", recursive: true })
      .filter((name) => name.endsWith(".ts"))
      .map((name) => `${dir}/${name}`);
  const files = [
    // The stores advise on their settings, which their own tests cover.
    ...filesIn("archive").filter((file) => !/\/(?:s3-.*|directory-store|target)\.ts$/.test(file)),
    ...filesIn("cli/backup").filter((file) => !file.endsWith("/remedies.ts")),
    ...["backup", "restore", "archive-verify"].map((name) => `cli/commands/${name}.ts`),
    ...["backups", "restored-partitions"].map((name) => `cluster/backup/${name}.ts`),
  ];
  const advice = files.flatMap((file) => {
    const commentsAndHelp = /\/\*.*?\*\/|(?<!:)\/\/[^\n]*|^ {2}summary:.*?^ {2}async run/gms;
    const code = readFileSync(join(src, file), "utf8").replace(commentsAndHelp, "");
    return (code.match(/["`].*["`]/g) ?? []).filter((text) => ADVICE.test(text));
  });
  const unlisted = advice.filter((text) => !PROSE.some((known) => text.includes(known)));
  assert.deepEqual(unlisted, [], "Print a command with advise(), and test it in this file");
  assert.deepEqual(
    PROSE.filter((known) => !advice.some((text) => text.includes(known))),
    [],
  );
});
