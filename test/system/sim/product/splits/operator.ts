import assert from "node:assert/strict";
import { createAdmin } from "proglog/admin";
import { KeyIndexMode } from "../../../../../src/gen/proglog/v1/topic_service_pb.ts";
import type { Feature } from "../actor-context.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import { atEachSplit, insistOnDeletion, knownCountOf, readEntries } from "./histories.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const UPDATED = "split: settings changed during a split";
const DELETED = "split: topic deleted during a split";

/** Changes settings during each split, on which the reads of the other actors must not depend. Every replica gets the last change. */
export const SPLIT_SETTINGS = inEachSplitTopic([UPDATED], (world, { name: topic, counts }) => {
  const { cluster } = world;
  const { topics } = cluster.addHost(`operator-of-${topic}`).services(cluster.administratorToken);
  /** No record comes near this limit. Each update has a new value. */
  let maxRecordBytes = 100_000;

  const update = async () => {
    await world.sleep(0, world.pick([20, 300]));
    maxRecordBytes += 1;
    const settings = {
      maxRecordBytes,
      compression: world.chance(0.5),
      prefixDelimiter: world.pick(["", "/"]),
      keyIndex: world.pick([KeyIndexMode.AUTO, KeyIndexMode.ON, KeyIndexMode.OFF]),
    };
    await insistOn(world, `update ${topic}`, () => topics.updateTopic({ topic, settings }));
    world.count(UPDATED);
  };
  const findOutdated = async () => {
    for (const machine of cluster.machines) {
      const work = cluster.nodeOf(machine)?.work;
      for (const { id, name } of work?.catalogue.state.partitionsOf(topic) ?? []) {
        const limit = work?.replicas.get(id)?.machine.state.settings.maxRecordBytes;
        if (limit !== maxRecordBytes) return `${name} on ${machine.name} has the limit ${limit}`;
      }
    }
    return undefined;
  };

  return {
    run: () => atEachSplit(world, topic, counts, update),
    finish: () => world.insist(`update all partitions of ${topic}`, findOutdated),
  };
});

/** Deletes a topic during its split, and creates it again. The new topic has none of its records, and in the end no file has. */
export const SPLIT_DELETIONS: Feature = {
  counts: [DELETED],
  create(world) {
    const { cluster } = world;
    const name = `${UNWATCHED_PREFIX}split-deleted`;
    const log = cluster.addHost(`operator-of-${name}`).connect(cluster.administratorToken);
    const admin = createAdmin(log);
    let round = 0;

    const splitAndDelete = async () => {
      const value = `round-${++round}-of-${name};`;
      await insistOn(world, `create ${name}`, () => admin.createTopic(name, { ifExists: "keep" }));
      const topic = cluster
        .addHost(`${name}-${round}`)
        .connect(cluster.administratorToken)
        .topic(name);
      assert.deepEqual(await readEntries(world, topic), [], `${name} has inherited records`);
      await insistOn(world, `append to ${name}`, () =>
        Promise.all([..."abcdef"].map((key) => topic.append({ key, value }))),
      );
      let isAnswered = false;
      const splitting = world
        .attempt(() => admin.addPartitions(name, 3))
        .then(() => {
          isAnswered = true;
        });
      while (!isAnswered && knownCountOf(world, name) === 1) await world.sleep(2);
      if (knownCountOf(world, name) > 1) world.count(DELETED);
      await world.sleep(0, world.pick([10, 200]));
      await insistOnDeletion(world, admin, name);
      await splitting;
    };
    const findFile = async () => {
      for (const { disk, name: server } of cluster.machines)
        for (const [path, bytes] of disk.dump())
          if (path.startsWith("topics/") && Buffer.from(bytes).includes(`-of-${name};`))
            return `${path} on ${server} has its records`;
      return undefined;
    };

    return {
      run: () => world.repeat(3_000, 9_000, splitAndDelete),
      finish: () => world.insist(`remove the files of ${name}`, findFile),
    };
  },
};
