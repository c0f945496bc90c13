import assert from "node:assert/strict";
import { createClient } from "@connectrpc/connect";
import { LogService } from "../../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import { topicDir } from "../../../../../src/storage/layout.ts";
import { isRunning, type Machine } from "../../../../../src/testing/sim-machine.ts";
import type { ActorContext } from "../actor-context.ts";
import { REJOIN_US } from "../actors/replica-faults.ts";
import { collect } from "../collect.ts";
import { aroundSplits } from "./around-splits.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const PREFIX = "corruption/";

const COUNTS = {
  repaired: "split: corrupt record repaired",
  inherited: "split: corrupt record inherited",
};

interface Stored {
  readonly key: string;
  readonly value: string;
  readonly offset: number;
}

/** The same server has all corrupt files of a run. Every partition keeps two replicas, so one of them is always intact. */
const VICTIMS = new WeakMap<ActorContext, Machine>();

/** Corrupts records just before and during splits. Readers never notice, and every replica has each of its records again in the end. */
export const SPLIT_CORRUPTION = inEachSplitTopic(Object.values(COUNTS), (world, splitTopic) => {
  const { cluster } = world;
  const { name } = splitTopic;
  const host = cluster.addHost(`corruption-of-${name}`);
  const topic = host.connect(cluster.administratorToken).topic(name);
  const victim = VICTIMS.get(world) ?? world.pick(cluster.machines);
  VICTIMS.set(world, victim);
  const { transport } = host.connection(`http://${victim.address}`, cluster.administratorToken);
  const atVictim = createClient(LogService, transport);
  const stored: Stored[] = [];
  const corrupted = new Set<Stored>();
  let sentCount = 0;

  const append = async () => {
    sentCount += 1;
    const record = { key: `${PREFIX}${sentCount}`, value: `intact-${sentCount}-of-${name};` };
    const { value } = await world.attempt(() => topic.append(record));
    if (value) stored.push({ ...record, offset: value.offset });
  };
  /** The victim's segments that have these bytes. */
  const findAll = (text: string | Buffer) => {
    const { catalogue, replicas } = cluster.nodeOf(victim)?.work ?? {};
    const files = [...victim.disk.dump()].filter(([path]) => path.endsWith(".log"));
    return (catalogue?.state.partitionsOf(name) ?? []).flatMap(({ id }) =>
      files
        .filter(([path]) => path.startsWith(`${topicDir(id)}/`))
        .map(([path, bytes]) => ({
          path,
          at: Buffer.from(bytes).indexOf(text),
          replica: replicas?.get(id),
        }))
        .filter(({ at }) => at >= 0),
    );
  };
  const damagedOf = ({ value }: Stored) =>
    Buffer.concat([Buffer.of(~value.charCodeAt(0) & 0xff), Buffer.from(value.slice(1))]);
  /** As the scrubber, which would come much later. */
  const scrub = async (record: Stored) => {
    const found = findAll(damagedOf(record));
    await Promise.all(found.map(({ replica }) => replica?.machine.repair(record.offset)));
  };

  const corrupt = async () => {
    await world.sleep(0, 100);
    const sinceUs = world.nowUs - REJOIN_US;
    const isHealthy = (one: Machine) =>
      isRunning(one) && !cluster.wasIsolated(one.address, sinceUs);
    if (world.beforeServerFault || sinceUs < world.healthySinceUs) return;
    const intact = stored.filter((one) => !corrupted.has(one));
    if (intact.length === 0 || !cluster.machines.every(isHealthy)) return;
    const record = world.pick(intact);
    const found = findAll(record.value);
    if (found.length === 0) return;
    const { path, at, replica } = world.pick(found);
    const { divider, state } = replica?.machine ?? {};
    const [lineage, isShared] = [state?.lineage, divider?.isPending];
    world.trace(`corrupt ${record.value} in ${path} on ${victim.name}`);
    victim.disk.corrupt(path, at);
    corrupted.add(record);
    // Until then, a reader, the pruning or the cleaner may find it, or a seed may link it.
    const repairing = world.sleep(0, 1_000).then(() => scrub(record));
    world.beforeServerFault = Promise.race([repairing, world.sleep(3_000)]);
    await world.beforeServerFault;
    world.beforeServerFault = undefined;
    if (isShared || state?.lineage?.raftIndex !== lineage?.raftIndex) world.count(COUNTS.inherited);
  };

  return {
    async prepare() {
      for (let left = 6; left > 0; left -= 1) await append();
    },
    async run() {
      if (cluster.machines.length === 1) return;
      await Promise.all([
        world.repeat(500, 2_000, append),
        aroundSplits(world, splitTopic, 4_000, corrupt),
      ]);
    },
    async finish() {
      for (const record of corrupted) {
        await world.insist(`repair ${record.value}`, async () => {
          await scrub(record);
          const [damaged] = findAll(damagedOf(record));
          if (damaged !== undefined) return `${damaged.path} is still corrupt`;
          const request = {
            topic: name,
            key: Buffer.from(record.key),
            consistency: ReadConsistency.COMMITTED,
          };
          const { value, failure } = await world.attempt(() => atVictim.consume(request));
          if (failure !== undefined) return failure.message;
          const values = value.records.map((one) => `${Buffer.from(one.record?.value ?? [])}`);
          return `${values}` === record.value ? undefined : `${victim.name} has [${values}]`;
        });
        world.count(COUNTS.repaired);
      }
      await insistOn(world, `read ${name}`, async () => {
        const values = (await collect(topic.read())).map((record) => record.text());
        for (const { value } of stored)
          assert.equal(values.filter((one) => one === value).length, 1, `The copies of ${value}`);
      });
    },
  };
});
