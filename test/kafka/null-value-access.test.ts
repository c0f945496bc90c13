// @tiers fast ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES } from "../../src/base/kafka-errors.ts";
import { batchOf, produce } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";

test("a null value needs delete where it erases, and is audited only there", async (t) => {
  const { call, connect, lines, token } = await startKafka(t);
  await call("TopicService/CreateTopic", { topic: "on", settings: { eraseDeletedKeys: true } });
  await call("TopicService/CreateTopic", { topic: "auto" });
  const clientWith = async (name: string, ...grants: readonly object[]) =>
    await connect(await token(name, { grants: grants.map((one) => ({ ...one, topic: "*" })) }));
  const ownKeys = { actions: ["ACTION_DELETE"], key: "ann/*" };
  const clients = {
    producer: await clientWith("producer", { actions: ["ACTION_PRODUCE"] }),
    deleter: await clientWith("deleter", { actions: ["ACTION_PRODUCE"] }, ownKeys),
    appender: await clientWith("appender", { actions: ["ACTION_APPEND"] }),
    user: await clientWith("user", { actions: ["ACTION_APPEND"] }, ownKeys),
  };
  // A large batch is stored as it was sent, and so takes another path.
  for (const value of ["v", "v".repeat(20_000)]) {
    const allowed: string[] = [];
    for (const [name, client] of Object.entries(clients)) {
      for (const topic of ["on", "auto"]) {
        for (const key of ["ann/1", "bob/1"]) {
          const batch = batchOf([value, { key, value: null }]);
          const { errorCode } = await produce(client, topic, batch);
          if (errorCode === 0) allowed.push(`${name} ${topic} ${key}`);
          else assert.equal(errorCode, KAFKA_CODES.TOPIC_AUTHORIZATION_FAILED);
        }
      }
    }
    assert.deepEqual(allowed, [
      ...["producer auto ann/1", "producer auto bob/1"],
      ...["deleter on ann/1", "deleter auto ann/1", "deleter auto bob/1"],
      ...["user on ann/1", "user auto ann/1"],
    ]);
  }
  assert.deepEqual(
    lines.flatMap(({ caller, message, topic }) =>
      message === "Deleted keys" ? `${caller} ${topic}` : [],
    ),
    ["token:deleter on", "token:user on"],
  );
});
