import assert from "node:assert/strict";
import { decodePart } from "../../../../../src/archive/format/heads.ts";
import { DAY_MS } from "../../../../../src/base/units.ts";
import { decodeBlock } from "../../../../../src/storage/record-block.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { proglog } from "../command-line.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import { historiesOf, readEntries } from "./histories.ts";
import { inOwnSplitTopics } from "./splitter.ts";
import { insistOn } from "./topics.ts";

const TOPIC = `${UNWATCHED_PREFIX}split-expiring`;
const EXPIRED = "split: erased records expired in the archives";
const DIRS = [BACKUP_DIR, ARCHIVE_DIR];

/** Backups with this many days between them outlast the retention, and the steps of a removal. */
const [BACKUP_COUNT, DAYS_BETWEEN] = [7, 3];

/**
 * Erases keys that a parent has archived and a child has inherited, and lets weeks pass. Then no archive has them, and each still
 * restores the other keys. It must finish last.
 */
export const SPLIT_EXPIRY = inOwnSplitTopics([EXPIRED], { [TOPIC]: [1, 3] }, (world) => {
  const { archives, administratorToken, clock } = world.cluster;
  const host = world.cluster.addHost("expiry");
  const log = host.connect(administratorToken);
  const services = host.services(administratorToken);
  /** They precede the split, so no other record of any partition has them. */
  const erasedOffsets = new Set<number>();

  const backUp = async () => {
    for (const dir of DIRS)
      await world.insist(`back up to ${dir}`, async () => {
        const { exitCode, messages } = await proglog(world, host, ["backup", dir, TOPIC]);
        return exitCode === 0 ? undefined : messages;
      });
  };
  const findErased = () => {
    const node = world.cluster.machines.map((one) => world.cluster.nodeOf(one)).find(Boolean);
    const ids = node?.work.catalogue.state.partitionsOf(TOPIC).map(({ id }) => id) ?? [];
    return DIRS.flatMap((dir) =>
      [...archives.objectsOf(dir)].flatMap(([key, bytes]) => {
        if (!ids.some((id) => key.includes(`/topics/${id}/parts/`))) return [];
        const offsets = decodePart(bytes).flatMap((block) => [...decodeBlock(block).offsets]);
        return offsets.some((offset) => erasedOffsets.has(offset)) ? `${dir}/${key}` : [];
      }),
    );
  };

  return {
    async prepare() {
      for (let at = 0; at < 16; at += 1) {
        const key = `${at % 2 === 0 ? "kept" : "erased"}/${at}`;
        const { offset } = await log.topic(TOPIC).append({ key, value: key });
        if (at % 2 === 1) erasedOffsets.add(offset);
      }
      await backUp();
    },
    async run() {},
    async finish() {
      await backUp();
      assert.notDeepEqual(findErased(), [], "The archives never had the records");
      await insistOn(world, `erase keys of ${TOPIC}`, () =>
        services.log.deleteKeys({ topic: TOPIC, keyPrefix: Buffer.from("erased/"), erase: true }),
      );
      for (let left = BACKUP_COUNT; left >= 0; left -= 1) {
        await backUp();
        if (left > 0) clock.jumpWall(DAYS_BETWEEN * DAY_MS * 1_000);
      }
      assert.deepEqual(findErased(), [], "Erased records outlast the retention of the archives");
      const kept = historiesOf(await readEntries(world, log.topic(TOPIC), "kept/"));
      assert.equal(kept.size, erasedOffsets.size, `${TOPIC} has lost keys`);
      for (const [at, dir] of DIRS.entries()) {
        const copy = `${TOPIC}-copy-${at}`;
        const { exitCode, messages } = await proglog(world, host, [
          "restore",
          dir,
          TOPIC,
          `--as=${copy}`,
        ]);
        assert.equal(exitCode, 0, messages);
        const restored = await readEntries(world, log.topic(copy));
        assert.deepEqual(historiesOf(restored.filter(({ isDeletion }) => !isDeletion)), kept, copy);
      }
      world.count(EXPIRED);
    },
  };
});
