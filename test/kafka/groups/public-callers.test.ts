// @tiers fast ci

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { KAFKA_CODES } from "../../../src/base/kafka-errors.ts";
import { CONSUMER_GROUP_HEARTBEAT, JOIN_GROUP } from "../../../src/kafka/gen/messages.ts";
import { CASBIN_MODEL, Issuer } from "../../access/matrix/callers.ts";
import { joinRequest } from "../../access/matrix/kafka-groups.ts";
import { batchOf, fetchFrom, produce } from "../support/batches.ts";
import { commit } from "../support/groups.ts";
import { startKafka } from "../support/server.ts";
import { ShareMember } from "../support/shares.ts";

const topic = "default";

for (const source of ["grant", "policy"] as const) {
  test(`anonymous callers and end users fetch with consume, but use no group (${source})`, async (t) => {
    const issuer = await Issuer.create();
    const rules = source === "policy" ? ["anonymous", "ann"] : ["nobody"];
    const { admin, call, connect } = await startKafka(t, async (dir) => {
      const files = {
        "jwt-keys": issuer.publicKey,
        "acl-model": CASBIN_MODEL,
        "acl-policy": rules.map((name) => `p, ${name}, ${topic}, consume\n`).join(""),
      };
      for (const [name, text] of Object.entries(files)) await writeFile(join(dir, name), text);
      const paths = Object.keys(files).map((name) => [name, join(dir, name)]);
      return { ...Object.fromEntries(paths), "jwt-end-users": "all" };
    });
    const grants = [{ actions: ["ACTION_CONSUME"], topic }];
    if (source === "grant") await call("AccessService/GrantAccess", { name: "anonymous", grants });
    const claimed = source === "grant" ? [{ may: ["consume"], topic } as const] : [];
    const user = { authorization: `Bearer ${await issuer.jwt("ann", claimed)}` };
    await produce(await connect(admin), topic, batchOf(["news"]));

    for (const client of [await connect(), await connect(user)]) {
      assert.equal((await fetchFrom(client, topic, 0)).errorCode, 0);
      const member = { groupId: "g", memberId: "m", rebalanceTimeoutMs: 1_000 };
      const subscription = { ...member, subscribedTopicNames: [topic] };
      const codes = [
        await commit(client, { groupId: "g" }, topic, 1),
        (await client.call(JOIN_GROUP, joinRequest("g", topic))).errorCode,
        (await client.call(CONSUMER_GROUP_HEARTBEAT, subscription)).errorCode,
        (await new ShareMember(client, "shared", "m").join(topic)).errorCode,
      ];
      const denials: readonly unknown[] = [
        KAFKA_CODES.GROUP_AUTHORIZATION_FAILED,
        KAFKA_CODES.TOPIC_AUTHORIZATION_FAILED,
      ];
      assert.deepEqual(
        codes.filter((code) => !denials.includes(code)),
        [],
      );
    }
    assert.deepEqual((await call("GroupService/ListGroups", { topic })).body["groups"], []);
  });
}
