import type { LogRecord } from "proglog";
import { createAdmin } from "proglog/admin";
import type { Feature } from "../actor-context.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";

/** The other checks rely on a group's progress never moving back, so the witness does not watch this topic. */
const TOPIC = `${UNWATCHED_PREFIX}replayed`;
const GROUP = "workers";

/**
 * An operator keeps moving a consumer group back while its jobs are running, retrying, blocked and delayed. Every job
 * must still be done, and after the earlier jobs of its key.
 */
export const MOVES: Feature = {
  counts: ["group moved back past unfinished jobs", "job replayed"],
  create(world) {
    const host = world.cluster.addHost("replayer");
    const log = host.connect(world.cluster.administratorToken);
    const admin = createAdmin(log);
    const { groups } = host.services(world.cluster.administratorToken);
    const stop = new AbortController();
    /** The acknowledged jobs that are not done, with their keys. A delayed job is not ordered by its offset. */
    const undone = new Map<number, { readonly key: string | undefined }>();
    const done = new Set<number>();
    let lastTarget = 0n;

    const insist = (what: string, call: () => Promise<unknown>) =>
      world.insist(what, async () => (await world.attempt(call)).failure?.message);

    let lastId = 0;
    const append = async () => {
      lastId += 1;
      const [id, key] = [lastId, `k${world.integer(1, 8)}`];
      const options = world.chance(0.1) ? { delay: world.integer(500, 4_000) } : {};
      const { value } = await world.attempt(() =>
        log.topic(TOPIC).append({ key, value: `${id}` }, options),
      );
      if (value && !done.has(id)) undone.set(id, { key: "delay" in options ? undefined : key });
    };

    const handle = async (record: LogRecord) => {
      const id = Number(record.text());
      const key = undone.get(id)?.key;
      const [earlier] = [...undone].find(([other, job]) => other < id && job.key === key) ?? [];
      if (key !== undefined && earlier !== undefined)
        world.report(`After a move back, job ${id} runs before job ${earlier} of its key`);
      await world.sleep(0, 100);
      if (done.has(id)) world.count("job replayed");
      else if (world.chance(0.15)) throw new Error("The handler fails");
      done.add(id);
      undone.delete(id);
    };

    const work = async () => {
      const group = log.topic(TOPIC).group(GROUP);
      while (!stop.signal.aborted) {
        await world.attempt(() => group.run(handle, { concurrency: 4, signal: stop.signal }));
        await world.sleep(100, 1_000);
      }
    };

    /** The targets rise, so that a request which arrives late cannot move the group forward. */
    const moveBack = async () => {
      const names = { topic: TOPIC, group: GROUP };
      const status = (await world.attempt(() => groups.getGroup(names))).value?.group?.status;
      const offset = (status?.position ?? 0n) - BigInt(world.integer(1, 4));
      if (status === undefined || offset < lastTarget) return;
      lastTarget = offset;
      await insist(`move back to offset ${offset}`, async () => {
        const moved = await groups.moveGroup({
          ...names,
          start: { case: "offset", value: offset },
        });
        if (moved.skippedRecords !== 0n)
          world.report(`A move back has skipped ${moved.skippedRecords} jobs`);
      });
      if (status.oldestOpenOffset < offset) world.count("group moved back past unfinished jobs");
    };

    let working: Promise<void> | undefined;
    return {
      prepare: () =>
        insist("create the replayed queue", () => log.createQueue(TOPIC, GROUP, { lease: 10_000 })),
      async run() {
        working = work();
        await Promise.all([world.repeat(100, 600, append), world.repeat(3_000, 9_000, moveBack)]);
      },
      async finish() {
        await world.insist("finish the jobs of the group that was moved back", async () => {
          const lag = (await world.attempt(() => admin.getGroup(TOPIC, GROUP))).value?.lag;
          if (lag === 0 && undone.size === 0) return undefined;
          return `the lag is ${lag}, and the jobs ${[...undone.keys()]} are not done`;
        });
        stop.abort();
        await working;
      },
    };
  },
};
