import type { Feature } from "../actor-context.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { proglog } from "../command-line.ts";
import { CutDrill } from "../cuts/drill.ts";
import { STANDING_TOPICS } from "../topics.ts";

/** Delays the calls of consistent cuts, and restores all topics together to a new cluster while the pipelines run. */
export const CUTS: Feature = {
  counts: [
    ...["offset restored with its output", "settlement restored with its output"],
    ...[
      `cut of ${ARCHIVE_DIR} restored`,
      `cut of ${BACKUP_DIR} restored`,
      "cut restored with --until",
    ],
  ].map((one) => `transactions: ${one}`),
  create(world) {
    const host = world.cluster.addHost("cuts");
    const drill = new CutDrill(world, STANDING_TOPICS);
    return {
      async run() {
        const beginUs = world.nowUs;
        world.cluster.onCutCall = () =>
          world.isEnding || !world.chance(0.15)
            ? undefined
            : world.sleep(1, world.pick([100, 400, 400, 1_500]));
        await world.repeat(0, 2_000, async () => {
          const dir = world.pick([ARCHIVE_DIR, ARCHIVE_DIR, BACKUP_DIR]);
          const untilUs = world.chance(0.4) ? world.integer(beginUs, world.nowUs) : undefined;
          if ((await drill.run(dir, untilUs)) === undefined) return;
          world.count(`transactions: cut of ${dir} restored`);
          if (untilUs !== undefined) world.count("transactions: cut restored with --until");
        });
      },
      async finish() {
        const beginUs = world.nowUs;
        let messages = "";
        // After a slow cut, a server refuses the next one for longer than the model's short `--timeout`.
        await world.insist("take a cut", async () => {
          ({ messages } = await proglog(world, host, ["backup", BACKUP_DIR]));
          return messages.includes("another one has just been taken") ? messages : undefined;
        });
        if (((await drill.run(BACKUP_DIR)) ?? 0) < beginUs)
          world.report(`The cut of a backup without faults cannot be restored: ${messages}`);
        if ((await drill.run(ARCHIVE_DIR)) === undefined)
          world.report("The continuous archive has no cut that can be restored");
      },
    };
  },
};
