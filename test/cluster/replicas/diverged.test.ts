// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_LIMITS } from "../../../src/access/access-state.ts";
import { nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { fingerprintOf } from "../../../src/metadata/lost-changes.ts";
import { readCheckpoint } from "../../../src/storage/checkpoint.ts";
import { checkFrame, decodeRecord } from "../../../src/storage/frame.ts";
import { Log } from "../../../src/storage/log.ts";
import { SimCrash, SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendAborted } from "../../support/simulated/held-transactions.ts";
import { readAll, textOf, texts } from "../../support/simulated/node.ts";

// Server `a` is put back to a snapshot, and forms a majority with `b`, which has missed what `a` and `c` acknowledged.

const COMMON = ["c0", "c1", "c2"];
const LOST = ["l3", "l4", "l5", "l6"];

interface Story {
  /** What `a` and `c` acknowledge besides the records. */
  readonly lose?: (cluster: Several) => Promise<unknown>;
  readonly lost?: readonly string[];
  /** The records that `a` and `b` append afterwards. */
  readonly laterCount: number;
  /** The journals of `a` and `b` drop their entries, so that `c` gets snapshots. */
  readonly isCompacted?: boolean;
  /** Elections after the loss, less those that `a` and `c` had. With 0, both leaders have the same term. Default: 1. */
  readonly termsAhead?: number;
}

interface Diverged {
  readonly cluster: Several;
  readonly later: readonly string[];
  compact(): Promise<void>;
}

/** Ends with `c` stopped. It has the lost records only in its journal. */
async function diverge(story: Story, seed = 1): Promise<Diverged> {
  const { lose, lost = LOST, laterCount, isCompacted, termsAhead = 1 } = story;
  const cluster = await Several.three(seed);
  await cluster.create("t");
  await cluster.append("t", ...COMMON);
  await cluster.clock.advance(1_000);
  const snapshot = cluster.server("a").fs.dump();
  const elect = async (names: readonly string[], count: number) => {
    for (let round = 0; round < count; round += 1) {
      await cluster.closeAll();
      await cluster.run(Promise.all(names.map((name) => cluster.begin(name))));
      for (const topic of ["_cluster", "t"]) await cluster.leads(topic);
      await cluster.clock.advance(500);
    }
  };
  await elect(["a", "c"], 1 + Math.max(0, -termsAhead));
  await lose?.(cluster);
  for (const text of lost) await cluster.append("t", text);
  await cluster.clock.advance(200);
  const termAtA = () => cluster.node("a").work.replicas.find("t", 0).raft.term;
  const lostTerm = termAtA();
  cluster.cutPower("c", 0);
  cluster.kill("a");
  cluster.server("a").fs = SimFileSystem.fromDump(makeRandom(1), snapshot);
  await elect(["a", "b"], 1 + Math.max(0, termsAhead));
  // A split vote may have taken `a` and `c` one term further.
  while (termsAhead > 0 && termAtA() <= lostTerm) await elect(["a", "b"], 1);
  if (termsAhead === 0 && termAtA() !== lostTerm) {
    await cluster.closeAll();
    return await diverge(story, seed + 1);
  }
  const later = Array.from({ length: laterCount }, (_, at) => `n${at}`);
  for (const text of later) await cluster.append("t", text);
  const compact = async () => {
    await cluster.clock.advance(1_000);
    for (const { node } of cluster.running()) {
      for (const replica of node.work.replicas.checkpointers()) {
        await cluster.run(replica.checkpoint());
        const { appliedIndex, appliedTerm } = replica.raft;
        node.work.journal.setCheckpoint(replica.replicaId, appliedIndex, appliedTerm);
      }
    }
  };
  if (isCompacted) await compact();
  return { cluster, later, compact };
}

async function lossesOf(cluster: Several): Promise<string[]> {
  await cluster.clock.advance(600);
  const { problems } = await cluster.run(cluster.node("a").cluster.survey());
  const losses = problems.filter(({ kind }) => kind === "recordsLost");
  assert.ok(losses.every(({ blocksRestart }) => blocksRestart));
  return losses.map(({ message }) => message);
}

function keptDir(cluster: Several): string | undefined {
  const paths = [...cluster.server("c").fs.sizes().keys()];
  return paths.map((path) => /^topics\/[1-9]\d*\.diverged-\d+/.exec(path)?.[0]).find(Boolean);
}

async function keptRecords(cluster: Several): Promise<string[]> {
  const fs = SimFileSystem.fromDump(makeRandom(1), cluster.server("c").fs.dump());
  const log = await Log.openReadOnly({
    fs,
    dir: keptDir(cluster) ?? assert.fail(),
    check: checkFrame,
  });
  const records: string[] = [];
  for await (const { offset, data } of log.scan(log.firstOffset))
    records.push(textOf(decodeRecord(data, offset).body));
  await log.close();
  // If both leaders had the same term, the new one's entries may have been applied before the comparison.
  while (records.at(-1)?.startsWith("n")) records.pop();
  return records;
}

const LOSS_REPORT = /topic "t" that the other servers have lost: offsets 3 to (\d+)\. /;
const OUTVOTED_REPORT = /topic "t", which differed from the majority.* served offsets 3 to (\d+) /;

async function expectKept(cluster: Several, later: readonly string[], report = LOSS_REPORT) {
  await cluster.until(() => keptDir(cluster) !== undefined);
  await cluster.until(() => cluster.serves("c", "t") && cluster.isReplicated("t"));
  await cluster.clock.advance(1_000);
  assert.deepEqual(await keptRecords(cluster), [...COMMON, ...LOST]);
  assert.deepEqual(await cluster.run(readAll(cluster.node("c"), "t")), [...COMMON, ...later]);
  const [loss, ...others] = await lossesOf(cluster);
  const [, last] = report.exec(loss ?? "") ?? [];
  assert.ok(Number(last) >= 6 && Number(last) <= 6 + later.length, loss);
  assert.deepEqual([others, cluster.server("c").failures], [[], []]);
}

for (const isCompacted of [false, true]) {
  for (const laterCount of [0, 12]) {
    const how = isCompacted ? "a snapshot" : "entries";
    test(`the lost records are kept and reported, after ${laterCount} others and through ${how}`, async () => {
      const { cluster, later } = await diverge({ laterCount, isCompacted });
      await cluster.start("c");
      const isCompared = isCompacted && laterCount > 0;
      await expectKept(cluster, later, isCompared ? OUTVOTED_REPORT : LOSS_REPORT);
      await cluster.closeAll();
    });
  }
}

for (const laterCount of [2, 4, 12]) {
  test(`the loss is found although both leaders had the same term, after ${laterCount} other records`, async () => {
    const { cluster, later } = await diverge({ laterCount, termsAhead: 0 });
    await cluster.start("c");
    await expectKept(cluster, later, OUTVOTED_REPORT);
    await cluster.closeAll();
  });
}

test("records count as committed if they are in the files, although a crash has lost the commit index", async () => {
  const cluster = await Several.three();
  await cluster.create("t");
  await cluster.append("t", ...LOST);
  await cluster.clock.advance(200);
  const { raft, checkpointer } = cluster.node("c").work.replicas.find("t");
  const { commit = 0 } = cluster.node("c").work.journal.replica(checkpointer.replicaId) ?? {};
  assert.ok(commit < raft.appliedIndex, "the journal has the commit index already");
  await cluster.closeAll();
  assert.deepEqual(await cluster.run(readAll(await cluster.start("c"), "t")), LOST);
  await cluster.closeAll();
});

test("a replica with a later term is not elected by those that have committed other entries", async () => {
  const { cluster, later } = await diverge({ laterCount: 12, termsAhead: -2 });
  await cluster.start("c");
  await expectKept(cluster, later);
  await cluster.closeAll();
});

test("the loss is reported after restarts and the deletion of the topic, until the directory is removed", async () => {
  const { cluster, later } = await diverge({ laterCount: 1 });
  await cluster.start("c");
  await expectKept(cluster, later);
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("t"));
  cluster.cutPower("c", 0);
  const node = await cluster.start("c");
  await cluster.clock.advance(5_000);
  const gauge = () =>
    nodeMetrics(() => node)
      .read()
      .find(({ name }) => name === "proglog_diverged_replicas")?.value;
  assert.deepEqual([(await lossesOf(cluster)).length, gauge()], [1, 1]);
  assert.deepEqual(await keptRecords(cluster), [...COMMON, ...LOST]);
  await cluster.run(cluster.server("c").fs.removeDir(keptDir(cluster) ?? ""));
  assert.deepEqual([await lossesOf(cluster), gauge()], [[], 0]);
  await cluster.closeAll();
});

test("a power cut at any step loses no record", async () => {
  const { cluster, later } = await diverge({ laterCount: 1 });
  const server = cluster.server("c");
  const files = server.fs.dump();
  // The replica stays a member, so that each round can begin with the same disk.
  const catalogues = cluster.running().map(({ node }) => node.work.catalogue);
  for (const catalogue of catalogues)
    catalogue.propose = () => Promise.reject(new Error("Not now"));
  let steps = 1;
  for (; ; steps += 1) {
    const fs = SimFileSystem.fromDump(makeRandom(steps), files);
    server.fs = fs;
    server.lines.length = 0;
    const isKept = () => server.lines.some((line) => line.includes("Kept records"));
    let left = steps;
    fs.onStep((_step, op, path) => {
      const isCounted = left < steps || path.endsWith("diverged.json.tmp");
      if (!isCounted || !["write", "sync", "syncDir", "rename", "truncate"].includes(op)) return;
      left -= 1;
      if (left === 0) throw new SimCrash();
    });
    cluster.begin("c").catch(() => {});
    await cluster.until(() => left === 0 || isKept());
    fs.onStep(undefined);
    if (left > 0) break;
    cluster.cutPower("c", (steps % 3) / 2);
    cluster.begin("c").catch(() => {});
    await cluster.until(() => keptDir(cluster) !== undefined);
    assert.deepEqual(await keptRecords(cluster), [...COMMON, ...LOST], `step ${steps}`);
    cluster.kill("c");
  }
  assert.ok(steps > 12, `only ${steps} steps were tried`);
  for (const catalogue of catalogues) Reflect.deleteProperty(catalogue, "propose");
  server.failures.length = 0;
  await expectKept(cluster, later);
  await cluster.closeAll();
});

test("a replica whose records cannot be saved yet is reported, and is not removed", async () => {
  const { cluster, later } = await diverge({ laterCount: 1 });
  const { fs } = cluster.server("c");
  fs.failNext({ op: "write", path: /diverged/, times: 1_000 }, "ENOSPC");
  await cluster.start("c");
  await cluster.clock.advance(20_000);
  assert.match((await lossesOf(cluster))[0] ?? "", /has not yet been able to save them/);
  fs.clearFaults();
  await expectKept(cluster, later);
  await cluster.closeAll();
});

test("a replica that is only behind is not taken for a diverged one", async () => {
  const cluster = await Several.three();
  await cluster.create("t");
  await cluster.append("t", ...COMMON);
  await cluster.stop("c");
  await cluster.append("t", ...LOST);
  const { node } = await cluster.leads("t");
  const { raft, replicaId } = node.work.replicas.find("t").checkpointer;
  await cluster.run(node.work.replicas.find("t").checkpointer.checkpoint());
  node.work.journal.setCheckpoint(replicaId, raft.appliedIndex, raft.appliedTerm);
  await cluster.start("c");
  await cluster.until(() => cluster.node("c").topics.topic("t").status().nextOffset === 7);
  assert.ok(cluster.server("c").lines.some((line) => line.includes("installing a snapshot")));
  assert.deepEqual(await lossesOf(cluster), []);
  await cluster.closeAll();
});

async function createToken(cluster: Several, name: string): Promise<void> {
  const token = { name, grants: [], limits: NO_LIMITS, hash: new Uint8Array(32), expireTimeUs: 0 };
  const { catalogue } = (await cluster.leads("_cluster")).node.work;
  await cluster.run(
    catalogue.propose({ kind: "access", change: { kind: "createToken", ...token } }),
  );
}

test("the metadata has the same hash after it has come in a snapshot, as a Buffer that is reused", async () => {
  const cluster = await Several.three();
  await createToken(cluster, "ci");
  const { state } = (await cluster.leads("_cluster")).node.work.catalogue;
  const received = Buffer.from(state.encode());
  const installed = CatalogueState.decode(received);
  assert.equal(fingerprintOf(installed), fingerprintOf(state));
  received.fill(1);
  assert.equal(fingerprintOf(installed), fingerprintOf(state));
  await cluster.closeAll();
});

test("lost changes of tokens are reported, and the server continues with the leader's metadata", async () => {
  const names = Array.from({ length: 9 }, (_, at) => `lost${at}`);
  const lose = async (cluster: Several) => {
    for (const name of names) await createToken(cluster, name);
  };
  const { cluster } = await diverge({ lose, lost: [], laterCount: 1, termsAhead: 3 });
  const { catalogue, replicas } = (await cluster.start("c")).work;
  await cluster.until(() => catalogue.state.access.tokens().length === 0);
  assert.deepEqual(
    replicas.diverged.all.map(({ access }) => access),
    [names.map((name) => `token ${name}`)],
  );
  await cluster.create("next");
  await cluster.stop("c");
  await cluster.start("c");
  await cluster.until(() => cluster.serves("c", "next") && cluster.serves("c", "t"));
  assert.match(
    (await lossesOf(cluster)).join(),
    /changes to tokens and grants may have been undone/,
  );
  await cluster.closeAll();
});

for (const [how, termsAhead, others] of [
  ["a later term", 3, []],
  ["a snapshot", 3, ["x", "y", "z"]],
  ["the same term and a shorter log", 0, []],
  ["the same term and a longer log", 0, ["x", "y", "z"]],
] as const) {
  test(`a server that has a lost topic stops, and keeps it: ${how}`, async () => {
    const lose = async (cluster: Several) => {
      await cluster.create("only");
      await cluster.append("only", "the only copy");
    };
    const { cluster, compact } = await diverge({ lose, lost: [], laterCount: 0, termsAhead });
    // One of them gets the ID of the lost topic.
    for (const name of others) await cluster.create(name);
    if (how === "a snapshot") await compact();
    const server = cluster.server("c");
    cluster.begin("c").catch(() => {});
    await cluster.until(() => server.failures.length > 0);
    const cause =
      termsAhead > 0 ? /the creation of topic "only"/ : /Cannot serve: this server has changes/;
    assert.match(`${server.failures[0]}`, cause);
    cluster.cutPower("c", 0);
    await assert.rejects(cluster.start("c"), { reason: "METADATA_DIVERGED" });
    const contents = [...server.fs.dump().values()];
    assert.ok(contents.some((bytes) => Buffer.from(bytes).includes("the only copy")));
    assert.deepEqual([cluster.server("a").failures, cluster.server("b").failures], [[], []]);
    await cluster.closeAll();
  });
}

test("the kept directory shows which of the lost records were aborted", async () => {
  const lose = async (cluster: Several) =>
    cluster.run(appendAborted((await cluster.leads("t")).node, "t", texts("aborted")));
  const { cluster } = await diverge({ lose, laterCount: 0 });
  await cluster.start("c");
  await cluster.until(() => keptDir(cluster) !== undefined);
  await cluster.closeAll();
  const saved = await readCheckpoint(
    cluster.server("c").fs,
    keptDir(cluster) ?? "",
    "checkpoint.final",
  );
  assert.ok(typeof saved === "object");
  const { stableOffset, transactions } = PartitionState.decode(saved.state);
  assert.deepEqual([stableOffset, [...transactions.aborted.between()]], [8, [[3, 4]]]);
});
