import assert from "node:assert/strict";
import { test } from "node:test";
import { findRestorableTimes } from "../../src/archive/cuts/restorable-times.ts";
import { encodePart, hashOf } from "../../src/archive/format/heads.ts";
import type { StoredObject } from "../../src/archive/stores/store.ts";
import { verifyTopics } from "../../src/archive/verify-archive.ts";
import { readBackTopic } from "../../src/archive/verifying/read-back.ts";
import { describeDamage, PartitionCheck } from "../../src/archive/verifying/verify.ts";
import { markDeleted } from "../../src/archive/writing/purge.ts";
import { concat, encodeText } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { MIB } from "../../src/base/units.ts";
import { collect } from "../support/collect.ts";
import { MemoryStore } from "./memory-store.ts";
import { blockOf, type ScriptedTopic, savedTopic, saveList } from "./scripted-topic.ts";

function verify({ store }: ScriptedTopic, isFull = true, names: string[] = []) {
  return collect(verifyTopics(store, "c", { isFull, names }));
}

const readBack = ({ store }: ScriptedTopic) =>
  readBackTopic(store, "c", 1, {
    nowUs: 1,
    retentionMs: 0,
    mode: "restart",
    bytesMax: () => MIB,
    async repair() {},
  });

/** The result is the condition, and the kind of each damage, with "!" if the last backup needs it. */
const CONDITIONS: [what: string, change: (topic: ScriptedTopic) => unknown, result: string][] = [
  ["an intact archive", () => {}, "ok"],
  ["a changed part", (topic) => topic.damage("parts"), "damaged part!"],
  [
    "a changed part that was trimmed",
    async (topic) => (await topic.with({ startOffset: 2 }).save(4)).damage("parts", 0),
    "damaged part",
  ],
  ["a changed old head", (topic) => topic.damage("heads", 0), "damaged head"],
  ["the head of another topic", (topic) => topic.amend({ topicId: 2 }), "damaged head!"],
  [
    "a changed state",
    async (topic) => (await topic.moveStateToObject()).damage("states"),
    "damaged state!",
  ],
  ["a lost list", async (topic) => topic.store.delete(await topic.moveToList()), "damaged list!"],
  [
    "orphans",
    (topic) => topic.amend({ orphans: { first: 4, end: 6, foundUs: 0 } }),
    "damaged orphans",
  ],
  [
    "a verified head that is lost",
    (topic) => readBack(topic).then(() => topic.lose("heads", -1)),
    "damaged head!",
  ],
  [
    "a verified head that was thinned",
    (topic) => readBack(topic).then(async () => (await topic.save(6)).lose("heads", -2, -1)),
    "ok",
  ],
  ["an unfinished first backup", (topic) => topic.lose("heads", 1), "incomplete"],
  [
    "an unfinished backup of a deleted topic",
    (topic) => markDeleted(topic.lose("heads", 1).store, "c", 1, 0),
    "deleted",
  ],
  ["parts without heads", (topic) => topic.lose("heads"), "missing"],
  [
    "a listed topic without objects",
    (topic) => saveList(topic.lose("").store, 1, { t: 1 }),
    "missing",
  ],
  [
    "the remains of an expired topic",
    (topic) => markDeleted(topic.lose("heads").store, "c", 1, 0),
    "",
  ],
];

for (const [what, change, result] of CONDITIONS)
  test(`a verification recognizes ${what}`, async () => {
    const topic = await savedTopic(2, 4);
    await change(topic);
    const words = (await verify(topic)).flatMap(({ condition, damage }) => [
      condition,
      ...damage.map(({ isCurrent, kind }) => (isCurrent ? `${kind}!` : kind)),
    ]);
    assert.equal(words.join(" "), result);
  });

test("each topic and partition is verified once, unfinished ones last, or only the named ones", async () => {
  const topic = (await savedTopic(2)).lose("heads", 1);
  await topic.with({ topicId: 3, name: "p~0", captured: { partitionCount: 2 } }).save(2);
  const names = async (...named: string[]) =>
    (await verify(topic, true, named)).map(({ name }) => name);
  assert.deepEqual(await names(), ["p~0", "p~1", "t"]);
  assert.deepEqual(await names("t"), ["t"]);
});

function changeListing({ store }: ScriptedTopic, change: (object: StoredObject) => StoredObject[]) {
  const list = store.list.bind(store);
  store.list = async function* (prefix) {
    for await (const object of list(prefix)) yield* change(object);
  };
}

test("a head that is only missing from the listing is not lost", async () => {
  const topic = await savedTopic(2, 4);
  await readBack(topic);
  changeListing(topic, (object) => (object.key === topic.keys("heads").at(-1) ? [] : [object]));
  assert.equal((await verify(topic))[0]?.condition, "ok");
});

test("a part in a cold storage class is reported unless it can be read", async () => {
  const topic = await savedTopic(2, 4, 6);
  const [cold, unreadable] = topic.keys("parts");
  changeListing(topic, (object) => [{ ...object, hasColdClass: true }]);
  topic.store.failReads(unreadable);
  const get = topic.store.get.bind(topic.store);
  const refusal = new ProglogError("ARCHIVE_REFUSED", "Cold", {
    metadata: { serviceCode: "InvalidObjectState" },
  });
  topic.store.get = (key, range) => (key === cold ? Promise.reject(refusal) : get(key, range));
  const found = await (await PartitionCheck.open(topic.store, "c", 1)).checkStorageClasses();
  assert.match(
    found.map(({ why }) => why).join("\n"),
    /^it must be retrieved.*\nit cannot be read.*$/,
  );
});

test("a quick check reads neither parts nor states, and only the wanted heads", async (t) => {
  const { store } = await (await savedTopic(2, 4)).moveStateToObject();
  const check = await PartitionCheck.open(store, "c", 1);
  const reads = t.mock.method(store, "get");
  await check.checkHeads((_, age) => age === 0);
  await check.confirm([...(await check.checkStates(false)), ...(await check.checkListing())]);
  assert.equal(reads.mock.callCount(), 1);
});

const PARTS: [what: string, pieces: readonly Uint8Array[], why: RegExp][] = [
  ["another header", [encodeText("other")], /^it is not a part/],
  ["too large a length", [...encodePart([]), Uint8Array.of(99)], /has an impossible length$/],
  ["a gap", encodePart([blockOf(0, 1), blockOf(2, 4)]), /begins at offset 2, expected 1$/],
  ["too few offsets", encodePart([blockOf(0, 2)]), /blocks end at offset 2$/],
  [
    "a truncated block",
    [concat(encodePart([blockOf(0, 4)])).slice(0, -1)],
    /blocks end at offset 0$/,
  ],
  ["a corrupt block", encodePart([blockOf(0, 4).with(-1, 0)]), /cannot be decoded/],
];

for (const [what, pieces, why] of PARTS)
  test(`a part with ${what} is damaged although its hash is right`, async () => {
    const store = new MemoryStore();
    const check = await PartitionCheck.open(store, "c", 1);
    const part = { first: 0, end: 4, bytes: concat(pieces).length, sha256: hashOf(pieces) };
    await store.put(check.archive.keyOf(part), concat(pieces));
    assert.match(`${(await check.checkParts([part]))[0]?.why}`, why);
  });

test("a part with valid blocks of other records is damaged", async () => {
  const topic = await savedTopic(2);
  await topic.store.put(
    topic.keys("parts")[0] ?? "",
    concat(encodePart([blockOf(0, 2, { value: "other" })])),
  );
  assert.equal((await verify(topic))[0]?.damage[0]?.why, "checksum mismatch");
});

test("orphans are not described as a damaged object", () => {
  assert.equal(
    describeDamage({ kind: "orphans", key: "parts/", why: "a head is lost", isCurrent: false }),
    'in "parts/", a head is lost. The last backup does not need it',
  );
});

test("restorable times leave out the backups that need a damaged part, and read each head once", async (t) => {
  const topic = await (await savedTopic(2, 4, 6)).with({ startOffset: 6 }).save(8);
  const reads = t.mock.method(topic.store, "get");
  assert.deepEqual(
    await findRestorableTimes(topic.store, "c", 1, new Set([topic.damage("parts", 2)])),
    {
      spans: [
        { fromUs: 15, toUs: 35, backups: 2 },
        { fromUs: 75, toUs: 75, backups: 1 },
      ],
      isLatestExact: true,
    },
  );
  const keys = reads.mock.calls.map((call) => call.arguments[0]);
  assert.deepEqual(keys.filter((key) => key.includes("/heads/")).sort(), topic.keys("heads"));
});

test("a part that is only missing from the listing is restorable", async () => {
  const topic = await savedTopic(2);
  changeListing(topic, (object) => (object.key.includes("/parts/") ? [] : [object]));
  assert.equal((await verify(topic))[0]?.isLatestExact, true);
});
