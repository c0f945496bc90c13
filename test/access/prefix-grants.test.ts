// @tiers ci
// @runtimes bun

// Goal: a grant on keys allows exactly the prefixes that it covers. Method: every
// method that takes a prefix is sent in every encoding, to the server that has the topic and to the one that forwards.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { encodeText } from "../../src/base/bytes.ts";
import { AccessService, Action } from "../../src/gen/proglog/v1/access_service_pb.ts";
import { FollowService } from "../../src/gen/proglog/v1/follow_service_pb.ts";
import { KeyOrder, LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import {
  GetTopicResponseSchema,
  KeyIndexMode,
  TopicService,
  type TopicSettingsSchema,
} from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { crc32 } from "../../src/platform/crc32.ts";
import { readPageToken, writePageToken } from "../../src/rpc/fields.ts";
import { eventually } from "../support/eventually.ts";
import { failsWith } from "../support/in-process/api.ts";
import { bearer, type Grant } from "./matrix/callers.ts";
import { GuardedCluster } from "./matrix/cluster.ts";
import { ENCODINGS } from "./matrix/encodings.ts";
import { fieldsOfPrefix, hasSecret, PREFIX_METHODS } from "./matrix/entrances.ts";
import { newName, SECRET } from "./matrix/requests.ts";
import { Sender } from "./matrix/sender.ts";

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

type Settings = MessageInitShape<typeof TopicSettingsSchema>;

const SERVERS = [0, 1];

/** Every prefix that a test may read covers this key. */
const OWN_KEY = "ann/a/b/cd/1";

const reading = (...keys: string[]): Grant[] =>
  keys.map((key) => ({ may: ["read"], topic: "*", key }));

async function append(topic: string, ...keys: string[]): Promise<void> {
  const records = keys.map((key) => ({ key: encodeText(key), value: encodeText(SECRET) }));
  await cluster.admin(LogService).produce({ topic, records });
}

async function newTopic(settings: Settings, keys = [OWN_KEY]): Promise<string> {
  const topic = newName();
  await cluster.admin(TopicService).createTopic({ topic, settings });
  await cluster.settle();
  await append(topic, ...keys);
  return topic;
}

const keysOf = (records: readonly { record?: { key: Uint8Array } | undefined }[]) =>
  records.map(({ record }) => Buffer.from(record?.key ?? []).toString());

/** A subscription is refused within a stream that continues. */
const refusalIn = (body: Buffer) => /ACCESS_DENIED/.exec(body.toString("latin1"))?.[0];

/** Reads a prefix in all ways. @returns the distinct outcomes, of which "ok" means that a record was returned */
async function outcomesOf(grants: Grant[], topic: string, prefix: string) {
  const credential = bearer("ann", await cluster.issuer.jwt("ann", grants));
  const outcomes = new Set<string>();
  for (const method of PREFIX_METHODS) {
    const message = create(method.input, fieldsOfPrefix(method, topic, prefix));
    const isFollow = method === FollowService.method.follow;
    const isEnough = (body: Buffer) =>
      hasSecret(body) || (isFollow && refusalIn(body) !== undefined);
    for (const request of ENCODINGS.flatMap((one) => one.encode(method, message) ?? [])) {
      for (const { address } of cluster.servers) {
        const { body, outcome } = await sender.send(address, credential, request, isEnough);
        const refusal = outcome === "ok" ? refusalIn(body) : outcome;
        outcomes.add(hasSecret(body) ? "ok" : (refusal ?? "no record"));
      }
    }
  }
  return [...outcomes].sort();
}

const CASES: readonly (readonly [Settings, grants: Grant[], prefix: string, outcome: string])[] = [
  [{}, reading("ann/*"), "ann/", "ok"],
  [{}, reading("ann/*"), "ann/a/b/c", "ok"],
  [{}, reading("ann/*"), "ann", "ACCESS_DENIED"],
  [{}, reading("ann/a/*"), "ann/", "ACCESS_DENIED"],
  [{}, reading(OWN_KEY), OWN_KEY, "ACCESS_DENIED"],
  [{}, reading("ann/"), "ann/", "ACCESS_DENIED"],
  [{}, [{ may: ["append"], topic: "*", key: "ann/*" }], "ann/", "ACCESS_DENIED"],
  [{}, reading("ann/a*"), "ann/a", "ok"],
  [{}, reading("an*"), "ann", "ok"],
  [{}, reading("ann/a/b/cd/*"), "ann/a/b/cd/", "ok"],
  [{ prefixDelimiter: ":" }, reading("ann/*"), "ann/", "ok"],
  [{ keyIndex: KeyIndexMode.OFF }, reading("ann/*"), "ann/", "ok"],
  [{}, [{ may: ["read"], topic: "*" }], "ann/", "ok"],
  [{}, [{ may: ["consume"], topic: "*" }, ...reading("ann/*")], "ann/", "ok"],
];

for (const [settings, grants, prefix, outcome] of CASES) {
  const held = grants.map(({ may, key = "all keys" }) => `${may} on ${key}`).join(" and ");
  test(`prefix "${prefix}" with ${held} and ${JSON.stringify(settings)}: ${outcome}`, async () => {
    assert.deepEqual(await outcomesOf(grants, await newTopic(settings), prefix), [outcome]);
  });
}

for (const server of SERVERS) {
  const at = `(server ${server + 1})`;
  const clientOf = async (grants: Grant[]) =>
    cluster.client(LogService, await cluster.issuer.jwt("user", grants), server);

  test(`a page token has no key, and gives no access ${at}`, async () => {
    const topic = await newTopic({}, ["ann/1", "bob/1", "ann/2", "bob/2", "bob/3"]);
    const [ann, bob] = [await clientOf(reading("ann/*")), await clientOf(reading("bob/*"))];
    const [ofAnn, ofBob] = [encodeText("ann/"), encodeText("bob/")];
    const first = await ann.listKeys({ topic, keyPrefix: ofAnn, pageSize: 1 });
    const { nextPageToken: pageToken, readOffset, topicId, cleanOffset } = first;
    // It has only numbers that the pages show too. The third follows the offset of the next key.
    assert.equal(
      readPageToken(pageToken, `keys ${crc32(ofAnn)}`),
      `${topicId},${readOffset},1,0,${cleanOffset}`,
    );
    await failsWith(bob.listKeys({ topic, keyPrefix: ofAnn, pageToken }), "ACCESS_DENIED");
    await failsWith(bob.listKeys({ topic, keyPrefix: ofBob, pageToken }), "FIELD_INVALID");

    const listWith = (after: string) => {
      const forged = writePageToken({ list: `keys ${crc32(ofAnn)}`, after });
      return ann.listKeys({ topic, keyPrefix: ofAnn, pageToken: forged });
    };
    assert.deepEqual(keysOf((await listWith(`${topicId},4,4`)).records), ["ann/2", "ann/1"]);
    await failsWith(listWith(`${topicId},6,6`), "OFFSET_OUT_OF_RANGE");
    await failsWith(listWith(`${topicId + 1n},4,4`), "TOPIC_REPLACED");
    for (const place of ["4,5", "4,0", "4,-1", "4,1.5", "4", "x,x", "1e30,1"])
      await failsWith(listWith(`${topicId},${place}`), "FIELD_INVALID");
  });

  test(`a token or a bound in the order of the keys leads to no key outside the prefix ${at}`, async () => {
    const topic = await newTopic({ partitions: 3 }, ["a"]);
    // The index does not tell these two prefixes apart.
    const [own, other] = [`${"x".repeat(245)}ann/`, `${"x".repeat(245)}bob/`];
    for (const key of [`${other}1`, `${own}1`, `${own}2`, "z"]) await append(topic, key);
    const ann = await clientOf(reading(`${own}*`));
    const keyPrefix = encodeText(own);
    const request = { topic, keyPrefix, order: KeyOrder.ASCENDING };
    const { nextPageToken, cursor } = await ann.listKeys({ ...request, pageSize: 1 });
    const list = `ascending keys ${crc32(keyPrefix)}`;
    const textOf = (key: string) => `${Buffer.from(key).toString("base64url")}.${cursor}`;
    assert.equal(readPageToken(nextPageToken, list), textOf(`${own}1`));
    for (const [after, expected] of [
      ["", [`${own}1`, `${own}2`]],
      [`${own}2`, []],
    ] as const) {
      const pageToken = writePageToken({ list, after: textOf(after) });
      for (const fields of [{ pageToken }, { startAfter: encodeText(after) }]) {
        const page = await ann.listKeys({ ...request, ...fields, endBefore: encodeText("zz") });
        assert.deepEqual([keysOf(page.records), page.nextPageToken], [expected, ""]);
      }
    }
    const keys = [keyPrefix, encodeText("a")];
    await failsWith(ann.getLatest({ topic, keys }), "ACCESS_DENIED");
  });

  test(`a list of one key, or of deletable keys, needs a grant on them ${at}`, async () => {
    const topic = await newTopic({}, ["ann", "anna", "bob"]);
    const ann = await clientOf(reading("ann"));
    for (const deletable of [false, true]) {
      const { records } = await ann.listKeys({ topic, key: encodeText("ann"), deletable });
      assert.deepEqual(keysOf(records), ["ann"]);
      for (const fields of [{ key: encodeText("bob") }, { keyPrefix: encodeText("ann") }])
        await failsWith(ann.listKeys({ topic, deletable, ...fields }), "ACCESS_DENIED");
    }
    await failsWith(ann.listKeys({ topic }), "ACCESS_DENIED");
  });

  test(`a list that resumes at an offset has only the caller's keys ${at}`, async () => {
    const topic = await newTopic({}, ["ann/1", "bob/1", "ann/2"]);
    const ann = await clientOf(reading("ann/*"));
    const place = { topic, readOffset: 3n, beforeOffset: 2n };
    const { records } = await ann.listKeys({ ...place, keyPrefix: encodeText("ann/") });
    assert.deepEqual(keysOf(records), ["ann/1"]);
    await failsWith(ann.listKeys(place), "ACCESS_DENIED");
  });

  test(`a deep prefix returns only the caller's keys ${at}`, async () => {
    const topic = await newTopic({}, ["a/b/c/bob/1", "a/b/c/ann/1", "a/b/c/anna/1"]);
    const ann = await clientOf(reading("a/b/c/ann/*"));
    const key = encodeText("a/b/c/ann/");
    const read = await ann.consume({ topic, key, keyIsPrefix: true });
    const listed = await ann.listKeys({ topic, keyPrefix: key });
    assert.deepEqual(keysOf([...read.records, ...listed.records]), ["a/b/c/ann/1", "a/b/c/ann/1"]);
    assert.equal(read.resumeOffset, read.highWatermark);
  });

  /** Opens a tail of `ann/` for a caller with stored grants, and reads its first record. */
  const openTail = async (topic: string, grants: Grant[]) => {
    const name = newName();
    await cluster.grant(name, grants);
    const log = cluster.client(LogService, await cluster.issuer.jwt(name, []), server);
    const messages = log.consumeStream({ topic, key: encodeText("ann/"), keyIsPrefix: true });
    const tail = messages[Symbol.asyncIterator]();
    const nextKeys = async (): Promise<string[]> => {
      const { done, value } = await tail.next();
      assert.ok(!done);
      return value.records.length > 0 ? keysOf(value.records) : await nextKeys();
    };
    assert.deepEqual(await nextKeys(), [OWN_KEY]);
    return { name, nextKeys };
  };

  test(`a tail ends with the grant that covers its prefix ${at}`, async () => {
    const topic = await newTopic({});
    const { name, nextKeys } = await openTail(topic, reading("ann/*", "ann/", "ann/a/*"));
    const grants = [{ actions: [Action.READ], topic: "*", key: "ann/*" }];
    const ending = failsWith(nextKeys(), "ACCESS_DENIED");
    await cluster.admin(AccessService).revokeAccess({ name, grants });
    await ending;
  });

  test(`a list and a read by prefix show a record as a read by key does ${at}`, async () => {
    const topic = await newTopic({ stampWriter: true });
    const [ann, key] = [await clientOf(reading("ann/*")), encodeText("ann/")];
    const { records } = await ann.consume({ topic, key: encodeText(OWN_KEY) });
    assert.deepEqual((await ann.consume({ topic, key, keyIsPrefix: true })).records, records);
    assert.deepEqual((await ann.listKeys({ topic, keyPrefix: key })).records, records);
  });

  test(`the status of an erasure names no key, and needs a grant on the topic ${at}`, async () => {
    const topic = await newTopic({ eraseDeletedKeys: true }, ["bob/1"]);
    const records = [{ key: encodeText("bob/1"), deletion: true }];
    await cluster.admin(LogService).produce({ topic, records });
    const statusFor = async (grants: Grant[]) =>
      cluster
        .client(TopicService, await cluster.issuer.jwt("user", grants), server)
        .getTopic({ topic });
    await eventually("the tombstone to be counted", async () => {
      const response = await statusFor(reading("ann/*"));
      assert.ok(!Buffer.from(toBinary(GetTopicResponseSchema, response)).includes("bob"));
      return response.status?.keyErasure?.waitingTombstones === 1;
    });
    await failsWith(statusFor([{ may: ["read"], topic: "other" }]), "ACCESS_DENIED");
  });
}
