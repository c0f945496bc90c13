// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { OutcomeChecks } from "../../../src/cluster/maintenance/outcome-checks.ts";
import { DIFFERENCES_NAME, topicDir } from "../../../src/storage/layout.ts";
import type { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";
import {
  acceptWrongly,
  appendAt,
  dropEntries,
  expectOutvoted,
  pinLeader,
  plant,
  problemsOf,
  ROUND_MS,
  setAside,
  start,
} from "./differing-replicas.ts";

// Goal: a known difference ends only by evidence or by an operator. In most tests, a is wrong, b is right, and c is down.

const RIGHT = ["r0", "r1", "r2"];

function fileOf(cluster: Several): string {
  return `${topicDir(cluster.topicId("t"))}/${DIFFERENCES_NAME}`;
}

function reporters(cluster: Several): string[] {
  const isReporting = ({ node }: ReturnType<Several["server"]>) =>
    node.work.survey.disagreementCount > 0;
  return cluster.running().flatMap((server) => (isReporting(server) ? [server.name] : []));
}

async function checkpoint(cluster: Several, ...names: string[]): Promise<void> {
  for (const name of names)
    await cluster.run(cluster.node(name).work.replicas.find("t").checkpointer.checkpoint());
}

async function restart(cluster: Several, ...names: string[]): Promise<void> {
  for (const name of names) cluster.cutPower(name, 0);
  await cluster.run(Promise.all(names.map((name) => cluster.begin(name))));
}

async function withoutThird(t: TestContext): Promise<Several> {
  const { cluster } = await start(t);
  await cluster.clock.advance(ROUND_MS);
  await checkpoint(cluster, "c");
  cluster.kill("c");
  return cluster;
}

/** a and b report their difference, and c needs a copy. */
async function undecided(t: TestContext): Promise<Several> {
  const cluster = await withoutThird(t);
  await acceptWrongly(cluster, "a");
  await cluster.append("t", "r2");
  await cluster.until(() => reporters(cluster).length === 2);
  await cluster.clock.advance(500);
  for (const name of ["a", "b"]) await dropEntries(cluster, name);
  await cluster.append("t", "r3");
  return cluster;
}

async function expectUndecided(cluster: Several): Promise<void> {
  await cluster.clock.advance(2 * ROUND_MS);
  assert.deepEqual(setAside(cluster), []);
  const [problem, ...others] = await problemsOf(cluster, "replicasDiffer");
  assert.match(problem?.message ?? "", /no majority decides between them/);
  assert.deepEqual(others, []);
  assert.ok(!(await cluster.run(readAll(cluster.node("b"), "t"))).includes("wrong"));
}

async function expectNotCopied(cluster: Several): Promise<void> {
  await cluster.clock.advance(2 * ROUND_MS);
  assert.equal(cluster.node("c").work.replicas.find("t").machine.state.nextOffset, 2);
}

async function setReplicationFactor(cluster: Several, replicationFactor: number): Promise<void> {
  const { node } = await cluster.leads("t");
  await cluster.run(node.topics.update("t", { replicationFactor }, []));
  await cluster.until(() => cluster.isReplicated("t", replicationFactor));
}

test("agreement on an earlier entry is no majority while the right replica is down", async (t) => {
  const cluster = await undecided(t);
  await cluster.start("c");
  cluster.kill("b");
  await expectNotCopied(cluster);
  await cluster.start("b");
  await expectUndecided(cluster);
});

test("the wrong replica serves no copy after a power cut", async (t) => {
  const cluster = await undecided(t);
  cluster.kill("b");
  cluster.cutPower("a", 0);
  await cluster.run(Promise.all(["a", "c"].map((name) => cluster.begin(name))));
  assert.deepEqual(reporters(cluster), ["a"]);
  await expectNotCopied(cluster);
  await cluster.start("b");
  await expectUndecided(cluster);
});

test("a copy is no witness, even if its source did not know of the difference", async (t) => {
  const cluster = await undecided(t);
  cluster.kill("b");
  await cluster.run(cluster.server("a").fs.remove(fileOf(cluster)));
  await cluster.start("c");
  await cluster.clock.advance(3 * ROUND_MS);
  assert.ok((await cluster.run(readAll(cluster.node("c"), "t"))).includes("wrong"));
  await restart(cluster, "a", "c");
  await cluster.start("b");
  await expectUndecided(cluster);
});

test("a replica that is out of service does not end the case", async (t) => {
  const cluster = await undecided(t);
  await cluster.start("c");
  cluster.node("b").work.replicas.giveUp(cluster.topicId("t"), "a file is corrupt");
  await expectNotCopied(cluster);
  assert.deepEqual(reporters(cluster), ["a"]);
});

test("a replica takes no snapshot from one that it differs from", async (t) => {
  const cluster = await withoutThird(t);
  await pinLeader(cluster, "a");
  plant(cluster, "a", { expectedNextOffset: 0 });
  await appendAt(cluster, 2, "r2");
  await cluster.until(() => reporters(cluster).length === 2);
  await checkpoint(cluster, "b");
  cluster.kill("b");
  await cluster.run(cluster.server("a").fs.remove(fileOf(cluster)));
  await dropEntries(cluster, "a");
  await cluster.start("c");
  await cluster.clock.advance(3 * ROUND_MS);
  await appendAt(cluster, 0, "refused");
  await pinLeader(cluster, "a");
  await dropEntries(cluster, "a");
  await cluster.start("b");
  await cluster.clock.advance(2 * ROUND_MS);
  assert.match(cluster.server("b").lines.join("\n"), /its source on server \S+ differs/);
  assert.deepEqual(setAside(cluster), []);
  assert.deepEqual(await cluster.run(readAll(cluster.node("b"), "t")), RIGHT);
});

test("a difference that restarts hide from the fingerprints is decided by the records", async (t) => {
  const cluster = await withoutThird(t);
  // The replica on c can decide only if it gets the entries from b's journal, instead of a copy.
  t.mock.method(cluster.node("b").work.journal, "setCheckpoint", () => {});
  await acceptWrongly(cluster, "a");
  await cluster.until(() => reporters(cluster).length === 2);
  await appendAt(cluster, 2, "r2");
  await cluster.append("t", "r3");
  await cluster.clock.advance(500);
  await checkpoint(cluster, "a");
  await restart(cluster, "a");
  await expectUndecided(cluster);
  await pinLeader(cluster, "b");
  await cluster.start("c");
  await expectOutvoted(cluster, "a", /differed from the majority/, [...RIGHT, "r3"]);
});

test("a replica that was outvoted before its restart is set aside after it", async (t) => {
  const cluster = await withoutThird(t);
  await acceptWrongly(cluster, "a");
  await appendAt(cluster, 2, "r2");
  await cluster.append("t", "r3");
  await cluster.until(() => reporters(cluster).length === 2);
  await pinLeader(cluster, "b");
  const { compare } = OutcomeChecks.prototype;
  const { replicaId } = cluster.node("a").work.replicas.find("t").entry;
  const withoutWrong: typeof compare = function (this: OutcomeChecks, replicas, signal) {
    const others = replicas.filter(({ entry }) => entry.replicaId !== replicaId);
    return compare.call(this, others, signal);
  };
  t.mock.method(OutcomeChecks.prototype, "compare", withoutWrong);
  await cluster.start("c");
  await cluster.clock.advance(2 * ROUND_MS);
  await checkpoint(cluster, "a");
  await restart(cluster, "a");
  t.mock.restoreAll();
  await expectOutvoted(cluster, "a", /differed from the majority/, [...RIGHT, "r3"]);
});

test("a case ends if a replay does not repeat the wrong outcome", async (t) => {
  const cluster = await withoutThird(t);
  const release = cluster.server("a").fs.hold({ op: "sync", path: /^topics\/[1-9].*checkpoint/ });
  await acceptWrongly(cluster, "a");
  await cluster.append("t", "r2");
  await cluster.until(() => reporters(cluster).length === 2);
  await cluster.clock.advance(500);
  cluster.cutPower("a", 0);
  release();
  await cluster.start("a");
  await cluster.until(() => reporters(cluster).length === 0);
  await cluster.clock.advance(500);
  assert.deepEqual(await cluster.run(readAll(cluster.node("a"), "t")), RIGHT);
  await restart(cluster, "a", "b");
  assert.deepEqual([reporters(cluster), setAside(cluster)], [[], []]);
});

test("an operator keeps the right replica by lowering the replication factor", async (t) => {
  const cluster = await undecided(t);
  await restart(cluster, "a", "b");
  await cluster.start("c");
  await pinLeader(cluster, "b");
  await setReplicationFactor(cluster, 1);
  await setReplicationFactor(cluster, 3);
  await cluster.clock.advance(2 * ROUND_MS);
  assert.deepEqual(reporters(cluster), []);
  for (const { node, fs } of cluster.running()) {
    assert.deepEqual(await cluster.run(readAll(node, "t")), [...RIGHT, "r3"]);
    assert.equal(await cluster.run(fs.exists(fileOf(cluster))), false);
  }
});

test("if the other replica is lost, an operator ends the case by deleting its file", async (t) => {
  const cluster = await undecided(t);
  cluster.kill("a");
  await cluster.start("c");
  await expectNotCopied(cluster);
  await cluster.run(cluster.server("b").fs.remove(fileOf(cluster)));
  await cluster.clock.advance(3 * ROUND_MS);
  await cluster.append("t", "r4");
  await cluster.clock.advance(500);
  assert.deepEqual(await cluster.run(readAll(cluster.node("c"), "t")), [...RIGHT, "r3", "r4"]);
  assert.deepEqual(reporters(cluster), []);
});

test("a corrupt file keeps the replica in doubt", async (t) => {
  const cluster = await undecided(t);
  cluster.kill("b");
  await cluster.damage("a", fileOf(cluster), 0);
  cluster.kill("a");
  await cluster.run(Promise.all(["a", "c"].map((name) => cluster.begin(name))));
  await expectNotCopied(cluster);
  assert.deepEqual(reporters(cluster), ["a"]);
});

test("a case that finds no disk space is reported, and saved later", async (t) => {
  const cluster = await withoutThird(t);
  const { fs, lines, failures } = cluster.server("a");
  const open = fs.open.bind(fs);
  const full: typeof open = (path, options) =>
    path.includes(DIFFERENCES_NAME)
      ? Promise.reject(Object.assign(new Error("full"), { code: "ENOSPC", syscall: "open" }))
      : open(path, options);
  t.mock.method(fs, "open", full);
  await acceptWrongly(cluster, "a");
  await cluster.clock.advance(2 * ROUND_MS);
  assert.deepEqual([reporters(cluster), failures], [["a", "b"], []]);
  assert.equal(lines.filter((line) => line.includes("Failed to save the known")).length, 1);
  t.mock.restoreAll();
  await cluster.clock.advance(ROUND_MS);
  assert.equal(await cluster.run(fs.exists(fileOf(cluster))), true);
});

test("a deleted topic leaves no case", async (t) => {
  const cluster = await undecided(t);
  const dir = topicDir(cluster.topicId("t"));
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("t"));
  await cluster.clock.advance(ROUND_MS);
  assert.deepEqual(reporters(cluster), []);
  for (const { fs, failures } of cluster.running())
    assert.deepEqual([await cluster.run(fs.exists(dir)), failures], [false, []]);
});
