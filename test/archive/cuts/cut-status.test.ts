// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { verifyCuts } from "../../../src/archive/cuts/verify-cuts.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import type { CutReport } from "../../../src/cluster/cluster-view.ts";
import { nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendCommitted, appendOpen } from "../../support/simulated/held-transactions.ts";
import { texts } from "../../support/simulated/node.ts";
import { MemoryStore } from "../memory-store.ts";

async function start(t: TestContext) {
  const store = new MemoryStore();
  const times = { intervalMs: 2_000, retentionMs: DAY_MS, verifyIntervalMs: 20_000 };
  const cluster = await Several.three(1, {
    archive: { name: "memory", open: async () => store, ...times },
  });
  t.after(() => cluster.closeAll());
  const { clusterId } = cluster.node("a").work.catalogue.state;
  const writer = () => cluster.leader("_cluster")?.node;
  const report = () => writer()?.work.archiver.verification?.cut;
  const put = store.putIfAbsent.bind(store);
  return {
    store,
    cluster,
    report,
    reaches: (state: CutReport["state"], ...delaying: string[]) =>
      cluster.until(() => report()?.state === state && `${report()?.delaying}` === `${delaying}`),
    metric: (name: string) =>
      nodeMetrics(writer)
        .read()
        .find((one) => one.name === `proglog_archive_cut_${name}`)?.value,
    verify: () => verifyCuts(store, clusterId, { isFull: true }),
    commit: async (topic: string) =>
      cluster.run(appendCommitted((await cluster.leads(topic)).node, topic, texts("x"))),
    refuseWrites(pattern?: RegExp) {
      store.putIfAbsent = async (key, body) => {
        if (pattern?.test(key)) throw new ProglogError("ARCHIVE_UNAVAILABLE", "refused");
        return await put(key, body);
      };
    },
  };
}

test("a cut counts once the archive has its records, and ages only after a later transaction", async (t) => {
  const { cluster, commit, metric, reaches, refuseWrites, report, verify } = await start(t);
  await reaches("unneeded");
  assert.deepEqual([metric("age_seconds"), metric("missing")], [undefined, 0]);
  refuseWrites(/\/parts\//);
  await commit("default");
  await reaches("missing", "default");
  assert.deepEqual(
    [metric("age_seconds"), metric("missing"), metric("delaying_partitions")],
    [undefined, 1, 1],
  );
  refuseWrites();
  await reaches("current");
  const { number } = report()?.latest ?? assert.fail();
  await cluster.clock.advance(60_000);
  assert.deepEqual([metric("age_seconds"), report()?.latest?.number], [0, number]);
  assert.equal((await verify()).isCurrent, true);

  refuseWrites(/\/parts\//);
  await commit("default");
  await cluster.clock.advance(30_000);
  await reaches("behind", "default");
  const seconds = Number(metric("age_seconds"));
  assert.ok(seconds >= 30 && seconds < 40, `${seconds}`);
  const { latest, isCurrent, delaying } = await verify();
  assert.deepEqual([latest?.number, isCurrent, delaying], [number, false, ["default"]]);

  cluster.kill((await cluster.leads("_cluster")).name);
  await reaches("behind", "default");
  assert.equal(report()?.latest?.number, number, "the next writer finds it in the archive");
  refuseWrites();
  await reaches("current");
});

test("a cut ages while no other can be saved, or a coordinator or partition is unavailable", async (t) => {
  const { cluster, commit, reaches, refuseWrites } = await start(t);
  await cluster.create("single", { replicationFactor: 1 });
  // The balancer must not move a leader during the open transaction below.
  await cluster.clock.advance(15_000);
  await commit("single");
  await reaches("current");
  refuseWrites(/./);
  await commit("default");
  await reaches("behind");
  refuseWrites();
  await reaches("current");

  const end = await cluster.run(
    appendOpen((await cluster.leads("default")).node, "default", texts("x")),
  );
  await reaches("behind", "default");
  await cluster.run(end("commit"));
  await reaches("current");

  // The next writer knows of this partition's transactions only from the archive.
  const { name } = await cluster.leads("single");
  await cluster.lead("_cluster", name);
  cluster.kill(name);
  await reaches("behind", "single");
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("single"));
  await reaches("current");
});

test("the automatic verification replaces the latest cut if it is damaged or lost", async (t) => {
  const { store, cluster, commit, reaches, verify } = await start(t);
  await commit("default");
  for (const directory of ["/cuts/states/", "/cuts/heads/"]) {
    for (const isLost of [true, false]) {
      await reaches("current");
      const keys = () => [...store.objects.keys()].filter((key) => key.includes(directory));
      for (const key of keys()) {
        if (isLost) store.objects.delete(key);
        else store.objects.set(key, Uint8Array.of(1));
      }
      assert.deepEqual((await verify()).spans, []);
      await cluster.clock.advance(30_000);
      const { spans, damage, isCurrent } = await verify();
      assert.deepEqual(
        [spans.length, isCurrent, damage.some((one) => one.isCurrent)],
        [1, true, false],
      );
    }
  }
});
