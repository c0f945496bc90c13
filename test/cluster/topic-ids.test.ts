// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Node } from "../../src/cluster/node.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { nodeOptions, readAll, texts } from "../support/simulated/node.ts";

const CATALOGUE_CHECKPOINT = "topics/0/checkpoint";

interface Start {
  /** Of the server's random numbers. */
  readonly seed?: number;
  /** 1: makes a directory as they were before ids began anywhere. */
  readonly firstTopicId?: number;
}

async function start(
  files: ReadonlyMap<string, Uint8Array>,
  { seed = 1, firstTopicId }: Start = {},
) {
  const fs = SimFileSystem.fromDump(makeRandom(seed), files);
  const node = await Node.open({ ...nodeOptions(fs, seed), firstTopicId });
  return { fs, node, idOf: (topic: string) => node.topics.topic(topic).info.id };
}

/** A directory with a record in "orders", of a server that was killed. */
async function killed(options?: Start) {
  const { fs, node, idOf } = await start(new Map(), options);
  await node.topics.create("orders", {});
  await node.topics.topic("orders").produce({ records: texts("first") });
  const ids = { default: idOf("default"), orders: idOf("orders") };
  fs.crash(1);
  return { files: fs.reopen().dump(), ids };
}

test("ids of topics begin at a random number, and are counted up from there", async () => {
  const { files, ids } = await killed();
  assert.ok(ids.default > 2 ** 20 && ids.default <= 2 ** 40, `${ids.default}`);
  assert.equal(ids.orders, ids.default + 1);
  const { node, idOf } = await start(files);
  assert.equal((await node.topics.create("next", {})).id, ids.default + 2);
  assert.equal(idOf("orders"), ids.orders);
  assert.deepEqual(await readAll(node, "orders"), ["first"]);
  await node.close();
});

test("another cluster has other ids", async () => {
  const one = await killed({ seed: 1 });
  const other = await killed({ seed: 2 });
  assert.ok(Math.abs(one.ids.default - other.ids.default) > 2 ** 20);
});

test("a directory whose ids began at 1 counts on from its own", async () => {
  const { files, ids } = await killed({ firstTopicId: 1 });
  assert.deepEqual(ids, { default: 1, orders: 2 });
  const { node } = await start(files);
  assert.equal((await node.topics.create("next", {})).id, 3);
  await node.close();
});

for (const [which, options] of [
  ["a new", {}],
  ["an old", { firstTopicId: 1 }],
] as const) {
  test(`${which} directory has the same ids again when the catalogue's checkpoint is lost`, async () => {
    const { files, ids } = await killed(options);
    assert.ok(files.delete(CATALOGUE_CHECKPOINT));
    const { node, idOf } = await start(files);
    assert.deepEqual({ default: idOf("default"), orders: idOf("orders") }, ids);
    assert.deepEqual(await readAll(node, "orders"), ["first"]);
    await node.close();
  });
}

test("a directory that came from another cluster is kept", async () => {
  const { files } = await killed();
  files.set(
    "topics/2/00000000000000000000.log",
    texts("of another cluster")[0] ?? new Uint8Array(0),
  );
  const { fs, node } = await start(files);
  await node.close();
  assert.ok(fs.dump().has("topics/2/00000000000000000000.log"));
});
