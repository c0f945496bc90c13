// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { ArchivedServer } from "./support/archived-server.ts";

// Goal: a restore takes the intended topic, although the server adds the restored ones to the same archive.
// Method: commands are interrupted before a chosen call, and repeated once the archive has the changes.

test("an interrupted restore resumes at every step, and can be repeated when it is complete", async (t) => {
  const site = await ArchivedServer.start(t);
  const cases = ["RestoreBlock", "CheckRestore", "EndRestore"].flatMap((method) => [
    { method, topic: `plain-${method}`, partitions: 1, suffix: "" },
    { method, topic: `first-${method}`, partitions: 2, suffix: "~0" },
    { method, topic: `last-${method}`, partitions: 5, suffix: "~4" },
  ]);
  for (const { method, topic, partitions, suffix } of cases) {
    await site.createDeleted(topic, topic, `--partitions=${partitions}`);
    await site.interrupt(`restore @ ${topic}`, method, topic + suffix);
  }
  // Before its first block, the target is an ordinary empty topic.
  await site.untilArchived("plain-RestoreBlock");
  const topics = cases.map(({ topic }) => topic);
  for (const topic of topics) {
    await site.run(`restore @ ${topic}`);
    await site.expect(topic, topic);
  }
  await site.untilArchived(...topics);
  for (const topic of topics)
    assert.match(await site.run(`restore @ ${topic}`), /already restored/);
});

for (const [partitions, suffix] of [
  ["--partitions=1", ""],
  ["--partitions=2", "~1"],
] as const) {
  test(`a restore with --as keeps its source when the name gets another topic (${partitions})`, async (t) => {
    const site = await ArchivedServer.start(t);
    await site.createDeleted("orders", "old", partitions);
    const lines = {
      copy: "restore @ orders --as copy",
      timed: "restore @ orders --as timed --until 2100-01-01",
    };
    for (const [name, line] of Object.entries(lines))
      await site.interrupt(line, "EndRestore", name + suffix);
    await site.create("orders", "new");
    await site.untilArchived("orders");
    for (const [name, line] of Object.entries(lines)) {
      await site.run(line);
      await site.expect(name, "old");
      // The finished copy does not pass for one of the new topic.
      await site.run(line, 4);
    }
  });

  test(`a restored topic takes the place of its source, unless it lacks records of it (${partitions})`, async (t) => {
    const site = await ArchivedServer.start(t);
    const remove = async () => {
      await site.untilArchived("orders");
      await site.run("topic delete orders --yes");
    };
    // An empty predecessor is no alternative either.
    await site.run("topic create orders");
    await remove();
    await site.create("orders", "a", partitions);
    for (const value of ["b", "c", "d"]) {
      await remove();
      await site.run("restore @ orders");
      await site.run(`produce orders --key k -m ${value}`);
    }
    await site.expect("orders", "a", "b", "c", "d");
    for (const name of suffix === "" ? ["orders"] : ["orders~0", "orders~1"])
      await site.run(`topic trim ${name} --before end --yes`);
    await site.run("backup @ orders");
    await remove();
    assert.match(await site.run("restore @ orders", 4), /5 deleted topics/);
  });

  test(`a name of two deleted topics is refused, and an ID or a time selects one (${partitions})`, async (t) => {
    const site = await ArchivedServer.start(t);
    const firstId = await site.create("orders", "first", partitions);
    const until = new Date(Date.now() + 1).toISOString();
    await site.untilArchived("orders");
    await site.run("topic delete orders --yes");
    const secondId = await site.create("orders", "second", partitions);
    await site.untilArchived("orders");
    await site.run("topic delete orders --yes");
    assert.match(await site.run("restore @ orders", 4), /2 deleted topics/);
    await site.untilArchived();
    assert.match(await site.run("restore @ orders --inexact --until 2100-01-01", 4), /2 deleted/);
    await site.run(`restore @ other --topic-id ${firstId}`, 3);
    await site.run(`restore @ --topic-id ${firstId}`, 2);
    assert.deepEqual([...(await site.server.topicIds()).keys()], ["default"]);

    await site.run(`restore @ orders --as timed --until ${until}`);
    await site.expect("timed", "first");
    await site.run(`restore @ orders --as second --topic-id ${secondId}`);
    await site.expect("second", "second");
    await site.interrupt(`restore @ orders --topic-id ${firstId}`, "EndRestore", `orders${suffix}`);
    await site.run(`restore @ orders --topic-id ${secondId}`, 4);
    await site.run("restore @ orders");
    await site.expect("orders", "first");
  });
}

test("a name means the topic that had it in the last manual backup", async (t) => {
  const site = await ArchivedServer.start(t);
  const nightly = `${site.dir}/nightly`;
  for (const value of ["first", "second"]) {
    await site.create("orders", value);
    await site.run(`backup ${nightly}`);
    await site.run("topic delete orders --yes");
  }
  assert.match(await site.run(`restore ${nightly} orders`), /other topics with this name/);
  await site.expect("orders", "second");
});

test("an unfinished or abandoned restore does not hide the original", async (t) => {
  const site = await ArchivedServer.start(t);
  await site.createDeleted("orders", "old", "--partitions=2");
  await site.interrupt("restore @ orders", "CheckRestore", "orders~0");
  await site.untilArchived();
  await site.run("restore @ orders --as copy");
  await site.expect("copy", "old");
  await site.run("topic delete orders --yes");
  await site.run("restore @ orders");
  await site.expect("orders", "old");
});

test("a restore of everything resumes in a new cluster that writes to the same archive", async (t) => {
  const lost = await ArchivedServer.start(t);
  await lost.create("a", "a", "--partitions=2");
  for (const topic of ["b", "c"]) await lost.create(topic, topic);
  await lost.stop();
  const site = await ArchivedServer.start(t, lost.archive);
  await site.interrupt("restore @", "BeginRestore", "b");
  await site.untilArchived("a");
  await site.interrupt("restore @", "EndRestore", "c");
  await site.create("own", "own");
  await site.untilArchived("b", "own");
  await site.run("restore @");
  for (const topic of ["a", "b", "c"]) await site.expect(topic, topic);
  await site.run("topic delete own --yes");
  assert.match(await site.run("restore @", 2), /several clusters/);
  await site.stop();
});
