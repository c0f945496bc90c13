// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { directoryOf } from "../../../src/archive/format/heads.ts";
import { loadVerification } from "../../../src/archive/verifying/read-back.ts";
import { purgeDeletedTopics } from "../../../src/archive/writing/purge.ts";
import { describeArchiveDamage, describeVerified } from "../../../src/base/archive-status.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { DAY_MS, HOUR_MS } from "../../../src/base/units.ts";
import { Node } from "../../../src/cluster/node.ts";
import { nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../../support/prng.ts";
import { nodeOptions, SMALL, startNode, texts } from "../../support/simulated/node.ts";
import { contentOf, restoreAll } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";

// Goal: a server reads its archive back, repairs it, and reports only what it knows.
// Method: one node whose wall clock leaps over the interval of the verification, and an archive in memory.

const INTERVAL_MS = 1_000;

async function start(t: TestContext, verifyIntervalMs = DAY_MS) {
  const [store, clock, fs] = [new MemoryStore(), new SimClock(), new SimFileSystem(makeRandom(1))];
  store.onWrite = () => {
    store.nowMs = clock.wallUs() / 1_000;
  };
  const times = { intervalMs: INTERVAL_MS, retentionMs: 7 * DAY_MS, verifyIntervalMs };
  const archive = { name: "memory", open: async () => store, ...times };
  const open = (seed: number) =>
    Node.open({ ...nodeOptions(fs, seed), clock, archive, settings: SMALL });
  let node = await open(1);
  t.after(() => node.close());
  const { id } = node.topics.topic("default").info;
  const rounds = async (count = 5) => {
    for (let round = 0; round < count; round += 1) await clock.advance(INTERVAL_MS);
  };
  const keys = (part: string) =>
    [...store.objects.keys()].filter((key) => key.includes(part)).sort();
  return {
    store,
    clock,
    rounds,
    keys,
    id,
    node: () => node,
    async restart() {
      await node.close();
      node = await open(2);
    },
    async append(text: string) {
      await node.topics.topic("default").produce({ records: texts(text, text) });
      await rounds(2);
    },
    async leap(ms = DAY_MS) {
      clock.jumpWall(ms * 1_000);
      await rounds();
    },
    modify(key = "") {
      store.objects.set(key, store.objects.get(key)?.toReversed() ?? assert.fail(key));
    },
    status: () => node.cluster.archiveStatusOf(id),
    problems: async () =>
      (await node.cluster.survey()).problems.filter(({ kind }) => /^archive/.test(kind)),
    metric: (name: string) =>
      nodeMetrics(() => node)
        .read()
        .find((one) => one.name === `proglog_archive_${name}_partitions`)?.value,
    async assertRestorable() {
      const { node: other } = await startNode({ seed: 9 });
      await restoreAll(store, other);
      assert.deepEqual(await contentOf(other, "default"), await contentOf(node, "default"));
      await other.close();
    },
  };
}

test("an idle topic is verified at each interval, and repaired whatever it has lost", async (t) => {
  const { store, clock, append, leap, keys, modify, status, assertRestorable, problems } =
    await start(t);
  for (const text of ["a", "b", "c"]) await append(text);
  const damages = [
    () => modify(keys("/parts/")[0]),
    () => store.objects.delete(keys("/parts/")[1] ?? ""),
    () => store.objects.delete(keys("/topics/").findLast((key) => key.includes("/heads/")) ?? ""),
    () => keys("/topics/").map((key) => store.objects.delete(key)),
  ];
  for (const [at, damage] of damages.entries()) {
    damage();
    const beforeUs = clock.wallUs();
    await leap();
    const found = status();
    assert.ok(typeof found === "object" && (found.verifiedUs ?? 0) > beforeUs);
    // Without its newest head, the archive looks like an earlier copy.
    const losses = (await problems()).map(({ message }) => /emptied or replaced/.test(message));
    assert.deepEqual([found.damage, losses], [[], at < 2 ? [] : [true]]);
    await assertRestorable();
  }
});

test("damage that cannot be repaired is reported, also after a restart, which reads no part again", async (t) => {
  const world = await start(t);
  const { store, node, append, leap, rounds, keys, modify, status, problems, metric } = world;
  assert.deepEqual([status(), metric("unverified")], ["unknown", 1]);
  for (const text of ["a", "b"]) await append(text);
  await node().topics.topic("default").trim(2);
  await rounds(2);
  modify(keys("/parts/")[0]);
  modify(keys("/cluster/heads/").at(-1));
  await leap();
  const [problem] = await problems();
  assert.equal(problem?.kind, "archiveDamaged");
  assert.match(problem.message, /topic "default", the list of topics: the part .* offsets 0 to 1/);
  assert.deepEqual([metric("damaged"), metric("unverified")], [2, 0]);
  await world.assertRestorable();

  const before = status();
  await world.restart();
  const [get, read] = [store.get.bind(store), new Set<string>()];
  store.get = (key, range) => {
    if (range?.start === 0 && key.includes("/parts/")) read.add(key);
    return get(key, range);
  };
  await rounds();
  assert.deepEqual(status(), before);
  assert.deepEqual([...read], keys("/parts/").slice(0, 1), "only the damaged one");
});

test("a verification by a clock that was ahead does not postpone the next one", async (t) => {
  const { clock, append, leap, status } = await start(t);
  await append("a");
  await leap(30 * DAY_MS);
  await leap(-30 * DAY_MS);
  const found = status();
  assert.ok(typeof found === "object" && (found.verifiedUs ?? Number.NaN) <= clock.wallUs());
});

test("a topic whose heads began again is not reported as lacking the last verified one", async (t) => {
  const { store, append, leap, keys, rounds } = await start(t);
  for (const text of ["a", "b", "c"]) await append(text);
  await leap(DAY_MS + HOUR_MS);
  await leap(-HOUR_MS / 2);
  for (const key of keys("/topics/").filter((one) => !one.includes("/verified")))
    store.objects.delete(key);
  await rounds();
  const [clusterId = "", , topicId] = keys("/topics/")[0]?.split("/") ?? [];
  const saved = await loadVerification(store, directoryOf(clusterId, Number(topicId)));
  assert.equal(saved?.head?.sequence, keys(`/${topicId}/heads/`).length);
});

test("a verification that fails is reported and becomes overdue, and uploads continue", async (t) => {
  const { store, append, leap, rounds, problems, metric, assertRestorable } = await start(t);
  await append("a");
  await rounds();
  const { onWrite } = store;
  store.onWrite = (key) => {
    if (key.includes("/verified")) throw new ProglogError("ARCHIVE_REFUSED", "Access denied");
    onWrite(key);
  };
  await leap(DAY_MS + HOUR_MS);
  assert.match((await problems())[0]?.message ?? "", /cannot verify the archive: Access denied/);
  assert.equal(metric("verification_overdue"), 0);
  await leap();
  assert.equal(metric("verification_overdue"), 2);
  await append("b");
  await assertRestorable();
  store.onWrite = onWrite;
  await rounds(62);
  assert.deepEqual([await problems(), metric("verification_overdue")], [[], 0]);
});

test("with the interval 0 a topic is never verified, and says so", async (t) => {
  const { append, leap, status, metric, keys } = await start(t, 0);
  await append("a");
  await leap(30 * DAY_MS);
  assert.deepEqual(status(), { verifiedUs: undefined, damage: [] });
  assert.deepEqual([metric("unverified"), keys("/verified")], [1, []]);
});

test("the verification of a deleted topic expires with it", async (t) => {
  const { store, node, append, rounds, keys, id } = await start(t);
  await append("a");
  await rounds();
  assert.equal(keys(`/${id}/verified`).length, 1);
  const { clusterId } = node().cluster;
  store.onWrite = () => {};
  for (let step = 0; step < 3; step += 1) {
    store.nowMs += 2 * DAY_MS;
    await purgeDeletedTopics(store, clusterId, async (ids) => ids, store.nowMs, 0);
  }
  assert.deepEqual(keys("/topics/"), []);
});

test("a partitioned topic is as verified as its worst partition", () => {
  const none = { known: true, damagedObjects: 0, affectsLatest: false, damagedRanges: [] };
  const [older, newer] = [1n, 2n].map((verifyTimeUnixUs) => ({ ...none, verifyTimeUnixUs }));
  const cases = [
    [newer, older],
    [newer, none],
    [newer, { ...none, known: false }],
    [newer, undefined],
    [undefined],
  ];
  const texts = cases.map((all) => describeVerified(all, String));
  assert.deepEqual(texts, ["1", "never", "unknown", "unknown", undefined]);
  const damaged = {
    ...none,
    damagedObjects: 1,
    damagedRanges: [{ firstOffset: 4n, endOffset: 8n }],
  };
  assert.equal(
    describeArchiveDamage([newer, damaged]),
    "1 object (offsets 4 to 7 of partition 1), so some earlier times cannot be restored",
  );
});

test("a server archives to a locked store across restarts", async (t) => {
  const { store, append, restart, leap, keys, problems, assertRestorable } = await start(t);
  store.isLocked = true;
  await append("a");
  await restart();
  await append("b");
  await leap();
  assert.deepEqual([await problems(), keys("/visit-").length], [[], 2]);
  await assertRestorable();
});

test("a visit that cannot be written is reported, and uploads continue", async (t) => {
  const { store, append, restart, problems, assertRestorable } = await start(t);
  store.onWrite = (key) => {
    if (key.includes("/visit-")) throw new ProglogError("ARCHIVE_REFUSED", "Access denied");
  };
  await restart();
  await append("a");
  assert.match((await problems())[0]?.message ?? "", /same copy of the archive: Access denied/);
  await assertRestorable();
});

test("no unreadable object stops the uploads, or passes for a replaced archive", async (t) => {
  for (const kind of ["/identity", "/visit-", "/verified", "/listed", "/heads/", "/parts/"]) {
    const { store, append, restart, leap, keys, problems, assertRestorable } = await start(t);
    await append("a");
    await leap();
    store.failReads(...keys(kind));
    assert.notEqual(store.unreadable.size, 0, kind);
    await append("b");
    await restart();
    await append("c");
    await leap();
    const expected = kind === "/heads/" ? ["archiveDamaged"] : [];
    assert.deepEqual(
      (await problems()).map((one) => one.kind),
      expected,
      kind,
    );
    await assertRestorable();
  }
});

test("an unreadable head of another writer does not stop the uploads", async (t) => {
  const { store, id, append, rounds, keys, assertRestorable } = await start(t, 0);
  await append("a");
  const next =
    keys(`/${id}/heads/`)
      .at(-1)
      ?.replace(/\d$/, (last) => `${Number(last) + 1}`) ?? "";
  await store.put(next, Uint8Array.of(0));
  store.failReads(next);
  await append("b");
  await rounds();
  await assertRestorable();
});
