import assert from "node:assert/strict";
import { test } from "node:test";
import type { ArchiveStore } from "../../../src/archive/stores/store.ts";
import { hasReason } from "../../../src/base/errors.ts";

export const text = (value: string): Uint8Array => new TextEncoder().encode(value);

export function textOf(bytes: Uint8Array | undefined): string | undefined {
  return bytes === undefined ? undefined : new TextDecoder().decode(bytes);
}

export async function keysOf(
  store: ArchiveStore,
  prefix = "",
  isShallow = false,
): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of store.list(prefix, { isShallow })) keys.push(key);
  return keys.sort();
}

/**
 * What every store must do; the contract is in src/archive/stores/store.ts.
 * @param open gives an empty store of its own to each test
 * @param isExclusive false for services that may tell several writers that they were the first
 */
export function archiveStoreSuite(
  name: string,
  open: () => Promise<ArchiveStore>,
  isExclusive = true,
): void {
  const inStore = (what: string, run: (store: ArchiveStore) => Promise<void>): void => {
    test(`${name}: ${what}`, async () => {
      const store = await open();
      try {
        await run(store);
      } finally {
        await store.close();
      }
    });
  };

  inStore("gives back what was put, whole and in ranges", async (store) => {
    assert.equal(await store.get("a/b-1"), undefined);
    assert.equal(await store.get("a/b-1", { start: 0, end: 1 }), undefined);
    await store.putIfAbsent("a/b-1", text("0123456789"));
    const range = async (start: number, end: number) =>
      textOf(await store.get("a/b-1", { start, end }));
    assert.equal(textOf(await store.get("a/b-1")), "0123456789");
    assert.equal(await range(0, 1), "0");
    assert.equal(await range(3, 7), "3456");
    assert.equal(await range(8, 100), "89");
    assert.equal(await range(10, 20), "");
    assert.equal(await range(50, 60), "");
    assert.equal(await range(3, 3), "");
    await store.putIfAbsent("empty", new Uint8Array());
    assert.deepEqual(await store.get("empty"), new Uint8Array());
    assert.deepEqual(await store.get("empty", { start: 0, end: 5 }), new Uint8Array());
  });

  inStore(
    "puts a stream of pieces as one object, and nothing when the stream fails",
    async (store) => {
      const piece = new Uint8Array(3_000_000).map((_, at) => at % 251);
      async function* pieces(isCut: boolean): AsyncGenerator<Uint8Array> {
        for (let count = 0; count < 6; count += 1) yield piece;
        yield new Uint8Array();
        if (isCut) throw new Error("the source ended");
      }
      await store.putIfAbsent("streamed", pieces(false));
      const bytes = await store.get("streamed");
      assert.equal(bytes?.length, 6 * piece.length);
      assert.ok(Buffer.from(bytes.subarray(5 * piece.length)).equals(piece));
      assert.equal(await store.putIfAbsent("streamed", pieces(false)), false);
      await assert.rejects(store.putIfAbsent("cut", pieces(true)), /the source ended/);
      assert.deepEqual(await keysOf(store), ["streamed"]);
    },
  );

  inStore("puts a key only if it is absent, when asked to", async (store) => {
    assert.equal(await store.putIfAbsent("heads/1", text("first")), true);
    assert.equal(await store.putIfAbsent("heads/1", text("second")), false);
    assert.equal(textOf(await store.get("heads/1")), "first");
    const bodies = Array.from({ length: 8 }, (_, writer) => text(`writer ${writer}`));
    const won = await Promise.all(bodies.map((body) => store.putIfAbsent("heads/2", body)));
    const winners = bodies.filter((_, writer) => won[writer]).map(textOf);
    assert.ok(winners.includes(textOf(await store.get("heads/2"))));
    if (isExclusive) assert.equal(winners.length, 1);
  });

  inStore("lists keys and directories, with sizes and times", async (store) => {
    const keys = ["a-b", "a/1", "a/2", "a/b/c", "a0", "b/1", "b/2"];
    for (const key of keys.toReversed()) await store.putIfAbsent(key, text(key));
    assert.deepEqual(await keysOf(store), keys);
    assert.deepEqual(await keysOf(store, "a/"), ["a/1", "a/2", "a/b/c"]);
    assert.deepEqual(await keysOf(store, "a"), ["a-b", "a/1", "a/2", "a/b/c", "a0"]);
    assert.deepEqual(await keysOf(store, "a/b"), ["a/b/c"]);
    assert.deepEqual(await keysOf(store, "", true), ["a-b", "a/", "a0", "b/"]);
    assert.deepEqual(await keysOf(store, "a/", true), ["a/1", "a/2", "a/b/"]);
    assert.deepEqual(await keysOf(store, "c/"), []);
    assert.deepEqual(await keysOf(store, "a/1-"), []);
    const listed: [number, boolean][] = [];
    for await (const { bytes, modifiedMs } of store.list("a/b")) {
      listed.push([bytes, Math.abs(Date.now() - modifiedMs) < 60_000]);
    }
    assert.deepEqual(listed, [["a/b/c".length, true]]);
  });

  inStore("deletes, also what is not there", async (store) => {
    await store.putIfAbsent("a/1", text("x"));
    await store.delete("a/1");
    await store.delete("a/1");
    await store.delete("never/there");
    assert.equal(await store.get("a/1"), undefined);
    assert.deepEqual(await keysOf(store), []);
    assert.deepEqual(await keysOf(store, "", true), []);
  });

  inStore("takes no key that could name another file", async (store) => {
    for (const key of [
      "",
      "/a",
      "a/",
      "a//b",
      "../a",
      "a/../b",
      "A",
      "a b",
      "a.b",
      "x".repeat(201),
    ]) {
      const isRefused = (error: unknown) => hasReason(error, "ARCHIVE_REFUSED");
      await assert.rejects(store.putIfAbsent(key, text("x")), isRefused, key);
      await assert.rejects(store.get(key), isRefused, key);
      await assert.rejects(store.delete(key), isRefused, key);
    }
    assert.deepEqual(await keysOf(store), []);
  });
}
