/** Members of a share group work through a backlog, while they and the leaders are killed. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ServerProcess } from "../../../../../bench/compare/server-process.ts";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { eventually } from "../../../../support/eventually.ts";
import { buildGo } from "../install.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { findLeaders } from "./requests.ts";

const NAME = "jobs";
const QUEUE = { topic: NAME, group: NAME };
const KEYS = Array.from({ length: 30 }, (_, at) => `key-${at}`);
const LEASE_MS = 4_000;
/** Covers the rounding and the drift of the servers' clocks. */
const CLOCK_ERROR_MS = 100;
/** The coordinator is killed first, and then the leader of each partition. */
const ROUNDS = 4;
/** The records that each key gets in a round. */
const ROUND_LENGTH = 20;
const PATIENCE = { deadlineMs: 180_000 };

export const SHARE_FAULTS_SUITE: Suite = {
  sizes: [3],
  async run(run) {
    await run.check("leaders and members are killed", async () => {
      const program = { command: [await buildGo("share-member")], version: "" };
      await withServers("share-faults", { size: run.size }, async (cluster, bootstrap) => {
        // All members append to one file, which therefore has their events in order.
        const members = Array.from(
          { length: ROUNDS },
          () => new ServerProcess(program, [bootstrap, NAME], cluster.dir),
        );
        const events = () =>
          readFileSync(join(cluster.dir, "output.log"), "utf8").split("\n").slice(0, -1);
        try {
          await workUnderFaults(cluster, members, () => events().length);
        } finally {
          await Promise.all(members.map((member) => member.kill()));
        }
        checkEvents(events());
      });
    });
  },
};

async function workUnderFaults(
  cluster: ClusterProcesses,
  members: readonly ServerProcess[],
  eventCount: () => number,
): Promise<void> {
  const node = cluster.nodes[0] ?? assert.fail();
  await node.calls.topics.createTopic({ topic: NAME, settings: { partitions: ROUNDS - 1 } });
  await cluster.whenSettled();
  const settings = { lease: { seconds: BigInt(LEASE_MS / 1_000) }, maxAttempts: 100 };
  await node.calls.groups.createGroup({ ...QUEUE, settings });
  for (const member of members) member.launch();
  for (const [round, member] of members.entries()) {
    const wanted = eventCount() + 4 * KEYS.length;
    const append = (key: string) => {
      const records = Array.from({ length: ROUND_LENGTH }, (_, at) => ({
        key: Buffer.from(key),
        value: Buffer.from(`${round * ROUND_LENGTH + at}`),
      }));
      return node.calls.log.produce({ topic: NAME, records });
    };
    await Promise.all(KEYS.map(append));
    await eventually("the members to work", async () => eventCount() >= wanted, PATIENCE);
    const leader = await eventually("a leader", async () => {
      const { controller, partitions } = await findLeaders(node.address, [NAME]);
      return cluster.nodes.find(({ address }) => address === [controller, ...partitions][round]);
    });
    member.assertRunning();
    await Promise.all([leader.kill(), member.kill()]);
    member.launch();
    await cluster.restart(leader);
    await cluster.whenSettled();
  }
  const isFinished = async () =>
    (await node.calls.groups.getGroup(QUEUE)).group?.status?.lagRecords === 0n;
  await eventually("the group to finish", isFinished, PATIENCE);
}

/** A stalled member may report a delivery late, so the checks use only bounds that hold at any speed. */
function checkEvents(lines: readonly string[]): void {
  const events = lines.map((line, at) => {
    const [kind, key, ...numbers] = line.split(" ");
    const [number, attempt = NaN, timeMs = NaN] = numbers.map(Number);
    return { record: `${key} ${number}`, kind, attempt, timeMs, at };
  });
  const byRecord = Map.groupBy(events, ({ record }) => record);
  let expiredCount = 0;
  for (const key of KEYS) {
    // No lease of a record can begin before this event, at which its predecessor was first accepted.
    let freed = { at: -1, timeMs: 0 };
    for (let number = 0; number < ROUNDS * ROUND_LENGTH; number += 1) {
      const record = `${key} ${number}`;
      const own = byRecord.get(record) ?? [];
      const deliveries = own
        .filter(({ kind }) => kind === "got")
        .sort((one, other) => one.attempt - other.attempt);
      let earliestMs = freed.timeMs - CLOCK_ERROR_MS;
      for (const [index, { at, attempt, timeMs }] of deliveries.entries()) {
        assert.ok(at > freed.at, `${record} was delivered before its predecessor was accepted`);
        assert.ok(
          timeMs >= earliestMs && attempt !== deliveries[index - 1]?.attempt,
          `${record} was delivered during another member's lease`,
        );
        if (own.some((one) => one.kind === "released" && one.attempt === attempt)) continue;
        earliestMs += LEASE_MS;
        if (index + 1 < deliveries.length) expiredCount += 1;
      }
      freed = own.find(({ kind }) => kind === "accepted") ?? assert.fail(`${record} was lost`);
    }
  }
  process.stdout.write(`# ${byRecord.size} records, ${expiredCount} expired leases\n`);
}
