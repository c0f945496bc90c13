// @tiers ci release
// @runtimes bun

// Goal: a split that meets a full disk or a corrupt replica finishes by itself once that has ended, and a trim that it overtakes does
// not succeed in part. Method: simulated servers, whose files are searched.

import assert from "node:assert/strict";
import { test } from "node:test";
import { LastUploads } from "../../../src/cluster/backup/last-uploads.ts";
import { CHECKPOINT_NAME, topicDir } from "../../../src/storage/layout.ts";
import { Divider } from "../../../src/topics/cleanup/divider.ts";
import { GroupsHandle } from "../../../src/topics/groups-handle.ts";
import { PartitionHandle } from "../../../src/topics/partition-handle.ts";
import { SeedPause } from "../../../src/topics/replica/seed-pause.ts";
import { isAtLeast } from "../../support/tier.ts";
import { failsWith, filesWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";
import { collect } from "./product/collect.ts";

const TOPIC = { topic: "chat" };
const KEYS = Array.from({ length: 20 }, (_, at) => `user/${100 + at}`);

async function createChat({ cluster, log, rpc }: PartitionedClients) {
  const settings = { replicationFactor: cluster.machines.length, maxSegmentRecords: 8 };
  await rpc.topics.createTopic({ ...TOPIC, settings });
  await rpc.groups.createGroup({ ...TOPIC, group: "g", settings: { holdsRetention: false } });
  for (const key of KEYS) await log.topic("chat").append({ key, value: `secret-of-${key}` });
  const replicas = (machines = cluster.machines) =>
    machines
      .flatMap((machine) => cluster.nodeOf(machine)?.work.replicas.list() ?? [])
      .filter(({ entry }) => entry.name.startsWith("chat"));
  return {
    replicas,
    split: () => rpc.topics.addPartitions({ ...TOPIC, partitions: 2 }),
    isSplit: () =>
      replicas().length === 2 * cluster.machines.length &&
      replicas().every(({ machine: { state } }) => state.lineage && !state.isSplitUnfinished),
  };
}

for (const serverCount of isAtLeast("release") ? [1, 3] : [1]) {
  for (const step of ["seed", "pruning"])
    test(`retention continues after a full disk at the ${step} (servers: ${serverCount})`, (t) =>
      simulated(
        1,
        1,
        async (world) => {
          const { machines } = world.cluster;
          const chat = await createChat(world);
          await world.rpc.topics.updateTopic({
            ...TOPIC,
            settings: { retentionAge: { seconds: 15n } },
          });
          const fill = () => {
            for (const machine of machines) if (!machine.isDiskFaulty) machine.setRoom(0);
          };
          const { begin } = SeedPause.prototype;
          const { prune } = GroupsHandle.prototype;
          if (step === "seed")
            t.mock.method(SeedPause.prototype, "begin", function (this: SeedPause, count: number) {
              fill();
              begin.call(this, count);
            });
          else
            t.mock.method(GroupsHandle.prototype, "prune", function (this: GroupsHandle) {
              fill();
              return prune.call(this);
            });
          const splitting = Promise.allSettled([chat.split()]);
          await world.sleep(25_000);
          assert.ok(machines.every((machine) => machine.isDiskFaulty));
          const inSegments = () =>
            filesWith(world, "secret-of-").filter((path) => path.includes("topics/"));
          // Pruning and trims are accepted on a full disk, but a replica that waits for its seed applies nothing.
          if (serverCount === 1) assert.equal(inSegments().length > 0, step === "seed");
          for (const machine of machines) machine.setRoom(undefined);
          await splitting;
          await world.until(() => chat.isSplit() && inSegments().length === 0);
          for (const key of KEYS) await world.log.topic("chat").append({ key, value: "later" });
        },
        serverCount,
      ));
}

for (const name of isAtLeast("release") ? ["chat~0", "chat~1"] : ["chat~1"])
  test(`the cleaning and an erasure continue when the corrupt replica of ${name} is replaced`, (t) =>
    simulated(2, 1, async (world) => {
      const [victim = assert.fail()] = world.cluster.machines;
      const chat = await createChat(world);
      const { mock } = t.mock.method(Divider.prototype, "begin", async () => undefined);
      await chat.split();
      await world.sleep(2_000);
      const { entry, checkpointer } =
        chat.replicas([victim]).find((one) => one.entry.name === name) ?? assert.fail();
      await checkpointer.checkpoint();
      victim.kill();
      victim.disk.corrupt(`${topicDir(entry.id)}/${CHECKPOINT_NAME}`, 40);
      mock.restore();
      const warnings: string[] = [];
      world.cluster.onWarning = (message) => warnings.push(message);
      victim.start();

      const erased = KEYS.slice(0, 4);
      for (const key of erased) {
        const request = { ...TOPIC, key: Buffer.from(key), erase: true };
        await world.rpc.log.deleteKeys(request, { timeoutMs: 120_000 });
        assert.deepEqual(filesWith(world, `secret-of-${key}`), []);
      }
      await world.until(chat.isSplit);
      assert.ok(warnings.some((message) => message.startsWith("Replacing a corrupt replica")));
      for (const key of KEYS.slice(erased.length)) {
        const paths = filesWith(world, `secret-of-${key}`).filter((path) =>
          path.includes("topics/"),
        );
        assert.equal(paths.length, 3, key);
      }
    }));

for (const step of ["upload", "proposal"])
  test(`a trim that names a topic fails if that is split during its ${step}`, (t) =>
    simulated(
      3,
      1,
      async (world) => {
        const chat = await createChat(world);
        const split = async () => {
          await chat.split();
          await world.until(chat.isSplit);
        };
        const { trim } = PartitionHandle.prototype;
        if (step === "upload")
          t.mock.method(LastUploads.prototype, "beforeTrim", split, { times: 1 });
        else
          t.mock.method(
            PartitionHandle.prototype,
            "trim",
            async function (this: PartitionHandle, offset: number) {
              await split();
              return await trim.call(this, offset);
            },
            { times: 1 },
          );
        const request = { ...TOPIC, beforeOffset: BigInt(KEYS.length) };
        await failsWith(
          world.rpc.topics.trimTopic(request, { timeoutMs: 60_000 }),
          "PARTITION_REQUIRED",
        );
        if (step === "upload")
          assert.equal((await collect(world.log.topic("chat").read())).length, KEYS.length);
      },
      1,
    ));
