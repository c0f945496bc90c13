import assert from "node:assert/strict";
import type { LogRecord } from "proglog";
import { aroundSplits } from "./around-splits.ts";
import { inEachSplitTopic, insistOn, tracingLogger } from "./topics.ts";

const PREFIX = "moves/";
const KEYS = Array.from({ length: 8 }, (_, at) => `${PREFIX}${at}`);
const GROUP = "moves";

const COUNTS = {
  replayed: "split: job replayed after a move",
  skipped: "split: job skipped by a move",
};

interface Job {
  readonly key: string;
  /** It is at most its append time, and above those of the earlier jobs that were acknowledged. */
  readonly sentUs: number;
  isAcknowledged: boolean;
  /** A run that begins after this time must succeed. It is undefined once one has, or a move has skipped the job. */
  owedSinceUs: number | undefined;
  isDone: boolean;
}

/**
 * Moves a consumer group of the whole topic to a time, above all when a split begins. The jobs from that time on run again in every
 * partition, in the order of their keys, and the skipped ones never run. The times rise, so a request that arrives late skips nothing.
 */
export const SPLIT_MOVES = inEachSplitTopic(Object.values(COUNTS), (world, splitTopic) => {
  const { name } = splitTopic;
  const { administratorToken } = world.cluster;
  const host = world.cluster.addHost(`moves-of-${name}`);
  const topic = host.connect(administratorToken, { logger: tracingLogger(world) }).topic(name);
  const { groups } = host.services(administratorToken);
  const names = { topic: name, group: GROUP };
  const jobs: Job[] = [];
  /** The job at the time of the last move, and that of the last one which has skipped all earlier jobs. */
  let [target, skippedEnd] = [0, 0];
  let stopWorker = async () => {};

  const isOwed = (job: Job) => job.isAcknowledged && job.owedSinceUs !== undefined;
  const append = async () => {
    const [key, sentUs] = [world.pick(KEYS), world.nowUs];
    const job = { key, sentUs, owedSinceUs: sentUs, isAcknowledged: false, isDone: false };
    const record = { key, value: `${jobs.push(job) - 1}` };
    job.isAcknowledged = !(await world.attempt(() => topic.append(record))).failure;
  };

  const handle = async (record: LogRecord) => {
    if (!Buffer.from(record.key).toString().startsWith(PREFIX)) return;
    const [number, startUs] = [Number(record.text()), world.nowUs];
    const job = jobs[number] ?? assert.fail();
    const earlier = jobs.slice(0, number).filter((one) => one.key === job.key && isOwed(one));
    if (number < skippedEnd && job.isAcknowledged)
      world.report(`Job ${number} of ${name} runs although a move has skipped it`);
    if (number >= target && earlier.some(({ isDone }) => !isDone))
      world.report(`After a move, job ${number} of ${name} overtakes an earlier one of its key`);
    await world.sleep(0, world.chance(0.2) && !world.isEnding ? 1_500 : 30);
    if (!job.isDone && world.chance(0.15)) throw new Error("The handler fails");
    // A delivery from before the move may arrive after it, and is no part of the replay.
    if (earlier.length === 0 && startUs >= (job.owedSinceUs ?? Number.POSITIVE_INFINITY)) {
      job.owedSinceUs = undefined;
      if (job.isDone) world.count(COUNTS.replayed);
    }
    job.isDone = true;
  };
  const startWorker = () => {
    const stop = new AbortController();
    const working = topic.group(GROUP).run(handle, { concurrency: 16, signal: stop.signal });
    world.spawn(working);
    stopWorker = async () => {
      stop.abort();
      await working;
    };
  };

  const moveTo = async (number: number, skipUnfinished: boolean) => {
    target = number;
    for (const [at, job] of jobs.entries()) job.owedSinceUs = at < number ? undefined : world.nowUs;
    const value = BigInt(Math.floor(jobs[number]?.sentUs ?? assert.fail()));
    const start = { case: "appendTimeUnixUs", value } as const;
    world.trace(`move the group of ${name} to job ${number}`);
    await insistOn(world, `move the group of ${name}`, () =>
      groups.moveGroup({ ...names, start, skipUnfinished }),
    );
  };
  const moveBack = async () => {
    const owed = jobs.findIndex((job) => job.owedSinceUs !== undefined && job.isAcknowledged);
    const last = owed < 0 ? jobs.length - 1 : owed;
    await moveTo(Math.max(target, last - world.integer(0, 8)), false);
  };
  const skip = async () => {
    await stopWorker();
    await world.sleep(0, 1_500);
    const number = jobs.length - 1;
    const count = jobs.slice(0, number).filter(isOwed).length;
    await moveTo(number, true);
    skippedEnd = number;
    if (count > 0) world.count(COUNTS.skipped, count);
    startWorker();
  };

  return {
    async prepare() {
      const settings = { lease: { seconds: 5n }, retryDelay: { seconds: 1n }, maxAttempts: 100 };
      await world.insist(`create the moved group of ${name}`, async () => {
        const { failure } = await world.attempt(() => groups.createGroup({ ...names, settings }));
        return failure?.reason === "GROUP_EXISTS" ? undefined : failure?.message;
      });
      await append();
    },
    async run() {
      startWorker();
      await Promise.all([
        world.repeat(100, 700, append),
        aroundSplits(world, splitTopic, 8_000, () => (world.chance(0.7) ? moveBack() : skip())),
      ]);
    },
    async finish() {
      await world.insist(`finish the moved group of ${name}`, async () => {
        const owed = jobs.findIndex(isOwed);
        if (owed >= 0) return `job ${owed} has not run since the last move`;
        const status = (await world.attempt(() => groups.getGroup(names))).value?.group?.status;
        return status?.lagRecords === 0n ? undefined : `the lag is ${status?.lagRecords}`;
      });
      await stopWorker();
    },
  };
});
