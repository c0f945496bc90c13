import { decodePart } from "../../../../../src/archive/format/heads.ts";
import { DAY_MS } from "../../../../../src/base/units.ts";
import { remoteTopic } from "../../../../../src/cli/backup/backup-client.ts";
import { decodeBlock } from "../../../../../src/storage/record-block.ts";
import type { Feature } from "../actor-context.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { ARCHIVE_RETENTION_MS } from "../cluster.ts";
import { proglog } from "../command-line.ts";
import type { TopicHistory } from "../history.ts";

/** The time between two backups, of which two fit into the retention. */
const STEP_MS = 3 * DAY_MS;

/** Backups after the retention: they learn the time of the store, stop listing the data, and delete it. */
const LATE_STEPS = 4;

/**
 * Lets weeks pass at the end of a run, with a backup every few days. Within the retention the backups of the run can
 * still be restored. After it, no object of an archive has a record that its topic had removed.
 */
export const EXPIRY: Feature = {
  counts: ["deleted topic expired", "trimmed records expired", "compacted records expired"],
  create(world) {
    const host = world.cluster.addHost("expiry");
    const { clock, archives, administratorToken } = world.cluster;
    const admin = host.services(administratorToken);

    const backUp = async () => {
      for (const dir of [BACKUP_DIR, ARCHIVE_DIR]) {
        await world.insist(`back up to ${dir}`, async () => {
          const { exitCode, messages } = await proglog(world, host, ["backup", dir]);
          return exitCode === 0 ? undefined : messages;
        });
      }
    };

    const pass = async (steps: number) => {
      for (let step = 0; step < steps; step += 1) {
        clock.jumpWall(STEP_MS * 1_000);
        await backUp();
      }
    };

    const presentOffsets = async ({ name }: TopicHistory): Promise<Set<number>> => {
      const source = remoteTopic(admin.transport, name, admin.callOptions);
      const offsets = new Set<number>();
      await world.insist(`read ${name}`, async () => {
        try {
          const { startOffset, nextOffset } = await source.capture();
          for (let next = startOffset; next < nextOffset;) {
            const { block, endOffset } = await source.read(next, nextOffset);
            for (const offset of decodeBlock(block).offsets) offsets.add(offset);
            next = endOffset;
          }
          return undefined;
        } catch (error) {
          return `${error}`;
        }
      });
      return offsets;
    };

    /** @param present for each topic the offsets that may be in an archive; undefined: it was deleted */
    const findRemoved = (present: ReadonlyMap<TopicHistory, Set<number> | undefined>) => {
      const found = new Map<TopicHistory, string>();
      for (const dir of [BACKUP_DIR, ARCHIVE_DIR]) {
        const objects = archives.objectsOf(dir);
        for (const [topic, offsets] of present) {
          for (const [key, bytes] of objects) {
            if (!key.includes(`/topics/${topic.id}/`)) continue;
            const blocks = key.includes("/parts/") ? decodePart(bytes).map(decodeBlock) : [];
            const hasRemoved = blocks.some((block) =>
              block.offsets.some((at) => !offsets?.has(at)),
            );
            if (offsets === undefined || hasRemoved) found.set(topic, `${dir}/${key}`);
          }
        }
      }
      return found;
    };

    return {
      async run() {},
      async finish() {
        const present = new Map<TopicHistory, Set<number> | undefined>();
        for (const topic of world.witness.topics) {
          present.set(topic, topic.isDeleted ? undefined : await presentOffsets(topic));
        }
        await backUp();
        await pass(Math.floor(ARCHIVE_RETENTION_MS / STEP_MS));
        for (const actor of world.actors) await actor.beforeExpiry?.();
        const awaited = findRemoved(present);
        await pass(1 + LATE_STEPS);
        for (const [topic, key] of findRemoved(present)) {
          world.report(`${key} has data that ${topic} removed long before the retention`);
        }
        for (const topic of awaited.keys()) {
          if (present.get(topic) === undefined) world.count("deleted topic expired");
          else world.count(`${topic.isCompacted ? "compacted" : "trimmed"} records expired`);
        }
      },
    };
  },
};
