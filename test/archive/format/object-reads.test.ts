import assert from "node:assert/strict";
import { test } from "node:test";
import { isUnreadable, readObject } from "../../../src/archive/format/damaged-objects.ts";
import {
  fromAnyCopy,
  putHashed,
  readHashed,
  readRanges,
} from "../../../src/archive/format/hashed-objects.ts";
import { hashOf, padded } from "../../../src/archive/format/heads.ts";
import { putVersion } from "../../../src/archive/format/status-objects.ts";
import { hashInSteps } from "../../../src/archive/stores/hashing.ts";
import { hasObject, unlessRefused } from "../../../src/archive/stores/store.ts";
import { encodeText } from "../../../src/base/bytes.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { MIB } from "../../../src/base/units.ts";
import { collect } from "../../support/collect.ts";
import { MemoryStore } from "../memory-store.ts";

const BODY = encodeText("body");
const KEY = `c/${hashOf([BODY])}`;
const OUTAGE = { reason: "ARCHIVE_UNAVAILABLE" };

/** Its listings are in the order of the keys as they are given. */
async function storeWith(unreadable: string[], readable: string[] = []) {
  const store = new MemoryStore();
  for (const key of [...unreadable, ...readable]) store.objects.set(key, BODY.slice());
  store.failReads(...unreadable);
  store.list = async function* (prefix) {
    for (const [key, { length }] of store.objects)
      if (key.startsWith(prefix)) yield { key, bytes: length, modifiedMs: 0 };
  };
  return store;
}

test("an object is damaged if the store reads one of two neighbours, but not the object", async () => {
  await assert.rejects(readObject(await storeWith(["c/a", "c/b"], ["c/z"]), "c/a"), isUnreadable);
  await assert.rejects(readObject(await storeWith(["c/a", "c/b", "c/c"], ["c/z"]), "c/a"), OUTAGE);
});

const READS: [
  what: string,
  failing: number[],
  outcome: string,
  metadata?: Record<string, string>,
][] = [
  ["two failures are overcome", [1, 3], "read"],
  ["three failures are damage", [1, 3, 5], "ARCHIVE_DAMAGED"],
  ["a neighbour that fails later shows an outage", [1, 3, 4], "ARCHIVE_UNAVAILABLE"],
  ["throttling is no damage", [1], "ARCHIVE_UNAVAILABLE", { httpStatus: "429" }],
  [
    "a cold storage class is no damage",
    [1],
    "ARCHIVE_UNAVAILABLE",
    { serviceCode: "InvalidObjectState" },
  ],
];

for (const [what, failing, outcome, metadata = {}] of READS)
  test(`when reads of an object alternate with those of a neighbour, ${what}`, async () => {
    const store = await storeWith([], ["c/a", "c/b"]);
    let reads = 0;
    store.get = async () => {
      if (failing.includes(++reads))
        throw new ProglogError("ARCHIVE_UNAVAILABLE", "Failed", { metadata });
      return BODY;
    };
    assert.equal(
      await readObject(store, "c/a").then(
        () => "read",
        ({ reason }) => reason,
      ),
      outcome,
    );
  });

test("an unreadable object exists only if it is listed", async () => {
  const store = await storeWith(["c/a"], ["c/b"]);
  assert.equal(await hasObject(store, "c/a"), true);
  store.list = (await storeWith([], ["c/b"])).list;
  await assert.rejects(hasObject(store, "c/a"), OUTAGE);
  await assert.rejects(readObject(store, "c/a"), OUTAGE);
});

for (const [stored, why] of [
  [undefined, "it is missing"],
  ["bod", "it has 3 bytes, expected 4"],
  ["Body", "checksum mismatch"],
] as const)
  test(`writing a hashed object again repairs "${why}"`, async () => {
    const store = new MemoryStore();
    if (stored !== undefined) await store.put(KEY, encodeText(stored));
    await assert.rejects(readHashed(store, KEY, 4), { message: new RegExp(`${why}$`) });
    await putHashed(store, KEY, [BODY]);
    assert.deepEqual([...(await readHashed(store, KEY, 4))], [...BODY]);
  });

test("a new object is not read back, and an intact one is copied only if it may expire", async (t) => {
  const store = new MemoryStore();
  const reads = t.mock.method(store, "get");
  await putHashed(store, KEY, [BODY]);
  assert.equal(reads.mock.callCount(), 0);
  await putHashed(store, KEY, [BODY]);
  assert.equal(store.objects.size, 1);
  await putHashed(store, KEY, [BODY], async () => true);
  assert.deepEqual([...store.objects.keys()], [KEY, `${KEY}-1`]);
});

test("a read in ranges notices an object that is too short or too long", async () => {
  const store = await storeWith([], [KEY]);
  for (const size of [3, 5])
    await assert.rejects(collect(readRanges(store, KEY, size)), /has the wrong size/);
});

test("a status object is superseded only by a higher version", async () => {
  const store = new MemoryStore();
  for (const number of [1, 3, 3, 2]) await putVersion(store, "s", BODY, number);
  assert.deepEqual([...store.objects.keys()], [`s-${padded(3)}`]);
});

test("an outage is not taken for a locked bucket", async () => {
  await assert.rejects(
    unlessRefused(() => Promise.reject(new ProglogError("ARCHIVE_UNAVAILABLE", "Failed"))),
    OUTAGE,
  );
});

test("hashing a large object lets other work run", async (t) => {
  const other = t.mock.fn();
  setImmediate(other);
  await hashInSteps([new Uint8Array(MIB)]);
  assert.equal(other.mock.callCount(), 1);
});

test("an outage does not make a reader turn to a copy", async () => {
  const store = await storeWith([], [KEY, `${KEY}-1`]);
  const read = async (key: string) =>
    key !== KEY || Promise.reject(new ProglogError("ARCHIVE_UNAVAILABLE", "Failed"));
  await assert.rejects(fromAnyCopy(store, KEY, read), OUTAGE);
});
