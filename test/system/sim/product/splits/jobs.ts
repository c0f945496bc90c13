import assert from "node:assert/strict";
import type { LogRecord } from "proglog";
import { inEachSplitTopic, insistOn, tracingLogger } from "./topics.ts";

const PREFIX = "jobs/";
const KEYS = Array.from({ length: 10 }, (_, at) => `${PREFIX}${at}`);
const GROUP = "jobs";
const CONCURRENCY = 12;

const COUNTS = {
  done: "split: job done",
  long: "split: job ran across a split",
  retried: "split: dead letter retried by its ID",
  canceled: "split: job canceled by its ID",
};

interface Job {
  readonly key: string;
  readonly isDelayed: boolean;
  /** It is undefined unless the append was acknowledged. */
  place?: { readonly partition: number; readonly offset: number };
  /** It fails this many more times. */
  failures: number;
  mayBeCanceled: boolean;
  isCanceled: boolean;
  isDone: boolean;
}

/**
 * A queue with a concurrency limit, whose jobs take long, fail, are delayed and are canceled. No lease ends during a run, so a job
 * that is done never runs again. Jobs are addressed only by what their appends returned.
 */
export const SPLIT_JOBS = inEachSplitTopic(Object.values(COUNTS), (world, { name, timesMs }) => {
  const host = world.cluster.addHost(`jobs-of-${name}`);
  const topic = host
    .connect(world.cluster.administratorToken, { logger: tracingLogger(world) })
    .topic(name);
  const { groups } = host.services(world.cluster.administratorToken);
  const group = topic.group(GROUP);
  const names = { topic: name, group: GROUP };
  const stop = new AbortController();
  const jobs: Job[] = [];
  const running = new Set<Job>();
  let working: Promise<unknown> | undefined;

  const append = async () => {
    const isDelayed = world.chance(0.15);
    const job: Job = {
      key: world.pick(KEYS),
      isDelayed,
      failures: world.chance(0.2) ? world.integer(1, 3) : 0,
      mayBeCanceled: false,
      isCanceled: false,
      isDone: false,
    };
    const record = { key: job.key, value: `${jobs.push(job) - 1}` };
    const options = isDelayed ? { delay: world.integer(500, 15_000) } : {};
    const { value } = await world.attempt(() => topic.append(record, options));
    if (value) job.place = { partition: value.partition ?? 0, offset: value.offset };
  };

  const checkStart = (job: Job, number: number, record: LogRecord) => {
    const what = `Job ${number} of ${name}`;
    if (job.isDone) world.report(`${what} runs again`);
    if (job.isCanceled) world.report(`${what} runs although it was canceled`);
    if ([...running].some(({ key }) => key === job.key))
      world.report(`${what} runs beside another one of its key`);
    if (running.size >= CONCURRENCY) world.report(`${what} exceeds the concurrency`);
    const isOpen = (one: Job) => one.place && !one.isDelayed && !one.isDone && !one.mayBeCanceled;
    if (jobs.slice(0, number).some((one) => one.key === job.key && isOpen(one)))
      world.report(`${what} overtakes an earlier one of its key`);
    const partition = record.originalPartition ?? record.partition ?? 0;
    const id = `${partition}-${record.originalOffset ?? record.offset}`;
    if (job.place && id !== `${job.place.partition}-${job.place.offset}`)
      world.report(`${what} has another ID, ${id}`);
  };

  const handle = async (record: LogRecord) => {
    if (!Buffer.from(record.key).toString().startsWith(PREFIX)) return;
    const number = Number(record.text());
    const job = jobs[number];
    assert.ok(job !== undefined);
    checkStart(job, number, record);
    const splitCount = timesMs.size;
    running.add(job);
    await world.sleep(0, world.chance(0.2) && !world.isEnding ? 6_000 : 100);
    running.delete(job);
    if (timesMs.size > splitCount) world.count(COUNTS.long);
    job.failures -= 1;
    if (job.failures >= 0) throw new Error("The handler fails");
    job.isDone = true;
    world.count(COUNTS.done);
  };

  const cancel = async () => {
    const job = jobs[jobs.length - world.integer(1, 20)];
    if (job?.place === undefined || job.isDone) return;
    const ref = `${job.place.partition}-${job.place.offset}`;
    job.mayBeCanceled = true;
    const options = { allGroups: job.isDelayed };
    await world.attempt(() => group.job(ref).cancel(options));
    const { value } = await world.attempt(() => group.job(ref).status());
    job.isCanceled = value?.state === "canceled";
    if (job.isCanceled) world.count(COUNTS.canceled);
  };

  const retryDeadLetters = async () => {
    const { value } = await world.attempt(() => groups.listAside(names));
    for (const { identity, offset } of value?.records ?? []) {
      const [partition = 0, appended = 0] = identity.split("-").map(Number);
      const request = { ...names, topic: `${name}~${partition}`, offsets: [offset] };
      // A delayed job is a dead letter at the offset of its copy.
      const { failure } = await world.attempt<unknown>(() =>
        appended === Number(offset) && timesMs.size > 0
          ? groups.retryAside(request)
          : group.job(identity).reschedule({ delay: 0 }),
      );
      if (failure === undefined) world.count(COUNTS.retried);
    }
  };

  return {
    async prepare() {
      const settings = {
        lease: { seconds: 600n },
        retryDelay: { seconds: 1n },
        maxAttempts: 2,
        maxConcurrency: CONCURRENCY,
      };
      await world.insist(`create the queue of ${name}`, async () => {
        const { failure } = await world.attempt(() => groups.createGroup({ ...names, settings }));
        return failure?.reason === "GROUP_EXISTS" ? undefined : failure?.message;
      });
    },
    async run() {
      const options = { concurrency: 2 * CONCURRENCY, signal: stop.signal };
      working = group.run(handle, options);
      world.spawn(working);
      await Promise.all([
        world.repeat(50, 500, append),
        world.repeat(1_000, 4_000, cancel),
        world.repeat(3_000, 12_000, retryDeadLetters),
      ]);
    },
    async finish() {
      await world.insist(`finish the jobs of ${name}`, async () => {
        await retryDeadLetters();
        const status = (await world.attempt(() => groups.getGroup(names))).value?.group?.status;
        const { asideRecords, blockedRecords, delayedRecords, lagRecords } = status ?? {};
        const left = [lagRecords, blockedRecords, asideRecords, delayedRecords];
        assert.ok(!status?.overtakenRecords, `Jobs of ${name} count as lost`);
        return left.some((count) => count === undefined || count > 0) ? `${left}` : undefined;
      });
      stop.abort();
      await working;
      for (const [number, { isDone, mayBeCanceled, place }] of jobs.entries()) {
        if (place === undefined) continue;
        assert.ok(isDone || mayBeCanceled, `Job ${number} of ${name} never ran`);
        if (number % 4 !== 0 && isDone) continue;
        await insistOn(world, `get a job of ${name}`, async () => {
          const { state } = await group.job(`${place.partition}-${place.offset}`).status();
          assert.equal(state, isDone ? "done" : "canceled", `Job ${number} of ${name}`);
        });
      }
    },
  };
});
