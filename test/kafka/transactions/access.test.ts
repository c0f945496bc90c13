// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { nameOfCode, startProducer, WireProducer } from "../support/transactions.ts";
import { gets, startScene } from "./scene.ts";

const DENIED = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";

test("with access control", async (t) => {
  const { connect, createTopic, token } = await startScene(t);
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
