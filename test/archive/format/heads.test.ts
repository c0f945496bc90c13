import assert from "node:assert/strict";
import { test } from "node:test";
import { Heads, padded, SPLIT_FORMAT } from "../../../src/archive/format/heads.ts";
import type { ArchiveStore } from "../../../src/archive/stores/store.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { HOUR_MS } from "../../../src/base/units.ts";
import { MemoryStore } from "../memory-store.ts";

const headsIn = (store: ArchiveStore) => new Heads<{ timeUs?: number }>(store, "c/");

test("a head of a newer format is refused, and is not passed over as damaged", async () => {
  const store = new MemoryStore();
  await headsIn(store).commit({}, SPLIT_FORMAT + 1);
  await assert.rejects(headsIn(store).refreshWhole(), { reason: "DATA_DIR_INVALID" });
});

test("a writer that is behind gets the newest head, also if its sequence is free again", async () => {
  const store = new MemoryStore();
  const fast = headsIn(store);
  await fast.refresh();
  for (const timeUs of [1, 2]) await fast.commit({ timeUs });
  await store.put("c/copy", EMPTY_BYTES);
  await store.delete(`c/${padded(1)}`);
  for (const slow of [headsIn(store), headsIn(store)])
    assert.deepEqual([await slow.commit({}), slow.newest], [false, { timeUs: 2 }]);
  assert.deepEqual(await fast.sequences(), [1, 2]);
});

test("the newest head is lost only if it cannot be read, whatever the listing says", async () => {
  const store = new MemoryStore();
  const heads = headsIn(store);
  await heads.commit({});
  store.list = async function* () {};
  assert.equal(await heads.isNewestLost(), false);
  store.objects.clear();
  assert.equal(await heads.isNewestLost(), true);
  store.get = () => assert.fail("Nothing needs to be read before the first head");
  assert.equal(await headsIn(store).isNewestLost(), false);
});

/** Three heads, with their times in hours. They are thinned at hour 100, and kept for 50 hours. */
interface Thinning {
  readonly written: number[];
  readonly captured?: number[];
  readonly unreadable?: number;
  readonly spared?: number[];
}

const THINNINGS: [what: string, heads: Thinning, kept: number[]][] = [
  ["the last head of each hour", { written: [60, 60.5, 61] }, [2, 3]],
  ["the head that was valid when the retention began", { written: [1, 2, 60] }, [2, 3]],
  ["a spared head", { written: [1, 2, 3], spared: [1] }, [1, 3]],
  ["a head whose successor is unreadable", { written: [1, 1, 1], unreadable: 2 }, [1, 3]],
  ["an unreadable head", { written: [60, 60, 60], unreadable: 1 }, [1, 3]],
  ["the hours of a copied archive", { written: [70, 70, 70], captured: [60, 61, 61] }, [1, 3]],
  ["no unreadable head within a credible hour", { written: [60, 60, 60], unreadable: 2 }, [3]],
];

for (const [what, { written, captured = written, unreadable, spared }, kept] of THINNINGS)
  test(`thinning keeps ${what}`, async () => {
    const store = new MemoryStore();
    const heads = headsIn(store);
    for (let at = 0; at < 35; at += 1) {
      store.nowMs = (written[at] ?? 100) * HOUR_MS;
      await heads.commit({ timeUs: (captured[at] ?? 100) * HOUR_MS * 1_000 });
    }
    if (unreadable) store.failReads(`c/${padded(unreadable)}`);
    await heads.thin(100 * HOUR_MS, 50 * HOUR_MS, ({ timeUs }) => timeUs, spared);
    assert.deepEqual((await heads.sequences()).slice(0, -32), kept);
  });
