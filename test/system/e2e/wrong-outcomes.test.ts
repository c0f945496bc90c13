// @tiers ci
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { ProblemKind } from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import { eventually, succeeds } from "../../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: a server that applies an entry wrongly is reported and repaired, and the majority's records stay. Method: one of
// three real servers misses a conflict, in one topic as the leader and in another as a follower.

const TOPICS = ["led", "followed"];
const toBytes = (text: string) => new TextEncoder().encode(text);
const recordOf = (key: string, value: string) => ({ key: toBytes(key), value: toBytes(value) });

async function readValues(node: ClusterNode, topic: string): Promise<string[]> {
  const { records } = await node.calls.log.consume({ topic, start: { case: "offset", value: 0n } });
  return records.map(({ record }) => new TextDecoder().decode(record?.value));
}

function writeFaultyExecutable(dir: string): string {
  const path = join(dir, "faulty");
  const fault = join(import.meta.dirname, "missed-conflicts.ts");
  const command = [process.execPath, "--import", fault, resolve("src/main.ts")];
  const quoted = command.map((word) => `'${word}'`).join(" ");
  writeFileSync(path, `#!/bin/sh\nexec ${quoted} "$@"\n`, { mode: 0o755 });
  return path;
}

test("a server that misses a conflict is outvoted, as the leader and as a follower", async (t) => {
  const dir = makeDirectory();
  const cluster = await ClusterProcesses.start({ dir, hasPings: false });
  t.after(() => cluster.close().finally(() => removeDirectory(dir)));
  const [sound, , faulty] = cluster.nodes;
  assert.ok(sound !== undefined && faulty !== undefined);
  await faulty.stop();
  faulty.executable = writeFaultyExecutable(dir);
  await cluster.restart(faulty);
  await cluster.whenSettled();
  for (const topic of TOPICS) await sound.calls.topics.createTopic({ topic });
  await cluster.whenSettled();

  const { log } = sound.calls;
  for (const topic of TOPICS) {
    const { id: serverId } = topic === "led" ? faulty : sound;
    const transfer = () => sound.calls.cluster.transferLeadership({ topic, serverId });
    await eventually(`the leader of ${topic}`, succeeds(transfer));
    await log.produce({ topic, records: [recordOf("seat", "anna")] });
    const { topic: { id: topicId } = assert.fail() } = await sound.calls.topics.getTopic({ topic });
    const condition = { unchangedKeys: [toBytes("seat")], unchangedSince: 0n, topicId };
    const late = log.produce({ topic, records: [recordOf("seat", "ben")], ...condition });
    await (topic === "led" ? late : assert.rejects(late, /changed/));
  }

  const reports = await eventually("two reports", async () => {
    const { problems } = await sound.calls.cluster.getStatus({});
    const kept = problems.filter(({ message }) => message.includes("Its files are in"));
    return kept.length === TOPICS.length && kept;
  });
  for (const { kind, serverId, message } of reports) {
    assert.deepEqual([kind, serverId], [ProblemKind.RECORDS_LOST, faulty.id]);
    assert.match(message, /differed from the majority.* offsets 1 to 1 wrongly/);
  }
  const metrics = await (await fetch(`http://${faulty.address}/metrics`)).text();
  assert.match(metrics, /^proglog_diverged_replicas(\{.*\})? 2$/m);
  const dirs = readdirSync(join(faulty.place.dataDir, "topics"));
  assert.equal(dirs.filter((name) => name.includes(".diverged-")).length, TOPICS.length);

  await cluster.whenSettled();
  for (const topic of TOPICS) {
    const append = () =>
      log.produce({ topic, records: [recordOf("next", "carl")], expectedNextOffset: 1n });
    await eventually(`an append to ${topic}`, succeeds(append));
    for (const node of cluster.nodes) {
      const read = async () => assert.deepEqual(await readValues(node, topic), ["anna", "carl"]);
      await eventually(`the majority's records on ${node.name}`, succeeds(read));
    }
  }
});
