import type { LogRecord } from "proglog";
import { inEachSplitTopic, tracingLogger } from "./topics.ts";

const PREFIX = "crashes/";
const KEYS = Array.from({ length: 8 }, (_, at) => `${PREFIX}${at}`);
const GROUP = "crashes";

const COUNTS = {
  crashed: "split: worker crashed",
  inherited: "split: job of a crashed worker ran again in another partition",
};

interface Job {
  readonly key: string;
  isAcknowledged: boolean;
  isDone: boolean;
  /** The partition that has delivered it last. */
  partition?: number;
}

/**
 * A queue without limits, whose worker gets batches and crashes, above all when a split begins. Its leases expire, so a job may run
 * again, but none is lost or overtaken. It uses Kafka's topic, where transactions stay open for long.
 */
export const SPLIT_CRASHES = inEachSplitTopic(
  Object.values(COUNTS),
  (world, { name, timesMs }) => {
    const { cluster } = world;
    const host = cluster.addHost(`crashes-of-${name}`);
    const topic = host.connect(cluster.administratorToken).topic(name);
    const { groups } = host.services(cluster.administratorToken);
    const names = { topic: name, group: GROUP };
    const jobs: Job[] = [];
    let workerCount = 0;
    let kill = () => {};

    const append = async () => {
      const job: Job = { key: world.pick(KEYS), isAcknowledged: false, isDone: false };
      const record = { key: job.key, value: `${jobs.push(job) - 1}` };
      job.isAcknowledged = !(await world.attempt(() => topic.append(record))).failure;
    };

    const replaceWorker = () => {
      kill();
      workerCount += 1;
      const worker = cluster.addProcess(`worker-${workerCount}-of-${name}`);
      kill = worker.kill;
      const handle = async (record: LogRecord) => {
        const number = Number(record.text());
        const job = Buffer.from(record.key).toString().startsWith(PREFIX) && jobs[number];
        if (!job || worker.host.port.isOver) return;
        const isOpen = (one: Job) => one.key === job.key && one.isAcknowledged && !one.isDone;
        if (jobs.slice(0, number).some(isOpen))
          world.report(`Job ${number} of ${name} overtakes an earlier one of its key`);
        const partition = record.partition ?? 0;
        if (partition !== (job.partition ?? partition)) world.count(COUNTS.inherited);
        job.partition = partition;
        await world.sleep(0, world.chance(0.4) && !world.isEnding ? 4_000 : 50);
        if (worker.host.port.isOver) await new Promise(() => {});
        job.isDone = true;
      };
      const log = worker.host.connect(cluster.administratorToken, {
        logger: tracingLogger(world),
        waitForServer: true,
      });
      world.spawn(log.topic(name).group(GROUP).run(handle, { concurrency: KEYS.length }));
    };

    let splitCount = 0;
    const crashSometimes = async () => {
      const isSplitting = timesMs.size > splitCount;
      splitCount = timesMs.size;
      if (!world.chance(isSplitting ? 0.7 : 0.02)) return;
      replaceWorker();
      world.count(COUNTS.crashed);
    };

    return {
      async prepare() {
        const settings = { lease: { seconds: 3n }, maxAttempts: 100 };
        await world.insist(`create the queue of ${name}`, async () => {
          const { failure } = await world.attempt(() => groups.createGroup({ ...names, settings }));
          return failure?.reason === "GROUP_EXISTS" ? undefined : failure?.message;
        });
      },
      async run() {
        replaceWorker();
        await Promise.all([world.repeat(50, 600, append), world.repeat(100, 400, crashSometimes)]);
      },
      async finish() {
        await world.insist(`finish the jobs of ${name}`, async () => {
          const open = jobs.findIndex(({ isAcknowledged, isDone }) => isAcknowledged && !isDone);
          if (open >= 0) return `job ${open} is not done`;
          const status = (await world.attempt(() => groups.getGroup(names))).value?.group?.status;
          return status?.lagRecords === 0n ? undefined : `the lag is ${status?.lagRecords}`;
        });
        kill();
      },
    };
  },
  ({ isForKafka }) => isForKafka,
);
