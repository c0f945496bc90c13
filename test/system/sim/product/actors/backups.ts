import type { ActorContext, Feature } from "../actor-context.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import type { Host } from "../cluster.ts";
import { proglog } from "../command-line.ts";
import type { TopicHistory } from "../history.ts";
import { STANDING_TOPICS } from "../topics.ts";

/** Runs `proglog backup`, and notes in `ActorContext.saved` what it and the continuous archive have saved. */
export const BACKUPS: Feature = {
  counts: [
    "backup of all topics",
    "backup of one topic",
    "backup of a partitioned topic",
    "backup into the continuous archive",
    "continuous archive caught up",
  ],
  create(world) {
    const host = world.cluster.addHost("backup");

    const backUp = async () => {
      const dir = world.chance(0.15) ? ARCHIVE_DIR : BACKUP_DIR;
      const names = world.chance(0.6) ? [] : [world.pick(STANDING_TOPICS)];
      const fromUs = world.nowUs;
      const { exitCode, rows, messages } = await proglog(world, host, ["backup", dir, ...names]);
      const isOfAll = names.length === 0 && exitCode === 0;
      const saved: TopicHistory[] = [];
      for (const row of rows) {
        const topic = world.witness.topics.find(({ id }) => `${id}` === row["topicId"]);
        const { nextOffset = 0 } = topic?.before(fromUs) ?? {};
        if (topic === undefined || Number(row["nextOffset"]) < nextOffset) {
          world.report(`A backup lacks records below offset ${nextOffset}: ${JSON.stringify(row)}`);
          continue;
        }
        saved.push(topic);
        world.saved.push({ dir, topic, fromUs, byUs: world.nowUs, isOfAll });
      }
      if (exitCode !== 0) return;
      for (const { siblings, whole } of saved) {
        if (messages.includes(`Topic ${whole.name} was deleted during the backup`)) continue;
        const missing = siblings.find((one) => !saved.includes(one));
        if (missing !== undefined) world.report(`A backup has succeeded without ${missing}`);
        else if (siblings.length > 1) world.count("backup of a partitioned topic");
      }
      world.count(isOfAll ? "backup of all topics" : "backup of one topic");
      if (dir === ARCHIVE_DIR) world.count("backup into the continuous archive");
    };

    return {
      async run() {
        await Promise.all([
          world.repeat(1_000, 6_000, backUp),
          world.repeat(4_000, 10_000, async () => {
            await listArchive(world, host, ARCHIVE_DIR);
            await listArchive(world, host, BACKUP_DIR);
          }),
        ]);
      },
      async finish() {
        await world.insist("archive all records", async () => {
          await world.sleep(2_000);
          const ends = await listArchive(world, host, ARCHIVE_DIR);
          const behind = world.witness.usable.find(
            ({ id, now }) => (ends.get(id) ?? 0) !== now.nextOffset,
          );
          return behind && `the archive of ${behind} ends at ${ends.get(behind.id)}`;
        });
        world.count("continuous archive caught up");
      },
    };
  },
};

/** A backup that ends at an open transaction lacks the records behind it, so a restore may refuse its time. */
function mayEndAtOpen({ moments }: TopicHistory, endOffset: number, byUs: number): boolean {
  return moments.some(
    ({ timeUs, nextOffset, logEndOffset }) =>
      timeUs <= byUs && nextOffset === endOffset && logEndOffset > endOffset,
  );
}

/** Asks what an archive has. @returns the next offset of each topic, by its id */
async function listArchive(
  world: ActorContext,
  host: Host,
  dir: string,
): Promise<Map<number, number>> {
  const { rows } = await proglog(world, host, ["restore", dir, "--list"]);
  const ends = new Map<number, number>();
  for (const { topicId, timeUs, nextOffset } of rows) {
    const topic = world.witness.topics.find(({ id }) => `${id}` === topicId);
    if (topic === undefined || timeUs === undefined) continue;
    const [fromUs, byUs] = [Number(timeUs), Number(timeUs)];
    // Compaction or an erasure may remove a record that was in flight before the next backup reads it. A restore then refuses this time.
    const next = topic.entries.get(Number(nextOffset));
    const mayLackRecord = topic.mayHaveGaps && next !== undefined && next.timeUs <= byUs;
    // A backup saves the last partition after all others.
    const isBackupTime =
      !mayLackRecord &&
      topic.siblings.at(-1) === topic &&
      topic.siblings.every((one) =>
        rows.some(
          (row) =>
            row["topicId"] === `${one.id}` &&
            Number(row["timeUs"]) <= byUs &&
            !mayEndAtOpen(one, Number(row["nextOffset"]), byUs),
        ),
      );
    world.saved.push({ dir, topic, fromUs, byUs, isOfAll: false, isBackupTime });
    ends.set(topic.id, Number(nextOffset));
  }
  return ends;
}
