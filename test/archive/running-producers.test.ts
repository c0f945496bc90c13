// @tiers ci
// @runtimes bun

// Goal: in a copy of a topic, no new batch of a running sender looks like a repeat, no repeat is stored twice, and the
// sender can continue. Method: one server, the commands that copy topics, and each protocol's own requests.
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { emptyBlock } from "../../src/archive/format/slices.ts";
import { KAFKA_CODES } from "../../src/base/kafka-errors.ts";
import { STREAM_RECORDS_HEADER } from "../../src/base/routing-headers.ts";
import { batchOf, produce } from "../kafka/support/batches.ts";
import { startKafka } from "../kafka/support/server.ts";
import { eventually } from "../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const { INVALID_RECORD, NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER } = KAFKA_CODES;

async function start(t: TestContext) {
  let dataDir = "";
  const { call, connect, server, url } = await startKafka(t, (dir) => {
    dataDir = join(dir, "data");
    return {};
  });
  const archive = makeDirectory();
  t.after(() => removeDirectory(archive));
  const run = async (...words: string[]) => {
    const { code, stdout, stderr } = await server.run(words);
    assert.equal(code, 0, stderr);
    return stdout.toString();
  };
  return {
    call,
    connect,
    dataDir,
    run,
    server,
    url,
    create: (topic: string, ...flags: string[]) => run("topic", "create", topic, ...flags),
    backUp: (topic: string) => run("backup", archive, topic),
    copy: (topic: string, name: string) => run("restore", archive, topic, "--as", name),
    restore: (topic: string) => run("restore", archive, topic),
    async replace(topic: string) {
      await run("topic", "delete", topic, "--yes");
      await run("restore", archive, topic);
    },
    values: async (topic: string, ...flags: string[]) =>
      (await run("consume", topic, ...flags)).trimEnd().split("\n").join(" "),
  };
}

test("Kafka's idempotent producers", async (t) => {
  const { backUp, connect, copy, create, replace, run, values } = await start(t);
  const client = await connect();
  /** @returns the offset, or the error code as a negative number */
  const attempt = async (topic: string, sequence: number, value: string, epoch = 1) => {
    const batch = batchOf([{ key: value, value }], { producer: { id: 7, epoch, sequence } });
    const { baseOffset, errorCode } = await produce(client, topic, batch);
    return errorCode === 0 ? baseOffset : -errorCode;
  };
  /** Sends batches without waiting between them, and once more from the first that gets a retriable error. */
  const send = async (topic: string, first: number, text: string, epoch = 1) => {
    const batches = text.split(" ");
    const from = (start: number) =>
      Promise.all(
        batches.slice(start).map((one, at) => attempt(topic, first + start + at, one, epoch)),
      );
    const results = await from(0);
    const failed = results.indexOf(-NOT_LEADER_OR_FOLLOWER);
    return failed < 0 ? results : [...results.slice(0, failed), ...(await from(failed))];
  };
  const prepare = async (topic: string, text: string, ...flags: string[]) => {
    await create(topic, ...flags);
    await send(topic, 0, text);
    await backUp(topic);
  };

  for (const flags of [[], ["--partitions", "2", "--partitioning", "client"]]) {
    await t.test(`even equal batches are new under another name ${flags.join(" ")}`, async () => {
      const topic = `named-${flags.length}`;
      await prepare(topic, "a b c", ...flags);
      await copy(topic, `${topic}-copy`);
      assert.deepEqual(await send(`${topic}-copy`, 0, "a b c d"), [3, 4, 5, 6]);
    });
  }

  // This is also the state of a copy that version 0.6.0 has restored under another name.
  for (const count of [1, 3, 10]) {
    await t.test(`a producer counts from 0 again after ${count} archived batches`, async () => {
      const topic = `anew-${count}`;
      await prepare(topic, Array(count).fill("old").join(" "));
      await replace(topic);
      const offsets = [0, 1, 2, 3].map((at) => count + at);
      assert.deepEqual(await send(topic, 0, "a old b c"), offsets);
      assert.deepEqual(await send(topic, 0, "a old b c"), offsets);
      assert.equal(await attempt(topic, 9, "gap"), -OUT_OF_ORDER_SEQUENCE_NUMBER);
    });
  }

  await t.test(
    "a batch that has overtaken the first one does not continue the archive",
    async () => {
      await prepare("overtaken", "a b");
      await replace("overtaken");
      assert.equal(await attempt("overtaken", 2, "z"), -NOT_LEADER_OR_FOLLOWER);
      assert.deepEqual(await send("overtaken", 0, "x y z"), [2, 3, 4]);
    },
  );

  await t.test("an archived epoch fences nobody", async () => {
    await prepare("epochs", "a");
    await replace("epochs");
    assert.deepEqual(await send("epochs", 0, "b", 0), [1]);
  });

  await t.test("a producer continues through several restores, without duplicates", async () => {
    await prepare("same", "a b");
    await replace("same");
    assert.deepEqual(await send("same", 0, "a b c"), [0, 1, 2]);
    assert.deepEqual(await send("same", 0, "a b c"), [0, 1, 2]);
    await backUp("same");
    await send("same", 3, "lost");
    await replace("same");
    assert.deepEqual(await send("same", 2, "c"), [2]);
    assert.deepEqual(await send("same", 4, "d e"), [3, 4]);
    assert.equal(await values("same"), "a b c d e");
  });

  const prepareRemoved = async (topic: string, text: string, before: number) => {
    await prepare(topic, text);
    await replace(topic);
    await run("topic", "trim", topic, "--before", `${before}`, "--yes");
  };

  await t.test(
    "a retry is refused if its original was removed, and the next is recognized",
    async () => {
      await prepareRemoved("removed", "a b", 1);
      assert.deepEqual(await send("removed", 0, "a b"), [-INVALID_RECORD, 1]);
      assert.equal(await values("removed"), "b");
    },
  );

  await t.test("retries are not appended under the epochs that follow such refusals", async () => {
    await prepareRemoved("renumbered", "a b c", 2);
    assert.equal(await attempt("renumbered", 0, "a", 1), -INVALID_RECORD);
    assert.equal(await attempt("renumbered", 0, "b", 2), -INVALID_RECORD);
    assert.equal(await attempt("renumbered", 0, "b", 2), -INVALID_RECORD);
    assert.deepEqual(await send("renumbered", 0, "c d", 3), [2, 3]);
    assert.equal(await values("renumbered"), "c d");
  });

  await t.test("a producer continues after that refusal, also with the same numbers", async () => {
    for (const epoch of [1, 2]) {
      const topic = `continued-${epoch}`;
      await prepareRemoved(topic, "a", 1);
      assert.deepEqual(await send(topic, 0, "a"), [-INVALID_RECORD]);
      assert.deepEqual(await send(topic, 0, "a"), [-INVALID_RECORD]);
      assert.deepEqual(await send(topic, 0, "b c", epoch), [1, 2]);
    }
  });
});

test("the producers of HTTP streams, and record IDs", async (t) => {
  const { backUp, call, copy, create, dataDir, replace, restore, run, server, url } =
    await start(t);
  const request = async (
    topic: string,
    method: string,
    headers: object,
    body: string | null = null,
  ) => {
    const fields = { "content-type": "application/json", ...headers };
    const response = await fetch(`${url}/streams/${topic}/s`, { method, headers: fields, body });
    const text = await response.text();
    return { status: response.status, text };
  };
  const send = async (topic: string, seq: number, body: string, more: object = {}) => {
    const producer = { "producer-id": "p", "producer-epoch": "0", "producer-seq": `${seq}` };
    return (await request(topic, "POST", { ...producer, ...more }, body)).status;
  };
  const read = async (topic: string) => (await request(topic, "GET", {})).text;
  const prepare = async (topic: string, ...bodies: string[]) => {
    await create(topic);
    await request(topic, "PUT", {});
    for (const [seq, body] of bodies.entries()) await send(topic, seq, body);
  };
  /** The first appends of a client to which the stream is new. */
  const checkNewClient = async (topic: string) => {
    const statuses = [await send(topic, 0, "[7,2]"), await send(topic, 1, "3")];
    statuses.push(await send(topic, 1, "3"), await send(topic, 3, "9"));
    assert.deepEqual(statuses, [200, 200, 204, 409]);
    assert.equal(await read(topic), "[1,2,3,7,2,3]");
  };
  const importTo = async (topic: string, name: string) => {
    await create(name);
    const dir = join(dataDir, "topics", (await server.topicIds()).get(topic) ?? "");
    const count = await server.nextOffset(topic);
    // The server writes the files of a topic some time after its acknowledgement.
    await eventually("a complete import", async () => {
      await run("topic", "delete", name, "--yes");
      await create(name);
      await server.run(["log", "import", dir, name]);
      return (await server.nextOffset(name)) === count;
    });
  };
  await prepare("source", "[1,2]", "3");
  await backUp("source");

  // It waits for seconds, so it runs beside the others.
  await prepare("behind", "1");
  await backUp("behind");
  await replace("behind");
  const resuming = Promise.all([send("behind", 6, "7"), send("behind", 5, "6")]);

  await t.test("a client counts from 0 in a restored copy", async () => {
    await copy("source", "copy");
    await checkNewClient("copy");
  });

  await t.test("a client counts from 0 in an imported topic", async () => {
    await importTo("source", "imported");
    await checkNewClient("imported");
  });

  await t.test("a stream that 0.6.0 has written", async (t) => {
    await create("old");
    const state = (seq: number) =>
      JSON.stringify({ type: "application/json", start: 0, producers: [["p", 0, seq]] });
    const records = [
      ["s", "1"],
      ["s", "2"],
      ["$stream/s", state(0)],
      ["s", "3"],
      ["$stream/s", state(1)],
    ].map(([key = "", value = ""]) => ({ key: btoa(key), value: btoa(value) }));
    await call(
      "LogService/Produce",
      { topic: "old", records },
      { [STREAM_RECORDS_HEADER]: "true" },
    );
    assert.equal(await send("old", 0, "8"), 204);
    await backUp("old");

    await t.test("a client counts from 0 under another name", async () => {
      await copy("old", "old-copy");
      assert.equal(await send("old-copy", 1, "3"), 204);
      await backUp("old-copy");
      await checkNewClient("old-copy");
    });

    await t.test("and after that copy was restored under its own name", async () => {
      await replace("old-copy");
      await checkNewClient("old-copy");
    });

    await t.test("a client counts from 0 in an imported topic", async () => {
      await importTo("old", "old-imported");
      await checkNewClient("old-imported");
    });

    await t.test("under the same name, the numbers identify a repeat", async () => {
      await replace("old");
      assert.deepEqual([await send("old", 1, "8"), await send("old", 5, "4")], [204, 200]);
      assert.equal(await send("old", 4, "9"), 400);
      assert.equal(await read("old"), "[1,2,3,4]");
    });
  });

  await t.test("a restore under the same name that 0.6.0 has begun is finished", async () => {
    const topic = "begun";
    await prepare(topic, "[1,2]", "3");
    await backUp(topic);
    const { clusterId, state, topicId } = (await call("BackupService/CaptureTopic", { topic }))
      .body;
    await run("topic", "delete", topic, "--yes");
    const begun = await call("BackupService/BeginRestore", { topic, state });
    const step = {
      source: `${clusterId}/${topicId}`,
      block: Buffer.from(emptyBlock(0)).toString("base64"),
    };
    const request = { topic, topicId: begun.body["topicId"], ...step };
    assert.equal((await call("BackupService/RestoreBlock", request)).outcome, "ok");
    await restore(topic);
    await checkNewClient(topic);
  });

  await t.test("a first append that arrives after its successors is refused", async () => {
    await copy("source", "overtaken");
    assert.equal(await send("overtaken", 2, "6"), 200);
    assert.equal(await send("overtaken", 0, "4"), 400);
  });

  await t.test("a producer continues under the same name, without duplicates", async () => {
    await prepare("same", "[1,2]", "3", "4");
    await send("same", 0, "5", { "producer-id": "other" });
    await backUp("same");
    await replace("same");
    const retry = async () => [
      await send("same", 0, "[1,2]"),
      await send("same", 1, "3"),
      await send("same", 2, "4"),
    ];
    assert.deepEqual(await retry(), [204, 204, 204]);
    assert.deepEqual([await send("same", 3, "6"), await send("same", 3, "6")], [200, 204]);
    assert.deepEqual(await retry(), [204, 204, 204]);
    assert.equal(await read("same"), "[1,2,3,4,5,6]");
  });

  await t.test("a producer that was evicted from the state counts from 0", async () => {
    await prepare("evicted", "[1,2]", "3");
    for (let id = 0; id < 64; id += 1) await send("evicted", 0, "0", { "producer-id": `${id}` });
    await backUp("evicted");
    await copy("evicted", "evicted-copy");
    const statuses = [await send("evicted-copy", 1, "3"), await send("evicted-copy", 0, "7")];
    assert.deepEqual(statuses, [204, 200]);
  });

  await t.test("a closed copy acknowledges only the append that closed it", async () => {
    const closing = { "stream-closed": "true" };
    await prepare("closed");
    await send("closed", 0, "1", closing);
    await backUp("closed");
    await copy("closed", "closed-copy");
    assert.equal(await send("closed-copy", 0, "1", closing), 204);
    assert.equal(await send("closed-copy", 0, "2", closing), 409);
  });

  await t.test("a copy knows the IDs of its records, and no others", async () => {
    const sendId = (topic: string, id: string) =>
      request(topic, "POST", { "idempotency-key": id }, id);
    await prepare("ids");
    await sendId("ids", "1");
    await backUp("ids");
    await sendId("ids", "2");
    await copy("ids", "ids-copy");
    for (const id of ["1", "2"]) await sendId("ids-copy", id);
    assert.equal(await read("ids-copy"), "[1,2]");
  });

  await t.test(
    "a producer continues with its lowest append after those that were lost",
    async () => {
      const [higher, lower] = await resuming;
      assert.equal(lower, 200);
      if (higher !== 200) assert.equal(await send("behind", 6, "7"), 200);
      assert.equal(await read("behind"), "[1,6,7]");
    },
  );
});
