import assert from "node:assert/strict";
import { test } from "node:test";
import { ArchiveIdentity, findVisit, writeVisit } from "../../../src/archive/format/identity.ts";
import { encodeText } from "../../../src/base/bytes.ts";
import { SeededRandom } from "../../../src/testing/random.ts";
import { savedTopic } from "../scripted-topic.ts";

async function start() {
  const [{ store }, identity] = [await savedTopic(2), new ArchiveIdentity(new SeededRandom(1))];
  const identify = (knownId?: string) => identity.identify(store, "c", knownId);
  return { store, identify, id: await identify() };
}

test("an archive keeps its ID until that is corrupt", async () => {
  const { id, identify, store } = await start();
  assert.equal(await identify(), id);
  await store.put("c/identity", encodeText("corrupt"));
  assert.notEqual(await identify(id), id);
});

test("an unreadable ID is copied, and is not read again until the archive is emptied", async (t) => {
  const { id, identify, store } = await start();
  store.failReads("c/identity");
  assert.equal(await identify(id), id);
  const reads = t.mock.method(store, "get");
  assert.equal(await identify(), id);
  assert.equal(reads.mock.callCount(), 1);
  store.objects.clear();
  assert.notEqual(await identify(id), id);
  assert.deepEqual([...store.objects.keys()], ["c/identity"]);
});

test("a store that loses the ID at once is refused", async () => {
  const { identify, store } = await start();
  store.get = async () => undefined;
  await assert.rejects(identify(), /cannot be read after it was written/);
});

test("a visit is found, missing or unreadable, also in the form of older servers", async () => {
  const { store } = await start();
  const lastKey = () => [...store.objects.keys()].at(-1) ?? "";
  await writeVisit(store, "c", "node", 2);
  const numbered = lastKey();
  await store.putIfAbsent(numbered.replace(/-\d{16}$/, ""), Buffer.from("2\n"));
  await store.delete(numbered);
  assert.equal(await findVisit(store, "c", "node", 2), "found");
  assert.equal(await findVisit(store, "c", "node", 3), "missing");
  store.failReads(lastKey());
  assert.equal(await findVisit(store, "c", "node", 3), "unreadable");
});
