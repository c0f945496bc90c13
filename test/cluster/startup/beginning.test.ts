// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import type { GenesisRequest, JoinAnswer, JoinRequest } from "../../../src/cluster/peers/peers.ts";
import {
  awaitFounder,
  BootstrapVote,
  joinCluster,
} from "../../../src/cluster/startup/bootstrap.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../../support/prng.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const newDisk = () => new SimFileSystem(makeRandom(1), { turnsMax: 1 });
const SEEDS = ["a:1", "b:1", "c:1"];

interface Seed {
  readonly vote: BootstrapVote;
  readonly server: { clusterId: string };
}

function seedOf(nodeId: string, fs = newDisk(), seeds = SEEDS): Seed {
  const server = { nodeId, founders: seeds, clusterId: "" };
  return { server, vote: new BootstrapVote(fs, server) };
}

function peersOf(seeds: ReadonlyMap<string, Seed>, isDown: (address: string) => boolean) {
  return {
    async promiseGenesis(address: string, request: GenesisRequest) {
      const seed = seeds.get(address);
      if (seed === undefined || isDown(address)) {
        throw new ProglogError("SERVER_UNREACHABLE", `Cannot reach ${address}`);
      }
      return await seed.vote.ask(request);
    },
  };
}

test("of three that start together one founds the cluster, and the others join", async () => {
  const clock = new SimClock();
  const seeds = new Map(SEEDS.map((address, at) => [address, seedOf(`n${at + 1}`)]));
  let isDown: (address: string) => boolean = (address) => address === "c:1";
  const peers = peersOf(seeds, (address) => isDown(address));
  const controller = new AbortController();
  const ends = new Map<string, "found" | "join">();
  for (const nodeId of ["n1", "n2", "n3"]) {
    const newClusterId = `of-${nodeId}`;
    const context = { peers, clock, logger, server: { nodeId, newClusterId, founders: SEEDS } };
    awaitFounder(context, () => false, controller.signal).then((end) => {
      ends.set(nodeId, end);
      const seed = seeds.get("a:1");
      if (end === "found" && seed !== undefined) seed.server.clusterId = newClusterId;
    });
  }
  await clock.advance(5_000);
  assert.equal(ends.size, 0, "nobody begins while one seed is silent");
  isDown = () => false;
  await clock.advance(2_000);
  assert.deepEqual(Object.fromEntries(ends), { n1: "found", n2: "join", n3: "join" });
});

test("a promise is kept over a restart, and never given to a second one", async () => {
  const fs = newDisk();
  const request = { founderId: "n1", clusterId: "c", seeds: SEEDS };
  assert.equal((await seedOf("n2", fs).vote.ask(request)).promisedNodeId, "n1");
  const again = seedOf("n2", fs).vote;
  assert.equal((await again.ask({ ...request, founderId: "n0" })).promisedNodeId, "n1");
  assert.equal((await again.ask({ ...request, founderId: "" })).promisedNodeId, "n1");
});

test("no promise is given to one that names other seeds, or by a member of a cluster", async () => {
  const other = seedOf("n2", newDisk(), ["a:1", "b:1"]).vote;
  const request = { founderId: "n1", clusterId: "c", seeds: SEEDS };
  await assert.rejects(other.ask(request), { reason: "CLUSTER_NOT_FOUNDED" });
  const member = seedOf("n3");
  member.server.clusterId = "theirs";
  const answer = await member.vote.ask(request);
  assert.deepEqual(answer, { nodeId: "n3", promisedNodeId: "", clusterId: "theirs" });
});

const REQUEST: JoinRequest = {
  nodeId: "n4",
  address: "d:1",
  zone: "",
  version: "1.0.0",
  featureLevel: 1,
  clusterId: "",
  folderNonce: "00",
};

test("a node asks one seed after the other until it may join", async () => {
  const clock = new SimClock();
  const asked: string[] = [];
  const answer: JoinAnswer = { clusterId: "c", clusterReplicaId: 4, members: [] };
  const peers = {
    async join(address: string) {
      asked.push(address);
      if (asked.length < 4) throw new ProglogError("SERVER_UNREACHABLE", "Cannot reach it");
      return answer;
    },
  };
  const { signal } = new AbortController();
  const addresses = () => ["a:1", "b:1"];
  const joining = joinCluster({ peers, clock, logger }, REQUEST, addresses, signal);
  await clock.advance(3_000);
  assert.equal(await joining, answer);
  assert.deepEqual(asked, ["a:1", "b:1", "a:1", "b:1"]);
});

test("a node that can never join fails at once, and one that stops ends its wait", async () => {
  const clock = new SimClock();
  const removed = async () => {
    throw new ProglogError("SERVER_REMOVED", "Cannot join: the server was removed");
  };
  const controller = new AbortController();
  const addresses = () => ["a:1"];
  const { signal } = controller;
  const refused = joinCluster(
    { clock, logger, peers: { join: removed } },
    REQUEST,
    addresses,
    signal,
  );
  await assert.rejects(refused, { reason: "SERVER_REMOVED" });
  const silent = async () => {
    throw new ProglogError("NO_QUORUM", "Cannot join: there is no leader");
  };
  const waiting = joinCluster(
    { clock, logger, peers: { join: silent } },
    REQUEST,
    addresses,
    signal,
  );
  controller.abort(new ProglogError("DRAINING", "The server is stopping"));
  await assert.rejects(waiting, { reason: "DRAINING" });
});
