// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { readObject } from "../../../src/archive/format/damaged-objects.ts";
import { Heads } from "../../../src/archive/format/heads.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { start, WEEK_MS } from "../backed-up-topic.ts";
import { MemoryStore } from "../memory-store.ts";

// Goal: an unreadable object is damage, an outage is not, and taking one for the other loses nothing.

function failure(metadata = {}): ProglogError {
  return new ProglogError("ARCHIVE_UNAVAILABLE", "Cannot read it", { metadata });
}

/** Reads one of two objects from a store whose reads fail as `failureOf` says. */
async function read(failureOf: (key: string, count: number) => ProglogError | false) {
  const store = new MemoryStore();
  for (const key of ["c/1/wanted", "c/2/other"]) await store.put(key, Uint8Array.of(1));
  let count = 0;
  store.get = async (key) => {
    count += 1;
    const error = failureOf(key, count);
    if (error) throw error;
    return store.objects.get(key);
  };
  return await readObject(store, "c/1/wanted").then(
    () => "read",
    ({ reason }) => reason,
  );
}

test("only an object that keeps failing while another one can be read is damaged", async () => {
  assert.equal(await read((key) => key.endsWith("wanted") && failure()), "ARCHIVE_DAMAGED");
  for (const metadata of [{ serviceCode: "SlowDown" }, { httpStatus: 429 }])
    assert.equal(
      await read((key) => key.endsWith("wanted") && failure(metadata)),
      "ARCHIVE_UNAVAILABLE",
    );
  // An outage of any length, and a second one that begins at any later request.
  for (let end = 1; end <= 7; end += 1) {
    for (let again = end + 1; again <= 8; again += 1)
      assert.notEqual(
        await read((_, count) => (count <= end || count >= again) && failure()),
        "ARCHIVE_DAMAGED",
      );
  }
});

test("an unreadable part is repaired in a locked store, and its copies expire with it", async (t) => {
  const { store, topic, append, backUp, restored, verify, keys, leap } = await start(t);
  await append(4);
  await backUp();
  const [key = ""] = keys("parts");
  store.isLocked = true;
  for (const copy of [key, `${key}-1`]) {
    store.failReads(copy);
    assert.match((await verify()).damage[0]?.why ?? "", /cannot be read/);
    await append(1);
    const { damage, content } = await backUp();
    assert.deepEqual([damage, await restored(), (await verify()).condition], [[], content, "ok"]);
  }
  store.isLocked = false;
  const copiesAfterWeeks = async () => {
    for (let week = 0; week < 5; week += 1) {
      leap(WEEK_MS);
      await backUp();
    }
    return keys("parts").filter((one) => one.startsWith(key)).length;
  };
  assert.equal(await copiesAfterWeeks(), 3);
  await topic.trim(6);
  assert.equal(await copiesAfterWeeks(), 0);
});

test("the only copy of trimmed records is reported while it is unreadable, and is used afterwards", async (t) => {
  const { store, topic, append, backUp, restored, verify, keys, leap } = await start(t);
  await append(4);
  const first = await backUp();
  await topic.trim(3);
  store.failReads(keys("parts")[0]);
  for (let day = 0; day < 5; day += 1) {
    await backUp();
    leap(DAY_MS);
  }
  assert.equal((await verify(false)).condition, "damaged");
  store.unreadable.clear();
  assert.deepEqual(await restored(first.timeUs), first.content);
});

test("a merged part that only an unreadable head lists survives the clean-up", async (t) => {
  const { store, topic, append, backUp, restored, keys, leap } = await start(t);
  for (let round = 0; round < 7; round += 1) {
    await append(1);
    await backUp();
  }
  const merged = keys("parts");
  await append(1);
  const last = await backUp();
  // As the clean-up does a day after the merge.
  for (const key of merged) store.objects.delete(key);
  await topic.trim(5);
  store.failReads(keys("heads").at(-1));
  await backUp();
  store.unreadable.clear();
  for (let round = 0; round < 36; round += 1) {
    await backUp();
    leap(DAY_MS / 8);
  }
  assert.deepEqual(await restored(last.timeUs), last.content);
});

test("a head is not deleted because the time of its successor cannot be read", async () => {
  const store = new MemoryStore();
  const heads = new Heads<{ timeUs: number }>(store, "c/heads/");
  for (let count = 0; count < 33; count += 1) {
    // The first two objects look old, but their contents are recent.
    store.nowMs = count < 2 ? count * DAY_MS : 9 * DAY_MS;
    await heads.commit({ timeUs: 9 * DAY_MS * 1_000 });
  }
  store.failReads([...store.objects.keys()][1]);
  await heads.thin(9 * DAY_MS, DAY_MS, ({ timeUs }) => timeUs);
  assert.equal(store.objects.size, 33);
});

test("a backup to a locked store reports the refused clean-up, and is complete", async (t) => {
  const { store, append, backUp, restored } = await start(t);
  store.isLocked = true;
  for (let round = 0; round < 33; round += 1) await backUp();
  await append(1);
  const { cleanUpRefusal, readBackFailure, content } = await backUp();
  assert.deepEqual(
    [cleanUpRefusal?.reason, readBackFailure, await restored()],
    ["ARCHIVE_REFUSED", undefined, content],
  );
});

test("a lock on recent objects does not keep the expired ones", async (t) => {
  const { store, topic, append, backUp, keys, leap } = await start(t);
  await append(2);
  await backUp();
  const [trimmed = ""] = keys("parts");
  await topic.trim(2);
  const remove = store.delete.bind(store);
  store.delete = (key) => {
    store.isLocked = store.nowMs - (store.times.get(key) ?? 0) < 2 * WEEK_MS;
    return remove(key);
  };
  for (let week = 0; week < 4; week += 1) {
    for (let round = 0; round < 34; round += 1) await backUp();
    leap(WEEK_MS);
  }
  assert.equal((await backUp()).cleanUpRefusal?.reason, "ARCHIVE_REFUSED");
  assert.equal(store.objects.has(trimmed), false);
});

test("an old, unlisted part that is uploaded again survives a concurrent clean-up", async (t) => {
  const { store, append, backUp, open, keys, leap } = await start(t);
  await append(2);
  await backUp();
  const interrupted = await open();
  const listed = interrupted.head?.parts[0] ?? assert.fail();
  const blocks = await interrupted.readPart(listed);
  const part = await interrupted.putPart(blocks, { first: 2, end: 4 });
  leap(WEEK_MS);
  store.isLocked = true;
  await backUp();
  store.isLocked = false;

  const writer = await open();
  for (const range of [listed, part, part]) await writer.putPart(blocks, range);
  await (await open()).tidy(store.nowMs, WEEK_MS);
  assert.deepEqual(await writer.readPart(part), blocks);
  // Only the endangered part has got a copy, and only one.
  assert.equal(keys("parts").length, 3);
});

test("a part in cold storage is not called restorable until it has been retrieved", async (t) => {
  const { store, append, backUp, restored, verify, keys } = await start(t);
  await append(1);
  await backUp();
  const [list, get, [cold]] = [store.list.bind(store), store.get.bind(store), keys("parts")];
  store.list = async function* (...query) {
    for await (const object of list(...query))
      yield { ...object, hasColdClass: object.key === cold };
  };
  const refusal = new ProglogError("ARCHIVE_REFUSED", "It is cold", {
    metadata: { serviceCode: "InvalidObjectState" },
  });
  store.get = (key, range) => (key === cold ? Promise.reject(refusal) : get(key, range));
  for (const isFull of [false, true]) {
    const { damage, isLatestExact } = await verify(isFull);
    assert.deepEqual([damage.map(({ key }) => key), isLatestExact], [[cold], false]);
  }
  await assert.rejects(restored(), refusal);
  store.get = get;
  assert.equal((await verify(false)).condition, "ok");
});
