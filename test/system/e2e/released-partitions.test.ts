// @tiers ci
// @runtimes node
// @needs git

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { releasedExecutable } from "./released-executable.ts";

// Goal: a version that knows nothing of partitions never takes a part of a topic for the whole, as a client or as a
// server. Method: released executables work with today's.

const FIRST = "4b59b1a";
/** The last release without partitions, 0.4.0. */
const LAST = "b42701d4";

const RECORDS = [..."abcdefgh"].map((key) => `${key} secret-${key}\n`).join("");

const COMMANDS_OF_ALL = ["consume events", "consume events --follow", "topic describe events"];
const COMMANDS = {
  [FIRST]: [...COMMANDS_OF_ALL, "produce events"],
  [LAST]: [
    ...COMMANDS_OF_ALL,
    ...["produce events", "produce events --key a"],
    ...["consume events --group workers", "group create events others", "group list events"],
    ...["group get events workers", "group delete events workers --yes"],
    ...["backup one events", "backup all"],
  ],
};

for (const [revision, commands] of Object.entries(COMMANDS)) {
  test(`the command line of ${revision} is refused on a partitioned topic`, {
    timeout: 600_000,
  }, async (t) => {
    const command = releasedExecutable(revision);
    const cwd = makeDirectory("released-partitions");
    t.after(() => removeDirectory(cwd));
    const server = await ServerProcess.start(join(cwd, "data"));
    t.after(() => server.kill());
    const env = { PROGLOG_SERVER: server.address };
    const today = async (line: string, input = "") => {
      const { code, stdout, stderr } = await runCommand(line.split(/ (?!$)/), { cwd, env, input });
      assert.equal(code, 0, stderr);
      return `${stdout}`;
    };
    await today("topic create events --partitions=4");
    await today("produce events --key-separator= ", RECORDS);
    const whole = { topic: "events", includePartitions: true };
    const { groups, topics } = server.clients();
    await groups.createGroup({ ...whole, group: "workers" });
    const stateOf = async () => [
      (await topics.getTopic(whole)).partitions.map(({ status }) => status?.nextOffset),
      (await groups.listGroups(whole)).groups.map(({ name, status, incomplete }) => [
        ...[name, incomplete],
        ...[status?.lagRecords, status?.inFlightRecords],
      ]),
    ];
    const before = await stateOf();

    for (const line of commands) {
      const options = { command, cwd, env, input: "more\n" };
      const { code, stdout, stderr } = await runCommand(line.split(" "), options);
      assert.equal(code, 1, `${line}: ${stderr}`);
      assert.match(stderr, /"events": it has 4 partitions.*version 0\.5\.0 or later/, line);
      assert.doesNotMatch(`${stdout}`, /secret|events/, line);
    }
    assert.deepEqual(await stateOf(), before);

    if (revision !== LAST) return;
    assert.doesNotMatch(await today("restore all --list"), /events/);
    await today("backup new");
    const restore = ["restore", "new", "events", "--as=copy"];
    const { code, stderr } = await runCommand(restore, { command, cwd, env });
    assert.equal(code, 1, stderr);
    assert.match(stderr, /newer version/);
    assert.doesNotMatch(await today("topic list"), /copy/);
  });
}

test("a cluster below feature level 9 refuses partitions and wide names", {
  timeout: 600_000,
}, async (t) => {
  const executable = releasedExecutable(LAST);
  const dir = makeDirectory("released-partitions");
  t.after(() => removeDirectory(dir));
  const cluster = await ClusterProcesses.start({ dir, size: 1, executable, hasPings: false });
  t.after(() => cluster.close());
  const [node = assert.fail()] = cluster.nodes;
  const creations = [["events", "--partitions=4"], ["Events"], ["_events"], ["e".repeat(249)]];
  const checkRefused = async (expected: RegExp) => {
    for (const words of creations) {
      const { code, text } = await cluster.command("topic", "create", ...words);
      assert.notEqual(code, 0, text);
      assert.match(text, expected);
    }
    const { topics } = await node.calls.topics.listTopics({});
    assert.deepEqual(
      topics.map(({ name }) => name),
      ["default"],
    );
  };
  // A released server must not ignore the setting that it does not know.
  await checkRefused(/^proglog: /);

  await node.stop();
  node.executable = EXECUTABLE;
  await cluster.restart(node);
  await checkRefused(/feature level/);

  assert.equal((await cluster.command("cluster", "upgrade", "--yes")).code, 0);
  for (const words of creations) {
    const { code, text } = await cluster.command("topic", "create", ...words);
    assert.equal(code, 0, text);
  }
});
