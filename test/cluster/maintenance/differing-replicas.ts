/* Three simulated servers, of which one gets a changed command once. */

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import type { AppendCommand } from "../../../src/topics/state/batches.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";

export const NAMES = ["a", "b", "c"];
export const ROUND_MS = 11_000;

export async function start(t: TestContext) {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  await cluster.create("t");
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.append("t", "r0", "r1");
  await cluster.clock.advance(500);
  await pinLeader(cluster, "a");
  return { cluster, leader: "a", follower: "b", third: "c" };
}

/** The balancer leaves this leadership alone. */
export async function pinLeader(cluster: Several, name: string): Promise<void> {
  const { node } = await cluster.leads("t");
  await cluster.run(node.cluster.transferLeadership("t", cluster.server(name).id, {}));
  await cluster.clock.advance(1_000);
}

/** The replica on that server applies the next append with these changes. */
export function plant(cluster: Several, name: string, changes: Partial<AppendCommand>): void {
  const { state } = cluster.node(name).work.replicas.find("t").machine;
  const apply = state.apply.bind(state);
  state.apply = (command, ...rest) => {
    if (command.kind !== "append") return apply(command, ...rest);
    Reflect.deleteProperty(state, "apply");
    return apply({ ...command, ...changes }, ...rest);
  };
}

export async function appendAt(
  cluster: Several,
  expectedNextOffset: number,
  text: string,
): Promise<void> {
  const topic = (await cluster.leads("t")).node.topics.topic("t");
  await cluster.run(topic.produce({ records: texts(text), expectedNextOffset })).catch((error) => {
    assert.equal(error.reason, "OFFSET_MISMATCH");
  });
  await cluster.clock.advance(300);
}

/** Only the replica on that server accepts the record "wrong". */
export async function acceptWrongly(cluster: Several, name: string): Promise<void> {
  plant(cluster, name, { expectedNextOffset: undefined });
  await appendAt(cluster, 0, "wrong");
}

/** A replica that is behind needs a snapshot from that server afterwards. */
export async function dropEntries(cluster: Several, name: string): Promise<void> {
  const { journal, replicas } = cluster.node(name).work;
  const { checkpointer, raft } = replicas.find("t");
  await cluster.run(checkpointer.checkpoint());
  journal.setCheckpoint(raft.replicaId, raft.appliedIndex, raft.appliedTerm);
}

export async function problemsOf(cluster: Several, kind: string) {
  await cluster.clock.advance(600);
  const [{ node } = assert.fail()] = cluster.running();
  const { problems } = await cluster.run(node.cluster.survey());
  return problems.filter((problem) => problem.kind === kind);
}

export function setAside(cluster: Several): string[] {
  const isKeeping = ({ node }: ReturnType<Several["server"]>) =>
    node.work.replicas.diverged.all.length > 0;
  return cluster.running().flatMap((server) => (isKeeping(server) ? [server.name] : []));
}

export async function expectOutvoted(
  cluster: Several,
  name: string,
  report: RegExp,
  records: string[],
) {
  await cluster.until(() => setAside(cluster).length > 0);
  await cluster.until(() => cluster.serves(name, "t") && cluster.isReplicated("t"));
  await cluster.append("t", "after");
  await cluster.clock.advance(ROUND_MS);
  assert.deepEqual(setAside(cluster), [name]);
  const [problem, ...others] = await problemsOf(cluster, "recordsLost");
  assert.deepEqual([problem?.nodeId, others], [cluster.server(name).id, []]);
  assert.match(problem?.message ?? "", report);
  assert.deepEqual(await problemsOf(cluster, "replicasDiffer"), []);
  for (const { node, failures } of cluster.running()) {
    assert.deepEqual(await cluster.run(readAll(node, "t")), [...records, "after"]);
    assert.deepEqual(failures, []);
  }
}

const STANDING_TAG = 4;

/** The servers do not compare their outcomes until the test's mocks are restored. */
export function withoutFingerprints(t: TestContext, cluster: Several): void {
  for (const { node } of cluster.running()) {
    const { peers } = node.work;
    const call = peers.callReplicas.bind(peers);
    t.mock.method(peers, "callReplicas", (...args: Parameters<typeof call>) =>
      args[1][0] === STANDING_TAG
        ? call(...args)
        : Promise.reject(new ProglogError("UNIMPLEMENTED", "The method is unknown")),
    );
  }
}
