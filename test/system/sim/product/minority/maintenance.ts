import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { KIB, MIB } from "../../../../../src/base/units.ts";
import { topicDir } from "../../../../../src/storage/layout.ts";
import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import type { Check } from "./stage.ts";

/** The time within which a record must be gone, from its append or from the latest change of the faults. */
const BOUND_MS = 50_000;

/** A follower must first fall behind the journal, and the repair must not rescue the others. */
export const MAINTENANCE_FAULTY_MS = BOUND_MS + 30_000;

/** Each kind of maintenance removes the plain bytes of every record. Compaction and retention first wait for the archive. */
const SETTINGS = {
  compaction: {
    compression: false,
    compaction: true,
    compactionMaxLag: durationFromMs(1_000),
    conflictWindowRecords: 1,
  },
  retention: { compression: false, retentionAge: durationFromMs(3_000) },
  compression: { compression: true },
};

/** A few records fill a segment. */
const RECORD_BYTES = KIB;

/** More than a journal keeps for a follower that is behind, so that it needs snapshots. */
const BURST_BYTES = 10 * MIB;
const BURST_RECORD_BYTES = MIB / 4;

/** The servers without a fault compact, trim, compress and archive, whatever the state of the others. */
export const maintenance: Check = ({ world, faults, hosts, replicationFactor }) => {
  const { cluster } = world;
  const isHealthy = (machine: Machine) => faults.kindsAt(machine).length === 0;
  const services = () =>
    world
      .pick(cluster.machines.flatMap((one, at) => (isHealthy(one) ? (hosts[at] ?? []) : [])))
      .services(cluster.administratorToken);

  const hasOnDisk = (machine: Machine, topic: string, value: Buffer) => {
    const id = cluster.nodeOf(machine)?.work.catalogue.state.get(topic)?.id;
    return [...machine.disk.dump()].some(
      ([path, bytes]) =>
        id !== undefined &&
        path.startsWith(`${topicDir(id)}/`) &&
        Buffer.from(bytes).includes(value),
    );
  };

  const expectGone = async (work: string, topic: string, value: Buffer) => {
    await world.sleep(BOUND_MS);
    if (world.isEnding || faults.ageMs < BOUND_MS) return;
    for (const machine of cluster.machines.filter(isHealthy)) {
      if (hasOnDisk(machine, topic, value))
        world.report(`No ${work} for ${BOUND_MS} ms on ${machine.name} (${faults})`);
    }
    if (faults.kinds.length > 0) world.count("minority: maintenance checked");
  };

  const burstAfterFaults = async () => {
    const topic = `${UNWATCHED_PREFIX}bursts`;
    const settings = { ...SETTINGS.retention, replicationFactor };
    await services().topics.createTopic({ topic, settings });
    const records = [{ value: Buffer.alloc(BURST_RECORD_BYTES) }];
    let sentBytes = 0;
    await world.repeat(100, 200, async () => {
      if (faults.kinds.length === 0) sentBytes = 0;
      else if (sentBytes < BURST_BYTES) {
        const { failure } = await world.attempt(() => services().log.produce({ topic, records }));
        if (failure === undefined) sentBytes += BURST_RECORD_BYTES;
      }
    });
  };

  return Promise.all([
    burstAfterFaults(),
    ...Object.entries(SETTINGS).map(async ([work, own]) => {
      const topic = `${UNWATCHED_PREFIX}${work}`;
      const settings = { ...own, replicationFactor, maxSegmentBytes: 4 * RECORD_BYTES };
      await services().topics.createTopic({ topic, settings });
      let count = 0;
      await world.repeat(500, 1_000, async () => {
        count += 1;
        const value = Buffer.alloc(RECORD_BYTES, `<${count}>`);
        const records = [{ key: Buffer.from("key"), value }];
        const isSample = count % 4 === 0;
        const append = async () => {
          const { failure } = await world.attempt(() => services().log.produce({ topic, records }));
          if (failure === undefined && isSample) await expectGone(work, topic, value);
        };
        world.spawn(append());
      });
    }),
  ]);
};
