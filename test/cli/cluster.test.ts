// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { ProglogError } from "../../src/base/errors.ts";
import type { ReplicaInfo } from "../../src/cluster/cluster-view.ts";
import { REPORT } from "../rpc/peer/peer-world.ts";
import { memberAt } from "../support/fake-cluster.ts";
import { runCli } from "../support/in-process/cli.ts";
import { startClusterApi } from "../support/in-process/fake-cluster-api.ts";
import { ignoreStalls } from "../support/stalls.ts";

// Goal: what people are told of a cluster, and what is asked of it. Method: the commands against
// the real API over a cluster that a test makes up.

const [ONE, TWO, THREE] = ["11aa-one", "11aa-two", "22bb-three"] as const;

async function startCluster(t: TestContext) {
  const server = await startClusterApi(t, ONE);
  const { cluster } = server;
  cluster.memberList = [
    { ...memberAt(ONE, server.address), zone: "a" },
    memberAt(TWO, "two:8400"),
    { ...memberAt(THREE, "three:8400"), isUp: false, state: "draining" },
  ];
  cluster.replicaList = [
    replica(ONE, "leader", 0),
    replica(TWO, "voter", 3),
    replica(THREE, "learner"),
  ];
  const run = async (line: string) => {
    const env = { PROGLOG_SERVER: server.address };
    const { code, stdout, stderr } = await runCli(line.split(" "), { env });
    return { code, stdout: stdout.toString(), stderr };
  };
  return { ...server, cluster, run };
}

function replica(nodeId: string, role: ReplicaInfo["role"], lagEntries?: number): ReplicaInfo {
  return { topic: "default", topicId: 1, nodeId, role, lagEntries };
}

test("a server that is no member exits with 3, what is refused with 4, a slip with 2", async (t) => {
  const { cluster, run } = await startCluster(t);
  const unknown = await run("cluster drain nobody");
  assert.equal(unknown.code, 3);
  assert.match(unknown.stderr, /^proglog: There is no server "nobody"\n.*proglog cluster status/);
  for (const command of ["drain", "undrain", "remove --yes"]) {
    const elsewhere = await run(`cluster ${command} 127.0.0.1:8409`);
    assert.equal(elsewhere.code, 3);
    assert.match(elsewhere.stderr, /^proglog: There is no server at 127.0.0.1:8409\n/);
  }
  const several = await run("cluster drain 11aa");
  assert.equal(several.code, 2);
  assert.match(several.stderr, /Cannot identify the server: "11aa" matches 11aa-one, 11aa-two\n/);
  cluster.refuseNext = new ProglogError("SERVER_HAS_REPLICAS", "It holds 2 replicas", {
    metadata: { serverId: TWO, replicaCount: "2" },
  });
  const refused = await run(`cluster remove ${TWO} --yes`);
  assert.equal(refused.code, 4);
  assert.match(refused.stderr, /^proglog: It holds 2 replicas\n {2}Drain the server first/);
  cluster.refuseNext = new ProglogError("NO_QUORUM", "Nobody leads");
  assert.equal((await run("cluster rebalance")).code, 5);
  const bad = await run("cluster add nowhere");
  assert.equal(bad.code, 2);
  assert.match(
    bad.stderr,
    /Cannot read ADDRESS: "nowhere" is not an address; use a value such as 127/,
  );
  assert.deepEqual(
    cluster.asked.filter((what) => !what.startsWith("update nobody")),
    [],
  );
});

test("removing a server asks first, or takes --yes", async (t) => {
  const { cluster, run } = await startCluster(t);
  const unasked = await run("cluster remove 22bb");
  assert.equal(unasked.code, 2);
  assert.match(
    unasked.stderr,
    /Cannot ask "Permanently remove server 22bb-three, which holds 1 replica\?": .* Add --yes to confirm\n/,
  );
  assert.deepEqual(cluster.asked, []);
  const done = await run("cluster remove three:8400 --force --yes");
  assert.equal(done.code, 0);
  assert.equal(done.stderr, "proglog: Removed server 22bb-three\n");
  assert.deepEqual(cluster.asked, ["remove 22bb-three by force"]);
});

test("status says on one screen whether the cluster is well", async (t) => {
  const { cluster, address, run } = await startCluster(t);
  const leader = { nodeId: TWO, address: "two:8400", term: 4 };
  const status = cluster.status();
  cluster.status = () => ({ ...status, leader, topicsLeaderless: 1, topicsUnderReplicated: 2 });
  const { code, stdout } = await run("cluster status");
  assert.equal(code, 0);
  assert.equal(
    stdout,
    `cluster        cluster-1
answered by    11aa-one
leader         11aa-two at two:8400
servers        3, 1 down
topics         1, 1 without a leader, 2 with too few replicas
can lose       unknown
feature level  1

SERVER      ADDRESS          ZONE  STATE          HEALTH  VERSION
11aa-one    ${address.padEnd(15)}  a     active         up      1.0.0
11aa-two    two:8400         -     active, leads  up      1.0.0
22bb-three  three:8400       -     draining       down    1.0.0
`,
  );
  cluster.problems = [
    { kind: "diskFull", nodeId: TWO, message: "The disk is full", blocksRestart: true },
  ];
  const disk = { freeBytes: 5, totalBytes: 10, isFull: true };
  cluster.reports.set(TWO, { ...REPORT, disk });
  const full = (await run("cluster status")).stdout;
  assert.match(full, /^11aa-two .* up, disk full +1\.0\.0$/m);
  assert.match((await run("cluster servers")).stdout, /^11aa-two .* up, disk full /m);
  assert.match(full, /\nPROBLEMS\n {2}The disk is full\n$/);
  const json = JSON.parse((await run("cluster status -o json")).stdout);
  assert.deepEqual(json.problems, [
    {
      kind: "PROBLEM_KIND_DISK_FULL",
      serverId: TWO,
      message: "The disk is full",
      blocksRestart: true,
    },
  ]);
  assert.deepEqual([json.serversDown, json.leader.serverId], [1, TWO]);
  cluster.status = () => ({ ...status, leader: undefined });
  assert.match((await run("cluster status")).stdout, /^leader +none$/m);
  const listed = (await run("cluster servers -o json")).stdout.trim().split("\n");
  assert.deepEqual(
    listed.map((line) => [JSON.parse(line).id, JSON.parse(line).health]),
    [
      [ONE, "SERVER_HEALTH_UP"],
      [TWO, "SERVER_HEALTH_UP"],
      [THREE, "SERVER_HEALTH_DOWN"],
    ],
  );
});

test("status --check says by its exit code whether the next server may be restarted", async (t) => {
  const { cluster, run } = await startCluster(t);
  const leader = { nodeId: TWO, address: "two:8400", term: 4 };
  const well = { ...cluster.status(), leader, membersDown: 0 };
  cluster.status = () => well;
  cluster.replicaList = [ONE, TWO, THREE].map((nodeId) => replica(nodeId, "voter"));
  const check = () => run("cluster status --check");
  const yes = { code: 0, stdout: "The next server may be restarted\n", stderr: "" };
  assert.deepEqual(await check(), yes);
  const expires = { kind: "certificateExpires", nodeId: ONE, message: "It expires" } as const;
  cluster.problems = [{ ...expires, blocksRestart: false }];
  assert.deepEqual(await check(), { ...yes, stdout: `${yes.stdout}  It expires\n` });
  cluster.problems = [{ ...expires, message: "It expired", blocksRestart: true }];
  const no = await check();
  assert.equal(no.code, 4);
  assert.equal(no.stdout, "The next server must not be restarted yet:\n  It expired\n");
  assert.equal((await run("cluster status --check -o json")).code, 4);
});

test("status --check waits for the key indexes of the other servers", async (t) => {
  const { cluster, run } = await startCluster(t);
  cluster.memberList = [memberAt(ONE), memberAt(TWO, "two:8400"), memberAt(THREE)];
  cluster.replicaList = [ONE, TWO, THREE].map((nodeId) => replica(nodeId, "voter"));
  cluster.problems = [
    { kind: "keyIndexMissing", nodeId: ONE, message: "It indexes", blocksRestart: true },
  ];
  const codes = [];
  for (const flags of ["", ` --restart ${TWO}`, ` --restart ${ONE}`])
    codes.push((await run(`cluster status --check${flags}`)).code);
  assert.deepEqual(codes, [4, 4, 0]);
});

test("status --check names the topics that a restart stops, and refuses it from three servers on", async (t) => {
  const { cluster, run } = await startCluster(t);
  const leader = { nodeId: TWO, address: "two:8400", term: 4 };
  const well = { ...cluster.status(), leader, membersDown: 0 };
  cluster.status = () => well;
  cluster.memberList = [memberAt(ONE), memberAt(TWO, "two:8400"), memberAt(THREE)];
  const single = [
    { ...replica(TWO, "leader"), topic: "one-copy" },
    { ...replica(ONE, "learner"), topic: "two-copies" },
    { ...replica(TWO, "leader"), topic: "two-copies" },
  ];
  cluster.replicaList = [...[ONE, TWO, THREE].map((id) => replica(id, "voter")), ...single];
  const check = async (flags = "") => {
    const { code, stdout } = await run(`cluster status --check${flags}`);
    return [code, stdout];
  };
  const needed = `  Server ${TWO} at two:8400 is needed by one-copy, two-copies\n`;
  const fix = "  Raise their replication factor to 3, or accept this with --allow-interruption\n";
  const refusal = `cannot be restarted without stopping topics:\n${needed}${fix}`;
  assert.deepEqual(await check(), [4, `The next server ${refusal}`]);
  assert.deepEqual(await check(" --restart two:8400"), [4, `Server ${TWO} ${refusal}`]);
  assert.deepEqual(await check(` --restart ${ONE}`), [0, `Server ${ONE} may be restarted\n`]);
  assert.deepEqual(await check(" --restart nobody"), [3, ""]);
  assert.equal((await run("cluster status --allow-interruption")).code, 2);
  const accepted = [0, `Waiting will not help: a restart will interrupt these topics:\n${needed}`];
  assert.deepEqual(await check(" --allow-interruption"), accepted);
  cluster.memberList.pop();
  cluster.replicaList = single;
  assert.deepEqual(await check(), accepted);
  cluster.problems = [
    { kind: "diskFull", nodeId: ONE, message: "It is full", blocksRestart: true },
  ];
  assert.equal((await check(" --allow-interruption"))[0], 4);
});

test("doctor says what the servers find wrong, and what to do", async (t) => {
  const { address, cluster, run } = await startCluster(t);
  cluster.memberList = [memberAt(ONE, address)];
  const problem = { kind: "diskFull", nodeId: ONE, message: "The disk is full" } as const;
  const wanting = { kind: "topicsUnderReplicated", nodeId: "", message: "Add a server" } as const;
  cluster.problems = [
    { ...problem, blocksRestart: true },
    { ...wanting, blocksRestart: false },
  ];
  const { code, stdout } = await run(`doctor ${address}`);
  assert.equal(code, 1);
  assert.match(stdout, /^problem +disk +The disk is full\n +-> Enlarge the disk, /m);
  assert.match(
    stdout,
    /^warning +replicas +Add a server\n +-> Start another server with --join, /m,
  );
  assert.match(stdout, /^ok +servers +1 up$/m);
  cluster.problems = [{ ...wanting, blocksRestart: false }];
  assert.equal((await run(`doctor ${address}`)).code, 0);
});

test("a quarantine is a problem for doctor, and does not block the restart of its own server", async (t) => {
  const { address, cluster, run } = await startCluster(t);
  const quarantine = { kind: "replicasQuarantined", nodeId: ONE, message: "Quarantined" } as const;
  cluster.problems = [{ ...quarantine, blocksRestart: true }];
  cluster.replicaList = [ONE, TWO, THREE].map((nodeId) => replica(nodeId, "voter"));
  assert.equal((await run(`cluster status --check --restart ${ONE}`)).code, 0);
  assert.equal((await run(`cluster status --check --restart ${TWO}`)).code, 4);
  assert.equal((await run("cluster status --check")).code, 4);
  cluster.memberList = [memberAt(ONE, address)];
  cluster.problems = [{ ...quarantine, blocksRestart: false }];
  const { stdout } = await run(`doctor ${address}`);
  assert.match(stdout, /^problem +replicas +Quarantined\n +-> Report the bug /m);
});

test("a quarantined topic can be deleted", async (t) => {
  const { topics, run } = await startCluster(t);
  assert.equal((await run("topic create orders")).code, 0);
  topics.topic("orders").status = () => {
    throw new ProglogError("INTERNAL", "An internal check failed");
  };
  const { code, stderr } = await run("topic delete orders --yes");
  assert.equal(code, 0, stderr);
  assert.throws(() => topics.topic("orders"), { reason: "TOPIC_NOT_FOUND" });
});

test("changes are said, and asked of the cluster by ids", async (t) => {
  const { cluster, run } = await startCluster(t);
  cluster.plan = {
    moves: [{ topic: "default", sourceNodeId: ONE, targetNodeId: THREE }],
    transfers: [{ topic: "default", targetNodeId: TWO }],
  };
  const said = async (line: string) => {
    const { code, stderr } = await run(line);
    assert.equal(code, 0, stderr);
    return stderr;
  };
  assert.equal(await said("cluster add four:8400"), "proglog: Added server added at four:8400\n");
  assert.equal(
    await said("cluster drain two:8400"),
    "proglog: Draining server 11aa-two: 1 replica to move\n",
  );
  assert.equal(
    await said("cluster undrain 22bb"),
    "proglog: Server 22bb-three can hold replicas again\n",
  );
  assert.equal(
    await said("cluster move default 11aa-one 22bb"),
    "proglog: Moving topic default from 11aa-one to 22bb-three\n",
  );
  assert.equal(
    await said("cluster transfer default 22bb"),
    "proglog: Server 22bb-three leads topic default\n",
  );
  await said("cluster transfer _cluster");
  assert.equal(
    await said("cluster rebalance --dry-run"),
    "proglog: Would move 1 replica and 1 leader\n",
  );
  const { stdout, stderr } = await run("cluster rebalance");
  assert.equal(stderr, "proglog: Moving 1 replica and 1 leader\n");
  assert.equal(
    stdout,
    `TOPIC    WHAT     FROM      TO
default  replica  11aa-one  22bb-three
default  leader   -         11aa-two
`,
  );
  assert.deepEqual(cluster.asked, [
    "add four:8400",
    'update 11aa-two {"state":"draining"}',
    'update 22bb-three {"state":"active"}',
    "move default from 11aa-one to 22bb-three",
    "transfer default to 22bb-three",
    "transfer _cluster to anyone",
    "plan",
    "rebalance",
  ]);
});

test("drain --wait ends when nothing is left on the server", async (t) => {
  const { cluster, run } = await startCluster(t);
  const held = cluster.replicaList;
  let looks = 0;
  cluster.replicas = () => {
    looks += 1;
    return looks < 3 ? held.filter(({ nodeId }) => nodeId === TWO) : [];
  };
  const { code, stderr } = await run(`cluster drain ${TWO} --wait`);
  assert.equal(code, 0);
  assert.equal(
    stderr,
    "proglog: Draining server 11aa-two: 1 replica to move\nproglog: Drained server 11aa-two\n",
  );
  assert.equal(looks, 3);
});

test("a topic is described with its replicas, and without a leader as far as it is known", async (t) => {
  ignoreStalls(t);
  const { address, cluster, run } = await startCluster(t);
  const { code, stdout, stderr } = await run("topic describe default");
  assert.equal(code, 0, stderr);
  assert.match(stdout, /^name +default\n/);
  assert.match(stdout, /^next offset +0$/m);
  assert.match(stdout, /^replication-factor +3 \(default\)$/m);
  assert.match(stdout, /^leader +server-1 at 127.0.0.1:8400$/m);
  assert.ok(
    stdout.endsWith(`
SERVER      ADDRESS          ROLE     LAG  HEALTH
11aa-one    ${address.padEnd(15)}  leader   0    up
11aa-two    two:8400         voter    3    up
22bb-three  three:8400       learner  -    down
`),
    stdout,
  );
  const json = JSON.parse((await run("topic describe default -o json")).stdout);
  assert.equal(json.topic.name, "default");
  assert.deepEqual(
    json.replicas.map(({ serverId, lagEntries }: Record<string, unknown>) => [
      serverId,
      lagEntries,
    ]),
    [
      [ONE, "0"],
      [TWO, "3"],
      [THREE, undefined],
    ],
  );
  assert.equal((await run("topic describe none")).code, 3);
  cluster.lead("default", { kind: "unknown" });
  cluster.keepReplica("default");
  const leaderless = await run("topic describe default --timeout 2s");
  assert.equal(leaderless.code, 0);
  assert.match(
    leaderless.stderr,
    /^proglog: There is no leader for topic default: its offsets and size may be out of date\n/,
  );
  assert.match(leaderless.stdout, /^leader +none$/m);
});

test("an upgrade ends when all servers know the new level and somebody says so", async (t) => {
  const { cluster, run } = await startCluster(t);
  const fresh = await run("cluster upgrade --yes");
  assert.equal(fresh.code, 0);
  assert.match(
    fresh.stderr,
    /^proglog: The cluster is already at feature level 1, the highest that its servers support\n/,
  );
  const [one, two, three] = cluster.memberList;
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  cluster.memberList = [{ ...one, featureLevel: 2 }, two, { ...three, featureLevel: 2 }];
  const early = await run("cluster upgrade --yes");
  assert.equal(early.code, 4);
  assert.match(
    early.stderr,
    /^proglog: Cannot raise .* from 1: run the new version on 11aa-two \(1.0.0\)/,
  );
  cluster.memberList = cluster.memberList.map((member) => ({ ...member, featureLevel: 2 }));
  const { stdout } = await run("cluster status");
  assert.match(stdout, /^feature level +1; all servers support 2, run proglog cluster upgrade$/m);
  assert.equal((await run("cluster upgrade")).code, 2);
  assert.deepEqual(cluster.asked, []);
  const done = await run("cluster upgrade --yes");
  assert.deepEqual([done.code, done.stderr], [0, "proglog: Raised the feature level to 2\n"]);
  assert.deepEqual(cluster.asked, ["raise to 2"]);
  cluster.memberList = [];
  assert.match((await run("cluster status")).stdout, /^feature level +\d$/m);
});

test("a topic without a quorum says nothing of itself and is deleted nevertheless", async (t) => {
  const { topics, run } = await startCluster(t);
  await run("topic create lost");
  const { id } = topics.topic("lost").info;
  topics.topic("lost").onConfirm = () => {
    throw new ProglogError("NO_QUORUM", "Nobody leads");
  };
  const deleted = await run("topic delete lost --yes");
  assert.equal(deleted.code, 0, deleted.stderr);
  assert.match(deleted.stderr, new RegExp(`Deleted topic lost, id ${id}\n`));
  assert.throws(() => topics.topic("lost"));
  assert.equal((await run("topic delete lost --yes")).code, 3);
});
