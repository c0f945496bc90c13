// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { after, before, test } from "node:test";
import { encodeText } from "../../src/base/bytes.ts";
import { STREAM_RECORDS_HEADER } from "../../src/base/routing-headers.ts";
import { FORWARDED_HEADER } from "../../src/frontend/http-origin.ts";
import { AccessService, Action } from "../../src/gen/proglog/v1/access_service_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../src/gen/proglog/v1/transaction_service_pb.ts";
import { eventually } from "../support/eventually.ts";
import { failsWith } from "../support/in-process/api.ts";
import { startServer } from "../support/in-process/start-server.ts";
import { bearer, type Grant } from "./matrix/callers.ts";
import { GuardedCluster } from "./matrix/cluster.ts";
import { newName } from "./matrix/requests.ts";
import { Sender } from "./matrix/sender.ts";

// Goal: what the access matrix cannot show about `delete` with one request per method. Method: two real servers. A topic has
// one replica, so one server serves a call and the other forwards it.

let cluster: GuardedCluster;
let sender: Sender;
before(async () => {
  cluster = await GuardedCluster.start(false);
  sender = new Sender(cluster.issuer.authority.cert);
});
after(async () => {
  sender.close();
  await cluster.stop();
});

const record = (key: string) => ({ key: encodeText(key), value: encodeText("v") });
const tombstone = (key: string) => ({ key: encodeText(key), deletion: true });

async function newTopic(...keys: readonly string[]) {
  const topic = newName();
  await cluster.admin(TopicService).createTopic({ topic });
  await cluster.settle();
  await cluster.admin(LogService).produce({ topic, records: keys.map(record) });
  const liveKeys = async () => {
    const { records } = await cluster.admin(LogService).listKeys({ topic });
    return records.map((one) => Buffer.from(one.record?.key ?? []).toString()).toSorted();
  };
  return { topic, liveKeys };
}

const tokenWith = (...grants: readonly Grant[]) => cluster.createToken(newName(), grants);

for (const server of [0, 1]) {
  test(`delete alone removes its own keys, and appends nothing (server ${server + 1})`, async () => {
    const { topic, liveKeys } = await newTopic("ann/1", "ann/2", "ann/3", "bob/1");
    const secret = await tokenWith({ may: ["delete"], topic, key: "ann/*" });
    const log = cluster.client(LogService, secret, server);
    const send = async (verb: string, key: string, headers = {}) => {
      const request = { verb, path: `/streams/${topic}/${key}`, headers, isHttp1: false };
      const address = cluster.addressOf(server, "main");
      return (await sender.send(address, bearer("ann", secret), request)).outcome;
    };
    for (const records of [
      [tombstone("ann/3"), tombstone("bob/1")],
      [tombstone("ann/3"), record("ann/4")],
      [{ ...record("ann/3"), deletion: true }],
      [tombstone("$stream/bob/1")],
      [tombstone("")],
    ])
      await failsWith(log.produce({ topic, records }), "ACCESS_DENIED");
    assert.equal(await send("DELETE", "bob/1"), "ACCESS_DENIED");
    assert.equal(await send("PUT", "ann/4", { "stream-ttl": "60" }), "ACCESS_DENIED");
    const erasing = cluster.client(TopicService, secret, server).eraseDeletedKeys({ topic });
    await failsWith(erasing, "ACCESS_DENIED");

    const { epoch } = await log.openProducer({ topic, producerId: "p" });
    const producer = { id: "p", epoch };
    await log.produce({ topic, records: [tombstone("ann/1")], producer });
    assert.equal(await send("DELETE", "ann/2"), "ok");
    assert.deepEqual(await liveKeys(), ["ann/3", "bob/1"]);
  });

  test(`a producer deletes only the keys of its grant of delete (server ${server + 1})`, async () => {
    const { topic, liveKeys } = await newTopic("ann/1", "ann/2", "bob/1");
    const secret = await tokenWith(
      { may: ["produce"], topic },
      { may: ["delete"], topic, key: "ann/*" },
    );
    const log = cluster.client(LogService, secret, server);
    const commit = (key: string) =>
      cluster
        .client(TransactionService, secret, server)
        .commit({ id: newName(), appends: [{ topic, records: [record("new"), tombstone(key)] }] });
    for (const marked of [{}, { erases: false }]) {
      const records = [{ ...tombstone("bob/1"), ...marked }];
      const { action } = await failsWith(log.produce({ topic, records }), "ACCESS_DENIED");
      assert.equal(action, "delete");
    }
    await failsWith(commit("bob/1"), "ACCESS_DENIED");
    // An imported state could make the stream expire.
    const state = { key: encodeText("$stream/bob/1"), value: encodeText('{"type":"a/b","ttl":1}') };
    const headers = { [STREAM_RECORDS_HEADER]: "true" };
    await failsWith(log.produce({ topic, records: [state] }, { headers }), "ACCESS_DENIED");

    await log.produce({ topic, records: [tombstone("ann/1")] });
    await commit("ann/2");
    assert.deepEqual(await liveKeys(), ["bob/1", "new"]);
  });

  test(`an open stream of appends loses delete with its grant (server ${server + 1})`, async () => {
    const { topic, liveKeys } = await newTopic("a", "b");
    const name = newName();
    await cluster.grant(name, [{ may: ["produce", "delete"], topic }]);
    const secret = await cluster.issuer.jwt(name, []);
    const log = cluster.client(LogService, secret, server);
    const requests = new PassThrough({ objectMode: true });
    const responses = log.produceStream(requests)[Symbol.asyncIterator]();
    const deleteOnce = async () => {
      requests.write({ batches: [{ topic, records: [tombstone("a")] }] });
      return (await responses.next()).done;
    };
    await deleteOnce();
    const grants = [{ actions: [Action.DELETE], topic }];
    await cluster.admin(AccessService).revokeAccess({ name, grants });
    // The server examines the grants of open calls a moment after they have changed.
    const ending = eventually("the end of the stream", deleteOnce);
    assert.equal((await failsWith(ending, "ACCESS_DENIED"))["action"], "delete");
    assert.deepEqual(await liveKeys(), ["b"]);
  });
}

test("the headers of a server do not let a client of a single server delete", async (t) => {
  const { call, token } = await startServer(t);
  const producer = await token("p", { grants: [{ actions: ["ACTION_PRODUCE"], topic: "*" }] });
  const records = ["k", "$stream/k"].map((key) => ({ key: btoa(key), deletion: true }));
  const headers = { ...producer, [FORWARDED_HEADER]: "x", [STREAM_RECORDS_HEADER]: "true" };
  const { outcome } = await call("LogService/Produce", { topic: "default", records }, headers);
  assert.equal(outcome, "ACCESS_DENIED");
});
