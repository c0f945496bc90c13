// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { DESCRIBE_PRODUCERS, DESCRIBE_TRANSACTIONS } from "../../../src/kafka/gen/messages.ts";
import { nameOfCode, startProducer, WireProducer } from "../support/transactions.ts";
import { gets, startScene } from "./scene.ts";

const DENIED = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";

test("with access control", async (t) => {
  const { client, connect, createTopic, read, token } = await startScene(t);
  for (const topic of ["app-a", "app-b", "foreign"]) await createTopic(topic);
  const anonymous = await connect();
  await startProducer(anonymous, "old and unused");
  const old = await startProducer(anonymous, "old");
  await gets(old.produce("app-a", ["x"]));
  await gets(old.commitOffset({ groupId: "g" }, "foreign", 1));
  const as = async (name: string, topics: string[], action = "ACTION_PRODUCE") =>
    await connect(
      await token(name, { grants: topics.map((topic) => ({ actions: [action], topic })) }),
    );
  const [app, rotated, wider, stranger] = [
    await as("app", ["app-*"]),
    await as("rotated", ["app-*"]),
    await as("wider", ["app-a", "foreign"]),
    await as("stranger", ["foreign"]),
  ];
  const init = (client: typeof app, id: string) => new WireProducer(client, id).init();

  await t.test("an application keeps the IDs that it has used without access control", async () => {
    await gets(init(stranger, "old"), DENIED);
    await gets(init(app, "old"));
    await gets(init(app, "old and unused"));
    await gets(init(stranger, "old and unused"), DENIED);
  });

  await t.test(
    "an ID passes to a caller with the same grants, or with grants on all its topics",
    async () => {
      await gets(init(app, "id"));
      await gets(init(wider, "id"), DENIED);
      const producer = new WireProducer(rotated, "id");
      await gets(producer.init());
      await gets(producer.produce("app-a", ["x"]));
      await gets(producer.copy(wider).produce("app-a", ["y"]), "INVALID_PRODUCER_ID_MAPPING");
      await gets(producer.copy(wider).end(true));
      await gets(producer.end(true));
      await gets(producer.produce("app-b", ["x"]));
      await gets(producer.copy(wider).end(false), DENIED);
      await gets(init(wider, "id"), DENIED);
      await gets(init(await as("everywhere", ["*"]), "id"));
    },
  );

  await t.test("a caller gets descriptions of only those IDs that it may use", async () => {
    for (const id of ["first", "second"]) await gets(init(app, id));
    await gets(init(stranger, "own"));
    const transactionalIds = ["first", "own", "second"];
    const { transactionStates } = await stranger.call(DESCRIBE_TRANSACTIONS, { transactionalIds });
    assert.deepEqual(
      transactionStates.map(({ errorCode }) => nameOfCode(errorCode)),
      [DENIED, "NONE", DENIED],
    );
  });

  await t.test("no writer can use up the sequence numbers of another producer", async () => {
    const name = await createTopic("app-shared");
    const [producer, plain] = [await startProducer(app, "victim"), { attributes: 0 }];
    const impostor = producer.copy(await as("impostor", [name]));
    await gets(impostor.produce(name, ["false"], 0, plain));
    await gets(producer.produce(name, ["true"]));
    await gets(producer.end(true));
    assert.deepEqual(await read(name), ["false", "true"]);

    const countFor = async (asker: typeof app) => {
      const request = { topics: [{ name, partitionIndexes: [0] }] };
      const { topics } = await asker.call(DESCRIBE_PRODUCERS, request);
      return topics[0]?.partitions[0]?.activeProducers.length;
    };
    assert.equal(await countFor(client), 2);
    assert.equal(await countFor(await as("reader", [name], "ACTION_CONSUME")), 1);
  });

  await t.test("a caller that may only append finds no coordinator, and gets no ID", async () => {
    const producer = new WireProducer(await as("narrow", ["*"], "ACTION_APPEND"), "narrow");
    assert.equal(nameOfCode((await producer.findCoordinator()).errorCode), DENIED);
    await gets(producer.init(), DENIED);
  });

  await t.test("a commit does not wait for the quota that its records have used", async () => {
    const limited = await connect(await token("limited", { limits: { recordsPerSecond: 1 } }));
    const producer = await startProducer(limited, "limited");
    await gets(producer.produce("default", Array(3_600).fill("x")));
    await gets(producer.end(true));
  });
});
