// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/sdk/node.ts";
import { alter, createTopic } from "../kafka/support/admin.ts";
import { batchOf, produce } from "../kafka/support/batches.ts";
import { startKafka } from "../kafka/support/server.ts";

// Goal: with default settings, deleted data is returned by no read of its key, and a copy of a topic loses nothing.

test("deletions in a new topic", async (t) => {
  const {
    call,
    connect: connectKafka,
    server,
    url,
  } = await startKafka(t, () => ({ sync: "none" }));
  const kafka = await connectKafka();
  const log = connect(url);
  t.after(() => log.close());
  const run = async (line: string, input = "") => {
    const { code, stdout, stderr } = await server.run(line.split(" "), input);
    assert.equal(code, 0, `${line}: ${stderr}`);
    return `${stdout}`;
  };
  const rowsOf = (topic: string) => run(`consume ${topic} --key-prefix row --format %v%D,`);
  const modeOf = async (topic: string) =>
    /^erase-deleted-keys +(.*)$/m.exec(await run(`topic describe ${topic}`))?.[1];
  const sendRow = (topic: string) =>
    produce(
      kafka,
      topic,
      batchOf([
        { key: "row", value: "created" },
        { key: "row", value: null },
      ]),
    );

  await t.test("hide the history at once, unlike Kafka's null values", async () => {
    await run("topic create chats");
    const stream = (name: string, method: string, body?: string) =>
      fetch(`${url}/streams/chats/${name}`, {
        method,
        headers: { "content-type": "application/json" },
        ...(body && { body }),
      });
    await stream("ann/1", "PUT");
    assert.ok((await stream("ann/1", "POST", '{"text":"private"}')).ok);
    assert.ok((await stream("ann/1", "DELETE")).ok);
    await run('produce chats --key room -m {"text":"private"}');
    await run("produce chats --key room --delete");
    await run('produce chats --key room -m {"text":"new"}');
    await sendRow("chats");
    for (const flags of ["--key ann/1", "--key-prefix ann/", "--key-prefix r --newest-first"])
      assert.doesNotMatch(await run(`consume chats ${flags}`), /private/, flags);
    assert.doesNotMatch(await run("latest chats --all-keys --format %k\\n"), /^(ann\/1|row)$/m);
    assert.equal(await (await stream("room", "GET")).text(), '[{"text":"new"}]');
    assert.equal(await rowsOf("chats"), "created,deleted,");
  });

  await t.test(
    "hide it from a look-up as of an earlier offset, which a library repeats",
    async (t) => {
      const topic = await log.createTopic("accounts");
      await topic.append({ key: "ann", value: "private" });
      let count = 0;
      const deleting = async (...given: Parameters<typeof fetch>) => {
        if (++count === 2) await topic.append({ key: "ann", isDeletion: true });
        return await fetch(...given);
      };
      const reader = connect(url, {}, deleting);
      t.after(() => reader.close());
      const others = Array.from({ length: 1_000 }, (_, at) => `${at}`);
      assert.equal(
        (await reader.topic("accounts").latest([...others, "ann"])).at(-1)?.isDeletion,
        true,
      );
      const request = { topic: "accounts", keys: [btoa("ann")], readOffset: "1" };
      assert.equal((await call("LogService/GetLatest", request)).outcome, "OFFSET_OUT_OF_RANGE");
    },
  );

  await createTopic(kafka, "kafka");
  await sendRow("kafka");
  for (const topic of ["older --erase-deleted-keys off", "deleted"])
    await run(`topic create ${topic}`);
  for (const topic of ["older", "deleted"])
    for (const flags of ["-m created", "--delete"])
      await run(`produce ${topic} --key row ${flags}`);
  const COPIES: Record<string, (source: string, target: string) => Promise<unknown>> = {
    pipe: async (source, target) =>
      run(`produce ${target} --input json`, await run(`consume ${source} --format json`)),
    async library(source, target) {
      for await (const record of log.topic(source).read()) await log.topic(target).append(record);
    },
  };
  for (const [way, copy] of Object.entries(COPIES)) {
    await t.test(`erase nothing in a copy (${way})`, async () => {
      for (const source of ["kafka", "older", "deleted"]) {
        await run(`topic create ${source}-${way}`);
        await copy(source, `${source}-${way}`);
        assert.equal(await rowsOf(`${source}-${way}`), "created,deleted,", source);
      }
    });
  }

  await t.test(
    "are not caused by kcat's output, or by the copies of an older version",
    async () => {
      for (const [format, line] of [
        ["kcat", '{"key":"row","payload":null}'],
        ["json", '{"offset":1,"key":"row","deletion":true}'],
      ] as const) {
        await run(`topic create ${format}`);
        await run(`produce ${format} --key row -m created`);
        await run(`produce ${format} --input ${format}`, line);
        assert.equal(await rowsOf(format), "created,deleted,");
      }
    },
  );

  await t.test("have a setting, which Kafka's tools leave alone", async () => {
    await alter(kafka, "older", {}, { isComplete: true });
    const modes = await Promise.all(["default", "kafka", "older"].map(modeOf));
    assert.deepEqual(modes, ["auto (default)", "auto (default)", "off"]);
    await run("topic update older --erase-deleted-keys auto");
    assert.deepEqual(
      [await modeOf("older"), await rowsOf("older")],
      ["auto (default)", "created,deleted,"],
    );
    await run("topic update kafka --erase-deleted-keys on --yes");
    assert.equal(await rowsOf("kafka"), "deleted,");
  });
});
