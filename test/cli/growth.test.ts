// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { EXIT } from "../../src/base/command-errors.ts";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: cursors, data directories and backups continue across the growth of a topic from one partition to two and to three.

test("a split is shown until it has finished", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "data"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (line: string, code = 0) => {
    const result = await server.run(line.split(" "));
    assert.equal(result.code, code, `${line}: ${result.stderr}`);
    return `${result.stdout}${result.stderr}`;
  };
  const transport = createConnectTransport({
    baseUrl: `http://${server.address}`,
    httpVersion: "1.1",
  });
  const groups = createClient(GroupService, transport);
  const names = { topic: "jobs", group: "slow" };
  await run("queue create jobs slow --partitions 2");
  await run("produce jobs --key key-0 -m job");
  await groups.receive({ ...names, member: "m", sequence: 1n, wait: { seconds: 30n } });
  const add = "topic add-partitions jobs --total";
  assert.match(await run(`${add} 5`, EXIT.usage), /a multiple of 2, such as 4 or 6/);
  assert.match(await run(`${add} 4 --partitioning client`, EXIT.usage), /partitioned by key/);
  assert.match(await run(`${add} 64 --dry-run`), /Would add 62 partitions/);
  assert.match(await run(`${add} 8 --no-wait`), /Added 6 partitions/);
  assert.match(
    await run("topic get jobs"),
    /^disk bytes +up to .*^split +waiting for 1 of the jobs/ms,
  );
  await eventually(
    "the jobs are divided",
    async () => !(await groups.getGroup(names)).group?.status?.dividing,
  );
  const metrics = await (await fetch(`http://${server.address}/metrics`)).text();
  assert.match(metrics, /^proglog_group_running_records\{topic="jobs".* 1$/m);
  const { stdout } = await server.run(["doctor", server.address]);
  assert.match(`${stdout}`, /the split of topic jobs is unfinished/);
  const waiting = run(`${add} 8`);
  const refused = await server.run(`${add} 16`.split(" "));
  assert.match(refused.stderr, /has not finished the previous split/);
  await groups.deleteGroup(names);
  assert.match(await waiting, /already has 8 partitions.*The split has finished/s);
  assert.doesNotMatch(await run("topic get jobs"), /^split/m);
});

test("a topic grows twice", async (t) => {
  const dir = makeDirectory();
  let server = await LocalServer.start(join(dir, "data"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const wordsOf = (line: string) => line.split(" ").map((word) => word.replace(/^@/, `${dir}/`));
  const run = async (line: string, code = 0) => {
    const result = await server.run(wordsOf(line));
    assert.equal(result.code, code, `${line}: ${result.stderr}`);
    return code === 0 ? `${result.stdout}` : result.stderr;
  };
  const read = async (words: string) =>
    (await run(`consume ${words} --format %p%v,`)).split(",").sort().join(" ").trim();
  const append = async (topic: string, value: string) => {
    const { code, stderr } = await server.run(["produce", topic], `${value}\n`);
    assert.equal(code, 0, stderr);
  };
  /** A time after everything so far, and before everything later. */
  const mark = async () => {
    const timeMs = Date.now() + 5;
    await eventually("the clock has advanced", () => Date.now() > timeMs + 5);
    return new Date(timeMs).toISOString();
  };

  await run("topic create events --partitioning client");
  const { id } = JSON.parse(await run("topic get events -o json")).topic;
  await run("topic update events --max-record-bytes 2KiB");
  await run("group create events workers --order none");
  await append("events", "a");
  await read("events --cursor-file @one");
  await run("backup @each");
  await run("backup @partial");
  const ofOne = await mark();
  await run("topic add-partitions events --total 2");
  await append("events~1", "b");
  await read("events --cursor-file @two");
  await read("events --partition 1 --cursor-file @own");
  const ofTwo = await mark();
  await run("topic add-partitions events --total 3");
  await append("events~1", "c");
  await append("events~2", "d");
  await run("backup @each");
  await server.stop();
  for (const line of [
    "log verify @data",
    "backup @stopped --from-dir @data",
    "archive verify @each",
    "archive verify @stopped",
  ]) {
    const { code, stderr } = await runCli(wordsOf(line));
    assert.equal(code, 0, `${line}: ${stderr}`);
  }
  server = await LocalServer.start(join(dir, "data"));

  await t.test("an import of the first partition mentions the others", async () => {
    await run("topic create imported");
    const { stderr } = await server.run(wordsOf(`log import @data/topics/${id} imported`));
    assert.match(stderr, /one of the 3 partitions/);
  });

  await t.test("saved cursors get the new partitions", async () => {
    assert.equal(await read("events --cursor-file @one"), "1b 1c 2d");
    assert.equal(await read("events --cursor-file @one"), "");
    assert.equal(await read("events --cursor-file @two"), "1c 2d");
    assert.equal(await read("events --partition 1 --cursor-file @own"), "1c");
  });

  await t.test("the new partitions have the settings and the consumer groups", async () => {
    const { topic, partitions } = JSON.parse(await run("topic get events -o json"));
    assert.deepEqual([topic.settings.partitions, topic.settings.maxRecordBytes], [3, 2_048]);
    assert.doesNotMatch(JSON.stringify(partitions), /"settingsDiffer":true/);
    assert.equal(await read("events --group workers"), "0a 1b 1c 2d");
  });

  await t.test("a restore has the partitions of its time", async () => {
    for (const archive of ["each", "stopped"]) {
      for (const [count, until, records] of [
        [1, ` --until ${ofOne}`, "0a"],
        [2, ` --until ${ofTwo}`, "0a 1b"],
        [3, "", "0a 1b 1c 2d"],
      ] as const) {
        const name = archive + count;
        await run(`restore @${archive} events --as ${name}${until}`);
        const { topic } = JSON.parse(await run(`topic get ${name} -o json`));
        assert.equal(topic.effectiveSettings.partitions, count);
        assert.equal(await read(`${name} --group workers`), records);
      }
    }
  });

  await t.test("the first partition keeps the name in its idempotency keys", async () => {
    const exec = ["--exec", 'echo "$PROGLOG_IDEMPOTENCY_KEY"'];
    for (const topic of ["events", "each2"]) {
      await run(`group create ${topic} keys`);
      const { stdout } = await server.run(["consume", topic, "--group", "keys", ...exec]);
      const names = `${stdout}`.match(/^[^:\n]+(?=:0:)/gm)?.sort();
      assert.deepEqual(names?.slice(0, 2), [topic, `${topic}~1`]);
    }
  });

  await t.test("a restore names the added partitions that the archive lacks", async () => {
    await run("backup @partial events~2");
    assert.match(
      await run("restore @partial events --as partial", EXIT.refused),
      /no complete backup of partition 1 /,
    );
    await run("restore @partial events --as partial --allow-missing");
    assert.equal(await read("partial"), "0a 2d");
  });
});
