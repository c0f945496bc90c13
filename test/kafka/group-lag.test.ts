// @runtimes bun

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { startNode, texts } from "../support/simulated/node.ts";
// Goal: the command line, the metrics and the library show Kafka's groups with their lag. Method: a real server whose
// data directory already has committed offsets.
import { joinAlone } from "./support/groups.ts";
import { commit } from "./support/offsets.ts";
import { secretOf, startKafka } from "./support/server.ts";

const STRANGE = '<b>\u001b[2J"\n\\';
const LONG = "x".repeat(300);

async function writeDataDirectory(dir: string) {
  const { node, fs } = await startNode();
  await node.topics.create("events", { partitions: 3 });
  for (const name of ["events~0", "events~1"])
    await node.topics.topic(name).produce({ records: texts("a", "b", "c", "d") });
  await node.topics.topic("events~1").trim(1);
  await commit(node, "billing", "events", [1, 0], { term: 1 });
  await commit(node, STRANGE, "events", [3], { term: 1 });
  await commit(node, `${LONG}1`, "events", [9, 4, 0], { term: 1 });
  await commit(node, `${LONG}2`, "events", [4], { term: 1 });
  await node.close();
  for (const [path, bytes] of fs.dump()) {
    mkdirSync(dirname(join(dir, "data", path)), { recursive: true });
    writeFileSync(join(dir, "data", path), bytes);
  }
  return {};
}

test("Kafka's groups are shown with their lag, apart from ours", async (t) => {
  const { admin, call, server, token, url } = await startKafka(t, writeDataDirectory);
  const log = connect(url, { token: secretOf(admin) });
  t.after(() => log.close());
  await createAdmin(log).createGroup("events", "ours");
  const { groups } = await createAdmin(log).listKafkaGroups("events");
  assert.deepEqual(
    groups.map(({ name, lag, isIncomplete }) => [name, lag, isIncomplete]),
    [
      [STRANGE, 1, true],
      ["billing", 6, false],
      [`${LONG}1`, 0, false],
      [`${LONG}2`, 0, true],
    ],
  );
  const list = (request: object) => call("GroupService/ListKafkaGroups", request);
  const { body } = await list({ topic: "events~1", maxGroups: 1 });
  assert.match(
    JSON.stringify(body),
    /^{"groups":\[{"name":"billing","lagRecords":"3".*"omittedGroups":1,/,
  );
  assert.equal((await list({ topic: "events~3" })).outcome, "TOPIC_NOT_FOUND");
  const { body: unused } = await call("GroupService/ListGroups", { topic: "default" });
  assert.deepEqual(unused, { groups: [], nextPageToken: "" });

  const run = async (flags: readonly string[], env = {}) => {
    const { code, stdout, stderr } = await server.run(
      ["group", "list", "events", ...flags],
      "",
      env,
    );
    assert.equal(code, 0, stderr);
    return `${stdout}${stderr}`;
  };
  const text = await run([]);
  assert.match(text, /^GROUP .*\nours +7 .*\n\nKAFKA GROUP +LAG +PARTITIONS +LAST COMMIT\n/);
  assert.match(
    text,
    /\n<b>\\u001b\[2J"\\u000a\\ +at least 1 +1 .*\nbilling +6 +2 .*\nx+1 +0 +3 .*\nx+2 +unknown /,
  );
  const namesOf = (lines: string) =>
    lines
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line).name);
  assert.deepEqual(namesOf(await run(["-o", "json"])), ["ours"]);
  assert.deepEqual(
    namesOf(await run(["-o", "json", "--kafka"])),
    groups.map(({ name }) => name),
  );
  const worker = await token("worker", {
    grants: [{ actions: ["ACTION_WORK"], topic: "events", group: "*" }],
  });
  const narrow = await run([], { PROGLOG_TOKEN: secretOf(worker) });
  assert.match(narrow, /\nours .*\nproglog: Cannot list Kafka's consumer groups: /);

  const metrics = await (await fetch(`${url}/metrics`, { headers: admin })).text();
  const lags = metrics
    .split("\n")
    .filter((line) => line.startsWith("proglog_kafka_group_lag_records"));
  assert.equal(new Set(lags).size, 4);
  assert.match(metrics, /^proglog_kafka_group_lag_records{topic="events",group="billing".*} 6$/m);
  assert.match(metrics, /^proglog_kafka_group_partitions{topic="events",group="billing".*} 2$/m);
  assert.ok(metrics.includes(String.raw`group="<b>\\u001b[2J\"\\u000a\\\\"`), lags.join("\n"));
  assert.ok(!metrics.includes(LONG));
});

test("each group command works on a Kafka group, or says why not", async (t) => {
  const { admin, connect: connectKafka, lines, server } = await startKafka(t, writeDataDirectory);
  const run = async (verb: string, group: string, ...flags: string[]) => {
    const { code, stdout, stderr } = await server.run(["group", verb, "events", group, ...flags]);
    return `${code} ${stdout}${stderr}`;
  };
  assert.match(
    await run("get", STRANGE, "--kafka"),
    /^0 Kafka group +<b>\\u001b.*at least 1.*Empty.*\n1 +up to 3 +- +4 /s,
  );
  assert.match(
    await run("get", "billing", "--kafka", "-o", "json"),
    /^0 {"group":{"name":"billing","lagRecords":"6"/,
  );
  assert.match(await run("get", STRANGE), /^2 .*add --kafka/);
  assert.match(await run("retry", "billing"), /^3 .*no dead letters/);
  assert.match(await run("retry", "billing", "--kafka"), /^2 .*no dead letters/);
  assert.match(await run("update", "billing", "--lease", "1m"), /^3 .*no settings/);
  assert.match(await run("delete", "billing", "--yes"), /^3 .*add --kafka/);

  const toEnd = ["--kafka", "--offset", "end", "--yes"];
  assert.match(await run("move", "biling", ...toEnd), /^3 .*neither offsets nor members/);
  assert.match(await run("move", STRANGE, ...toEnd, "--partition", "1"), /^0 .*\n1 +- +4\nproglog/);
  const unconfirmed = (place: string) =>
    run("move", STRANGE, "--kafka", "--partition", "1", "--offset", place);
  assert.match(await unconfirmed("1"), /^0 .*\n1 +4 +1\n/);
  assert.match(await unconfirmed("end"), /^2 .*which skips 3 records\?/);
  assert.match(await unconfirmed("1"), /^0 .*\n1 +1 +1\n/);
  assert.match(await run("create", "billing", "--kafka"), /^4 .*already exists/);
  assert.match(await run("delete", "billing", "--kafka", "--yes"), /^0 /);
  assert.match(await run("create", "billing", "--kafka", "--lease", "1m"), /^2 /);
  assert.match(await run("create", "billing", "--kafka"), /^0 .*3 partitions/);
  await joinAlone(await connectKafka(admin), "billing", ["events"]);
  assert.match(await run("get", "billing"), /^3 .*add --kafka/s);
  assert.match(await run("members", "billing", "--kafka"), /^0 MEMBER.*\n.* test .*unknown\n$/);
  assert.match(await run("move", "billing", ...toEnd), /^4 .*it has members/);
  assert.equal(
    lines.filter(({ message, group }) => message === "Made a change" && group === "billing").length,
    2,
  );
});
