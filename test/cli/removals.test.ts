// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { findRemoval, printRecordCount } from "../../src/client-core/removals.ts";
import {
  GetTopicResponseSchema,
  TopicSettingsSchema,
} from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

async function start(t: TestContext, flags: Record<string, string> = {}) {
  const warnings: string[] = [];
  const warn = (text: string, fields?: object) =>
    warnings.push(`${text} ${JSON.stringify(fields)}`);
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "data"), flags, { ...SILENT_LOGGER, warn });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (line: string, input = "") => {
    const { code, stdout, stderr } = await server.run(line.split(" "), input);
    assert.equal(code, 0, `${line}: ${stderr}`);
    return `${stdout}`;
  };
  /** Returns the question, and checks that the command has changed nothing. */
  const questionOf = async (line: string) => {
    const get = `topic get ${line.split(" ")[2]} -ojson`;
    const stateOf = async () => {
      const { topic, status } = JSON.parse(await run(get));
      return [topic, status?.firstOffset];
    };
    const before = await stateOf();
    const { code, stderr } = await server.run(line.split(" "));
    assert.deepEqual([code, await stateOf()], [2, before], `${line}: ${stderr}`);
    return /Cannot ask "(.*)\?": .* Add --yes/.exec(stderr)?.[1] ?? assert.fail(stderr);
  };
  return { run, questionOf, server, warnings, dir };
}

test("topic update says how many records it may remove, and asks first", async (t) => {
  const { run, questionOf } = await start(t);
  const rows = "a=1\na=2\nb=3\nc=4\nc=5\n";
  for (const count of [1, 3]) {
    const name = `t${count}`;
    const update = `topic update ${name}`;
    await run(`topic create ${name} --partitions ${count}`);
    await run(`produce ${name} --key-separator =`, rows);
    for (const [change, cause] of [
      ["--compaction on", /up to 5 records .*every key loses its history/],
      ["--erase-deleted-keys on", /up to 5 records .*earlier tombstones/],
      ["--retention-bytes 1", /up to 5 records .*a size of 1B? in each partition/],
      ["--compaction on --retention-bytes 1", /up to 5 records \(retention.*; with compaction/],
    ] as const) {
      assert.match(await questionOf(`${update} ${change}`), cause);
    }
    await run(`${update} --compaction on --compaction-min-lag 1h --yes`);
    assert.match(await questionOf(`${update} --reset compaction-min-lag`), /up to 5 .*superseded/);
    assert.match(await questionOf(`${update} --conflict-window-records 1`), /conflict window/);
  }

  await eventually("the records to be a second old", () => run("consume t1 --offset @-1s"), {
    is: "",
  });
  assert.match(await questionOf("topic update t1 --retention-age 1s"), /up to 5 .*older than 1s/);
});

test("a change that removes nothing asks nothing", async (t) => {
  const { run } = await start(t);
  await run("topic create empty --partitions 2");
  await run("topic update empty --compaction on --erase-deleted-keys on --retention-age 1s");
  await run("topic trim empty --before end");
  await run("topic create t --compaction on");
  await run("produce t --key k", "1\n2\n");
  for (const change of [
    "--retention-age 1h --retention-bytes 1GiB",
    "--retention-age 0",
    "--reset retention-age --reset retention-bytes",
    "--compaction on --compaction-min-lag 1h",
    "--compaction off --conflict-window-records 1",
    "--max-delay 1h",
  ]) {
    await run(`topic update t ${change}`);
  }
  await run("topic trim t --before 0");
  assert.equal(await run("consume t"), "1\n2\n");
});

test("a reset asks if the server's default retention removes records, or is unknown", async (t) => {
  const { run, questionOf } = await start(t, { "topic-retention-bytes": "1KiB" });
  await run("topic create t --retention-bytes 0");
  await run(`produce t -m ${"x".repeat(2_048)}`);
  const reset = "topic update t --reset retention-bytes";
  assert.match(await questionOf(reset), /up to 1 record .*a size of 1KiB/);
  await run("topic update default --retention-bytes 0");
  assert.match(await questionOf(reset), /up to 1 record .*server's default size/);
});

test("trim and delete say when their count is only an upper bound", async (t) => {
  const { run, questionOf } = await start(t);
  for (const [name, flags, bound] of [
    ["plain", "--partitions 1", ""],
    ["wide", "--partitions 2", ""],
    ["compacted", "--compaction on", "up to "],
    ["erasing", "--erase-deleted-keys on --partitions 2", "up to "],
  ]) {
    await run(`topic create ${name} ${flags}`);
    await run(`produce ${name} --key k`, "1\n2\n3\n");
    const trim = await questionOf(`topic trim ${name} --before end`);
    assert.match(trim, new RegExp(`^Remove ${bound}3 records`));
    assert.match(await questionOf(`topic delete ${name}`), new RegExp(`with ${bound}3 records`));
  }
});

test("a trim says how many jobs it drops, before it asks and afterwards", async (t) => {
  const { server, run, questionOf } = await start(t);
  for (const partitions of [1, 2]) {
    const name = `jobs${partitions}`;
    await run(`queue create ${name} mailer --partitions ${partitions}`);
    await run(`produce ${name} --key k`, "1\n2\n");
    await run(`produce ${name} --key k --delay 1h`, "3\n");
    await run(`produce ${name} --key other --delete`);
    const trim = `topic trim ${name} --before end`;
    assert.match(await questionOf(trim), /4 records .*, and drop 3 unfinished jobs/);
    const say = async () => (await server.run(`${trim} --yes`.split(" "))).stderr;
    assert.match(await say(), /Dropped 3 unfinished jobs/);
    assert.doesNotMatch(await say(), /Dropped/);
  }
});

test("a partition without a status makes the count unknown, even if the setting seems unchanged", async () => {
  const settings = create(TopicSettingsSchema, { compaction: true });
  const found = create(GetTopicResponseSchema, {
    topic: { settings, effectiveSettings: settings },
    partitions: [{ status: {} }, { partition: 1, error: "no leader" }],
  });
  const topics = { getTopic: () => assert.fail(), findOffset: () => assert.fail() };
  const update = { settings, updateMask: { paths: ["compaction"] } };
  const removal = (await findRemoval(topics, "t", found, update, 0)) ?? assert.fail();
  assert.equal(printRecordCount(removal), "an unknown number of records");
});

test("an update of a queue asks before retention removes its records", async (t) => {
  const { run, questionOf } = await start(t);
  for (const count of [1, 3]) {
    await run(`queue create t${count} g --partitions ${count}`);
    await run(`produce t${count} --key k`, "1\n2\n3\n4\n5\n");
    await run(`consume t${count} --group g -n 2`);
    await run(`queue update t${count} g --retention 1h`);
    await run(`queue update t${count} g --holds-retention off`);
    await run(`queue update t${count} g --holds-retention on`);
  }
  await eventually("the records to be a second old", () => run("consume t3 --offset @-1s"), {
    is: "",
  });
  for (const queue of ["t1 g", "t3 g"]) {
    const before = await run(`group get ${queue} -ojson`);
    assert.match(await questionOf(`queue update ${queue} --retention 1s`), /up to 5 .*than 1s/);
    const settingsOf = (json: string) => JSON.parse(json).settings;
    assert.deepEqual(settingsOf(await run(`group get ${queue} -ojson`)), settingsOf(before));
    await run(`queue update ${queue} --retention 1s --yes`);
    for (const command of [
      `queue update ${queue} --holds-retention off`,
      `group update ${queue} --holds-retention off`,
      `queue delete ${queue}`,
    ]) {
      assert.match(await questionOf(command), /let retention remove up to 3 records/);
    }
    await run(`queue update ${queue} --holds-retention off --yes`);
  }
});

test("a shorter hold of dead letters asks only if there are any that it releases", async (t) => {
  const { run, questionOf, server } = await start(t);
  await run("topic create t --retention-age 1s");
  await run("group create t g --max-attempts 1");
  await run("group create t idle");
  await run("produce t -m job");
  await server.run(["consume", "t", "--group", "g", "--exec", "exit 1"]);
  await eventually("the record to be a second old", () => run("consume t --offset @-1s"), {
    is: "",
  });
  await run("queue update t idle --dead-letter-hold 1s");
  await run("queue update t g --dead-letter-hold 1h");
  assert.match(await questionOf("queue update t g --dead-letter-hold 1s"), /up to 1 record,/);
});

test("a group that keeps records beyond the retention is reported", async (t) => {
  const { run, server, warnings } = await start(t, { "retention-interval": "1s" });
  const reportsOf = async (topic: string) => {
    const lines = [
      `doctor ${server.address}`,
      `queue get ${topic} g`,
      `group get ${topic} g`,
      `topic get ${topic}`,
      `topic describe ${topic}`,
    ];
    const results = await Promise.all(lines.map((line) => server.run(line.split(" "))));
    const report = new RegExp(`group g (of topic ${topic} )?keeps records beyond`);
    return results.map(({ stdout, stderr }) => report.test(`${stdout}${stderr}`));
  };
  for (const [topic, flags] of [
    ["aged", "--retention-age 1s --partitions 2"],
    ["large", "--retention-bytes 1KiB"],
    ["within", "--retention-age 1h --retention-bytes 1MiB"],
  ]) {
    await run(`topic create ${topic} ${flags}`);
    await run(`queue create ${topic} g`);
    await run(`produce ${topic} -m ${"x".repeat(2_048)}`);
  }
  await eventually("the log to name the group", () =>
    warnings.some((line) => /beyond a topic's retention .*"aged~\d","groups":"g"/.test(line)),
  );
  assert.deepEqual(await reportsOf("aged"), [true, true, true, true, true]);
  assert.deepEqual(await reportsOf("large"), [true, true, true, true, true]);
  assert.deepEqual(await reportsOf("within"), [false, false, false, false, false]);
  await run("consume aged --group g");
  assert.deepEqual(await reportsOf("aged"), [false, false, false, false, false]);
});

test("a restore asks before it creates a topic whose retention removes restored records", async (t) => {
  const source = await start(t, { "retention-interval": "1h" });
  const archive = join(source.dir, "archive");
  const topics = [
    ["aged", "--retention-age 1s", 5],
    ["wide", "--retention-age 1s --partitions 3", 5],
    ["held", "--retention-age 1s", 2],
    ["large", "--max-segment-bytes 1KiB --retention-age 0 --retention-bytes 1KiB", 4],
    ["young", "--retention-age 1h", 0],
    ["inherits", "--partitions 1", 5],
  ] as const;
  for (const [topic, flags] of topics) {
    await source.run(`topic create ${topic} ${flags}`);
    for (const value of "12345") await source.run(`produce ${topic} -m ${value.repeat(2_048)}`);
  }
  await source.run("queue create held g");
  await source.run("consume held --group g -n 2");
  await source.run(`backup ${archive}`);
  const newest = () => source.run("consume inherits --offset @-1s");
  await eventually("the records to be a second old", newest, { is: "" });

  const { run, server } = await start(t, { "topic-retention-age": "1s" });
  for (const [topic, , count] of topics) {
    const { code, stderr } = await server.run(["restore", archive, topic]);
    assert.equal(code, count === 0 ? 0 : 2, `${topic}: ${stderr}`);
    if (count === 0) continue;
    assert.match(stderr, new RegExp(`topic ${topic}, .* up to ${count} records .* Add --yes`));
    assert.equal((await server.run(["topic", "get", topic])).code, 3);
  }
  await run(`restore ${archive} aged --yes`);
  await run(`restore ${archive} wide --keep-records`);
  assert.match(await run("topic get wide"), /retention-age +for ever/);
  // A topic that is already restored stays as it is.
  await run(`restore ${archive} wide`);
});
