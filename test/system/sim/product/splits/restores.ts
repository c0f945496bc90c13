import assert from "node:assert/strict";
import { createAdmin } from "proglog/admin";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { ARCHIVE_INTERVAL_MS } from "../cluster.ts";
import { collect } from "../collect.ts";
import { proglog } from "../command-line.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const PREFIX = "restores/";
const KEYS = Array.from({ length: 12 }, (_, at) => `${PREFIX}${at}`);

/** The end of a millisecond, because the library rounds append times down. */
function endOf(timeMs: number): string {
  return new Date(timeMs).toISOString().replace("Z", "999Z");
}

/** Backs up under faults, and restores each number of partitions from the backups and from the continuous archive. */
export const SPLIT_RESTORES = inEachSplitTopic(
  ["split: restored from the archive", "split: restored from a backup"],
  (world, { name, timesMs }) => {
    const host = world.cluster.addHost(`restores-of-${name}`);
    const log = host.connect(world.cluster.administratorToken);
    const admin = createAdmin(log);
    let sentCount = 0;

    const append = async () => {
      sentCount += 1;
      const record = { key: world.pick(KEYS), value: `${sentCount}` };
      await world.attempt(() => log.topic(name).append(record));
    };
    const backUp = () => proglog(world, host, ["backup", BACKUP_DIR, name]);
    const insistOnBackup = () =>
      world.insist(`back up ${name}`, async () => {
        const { exitCode, messages } = await backUp();
        return exitCode === 0 ? undefined : messages;
      });
    /** The offsets, times and values of each key. */
    const historiesOf = async (topic: string, untilMs = Number.POSITIVE_INFINITY) => {
      const histories = KEYS.map((): string[] => []);
      await insistOn(world, `read ${topic}`, async () => {
        for (const record of await collect(log.topic(topic).read())) {
          const timeMs = record.time.getTime();
          const history = histories[KEYS.indexOf(Buffer.from(record.key).toString())];
          if (timeMs <= untilMs) history?.push(`${record.offset} ${timeMs} ${record.text()}`);
        }
      });
      return histories;
    };
    const checkRestore = async (dir: string, count: number, timeMs?: number) => {
      const copy = `${name}-at-${timeMs ?? "end"}-${dir === ARCHIVE_DIR ? "archive" : "backup"}`;
      // A cut would end the records before that time.
      const until = timeMs === undefined ? [] : [`--until=${endOf(timeMs)}`, "--ignore-cuts"];
      const words = ["restore", dir, name, `--as=${copy}`, ...until];
      const { exitCode, messages } = await proglog(world, host, words);
      assert.equal(exitCode, 0, messages);
      const { partitions = 1 } = (await admin.getTopic(copy)).settings;
      assert.equal(partitions, count, copy);
      assert.deepEqual(await historiesOf(copy), await historiesOf(name, timeMs), copy);
      await insistOn(world, `delete ${copy}`, () => admin.deleteTopic(copy));
      world.count(`split: restored from ${dir === ARCHIVE_DIR ? "the archive" : "a backup"}`);
    };

    return {
      async prepare() {
        await append();
        await insistOnBackup();
        // Without a state from before the first split, a restore from the archive has the later partitions.
        await world.sleep(2 * ARCHIVE_INTERVAL_MS);
      },
      async run() {
        await Promise.all([
          world.repeat(100, 1_000, append),
          world.repeat(5_000, 40_000, async () => void (await backUp())),
        ]);
      },
      async finish() {
        await insistOnBackup();
        // Several rounds of the archiver.
        await world.sleep(20_000);
        for (const dir of [ARCHIVE_DIR, BACKUP_DIR]) {
          for (const [count, timeMs] of [...timesMs].slice(0, -1))
            await checkRestore(dir, count, timeMs);
          await checkRestore(dir, Math.max(...timesMs.keys()));
        }
      },
    };
  },
);
