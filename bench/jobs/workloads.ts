/** The workloads, and how one turn of each is measured. */
import { setTimeout as sleep } from "node:timers/promises";
import { makeRandom } from "../../src/testing/random.ts";
import type { Settings } from "../compare/comparison.ts";
import type { Sample } from "../compare/results.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";
import type { Job, Queue } from "./queues.ts";

/** Also the number of jobs that may await a retry in one of proglog's partitions. */
const BACKLOG = 10_000;
const BULK = 1_000;
const SKEWED_KEY_COUNT = 1_000;
/** With handlers that wait, a turn is this many times longer, or it would mostly measure the start of the worker. */
const WAITING_TURNS = 3;
const TEXT = "x".repeat(60);

interface Turn extends Settings {
  /** A new, empty queue. */
  readonly queue: Queue;
  readonly serverPid: number;
}

export interface Workload {
  readonly id: string;
  readonly label: string;
  readonly isRetried?: true;
  readonly measure: (turn: Turn) => Promise<Sample>;
}

export const WORKLOADS: readonly Workload[] = [
  { id: "add-1", label: "Enqueue singly, one call in flight", measure: enqueue(1, 1) },
  { id: "add-64", label: "Enqueue singly, 64 calls in flight", measure: enqueue(1, 64) },
  { id: "add-bulk", label: "Enqueue 1,000 per call", measure: enqueue(BULK, 1) },
  { id: "work-1", label: "Process, concurrency 1", measure: drain({ concurrency: 1 }) },
  { id: "work-16", label: "Process, concurrency 16", measure: drain({}) },
  {
    id: "work-100",
    label: "Process, concurrency 100, handlers wait 10 ms",
    measure: drain({ concurrency: 100, waitMs: 10 }),
  },
  { id: "skewed", label: "Process, skewed keys", measure: drain({ isSkewed: true }) },
  { id: "some-fail", label: "Process, 2% fail", measure: drain({ failingShare: 0.02 }) },
  {
    id: "skewed-fail",
    label: "Process, skewed keys, 2% fail",
    measure: drain({ isSkewed: true, failingShare: 0.02 }),
  },
  { id: "all-fail", label: "Process, all fail", measure: drain({ failingShare: 1 }) },
  {
    id: "all-retried",
    label: "Process, all fail and await a retry",
    isRetried: true,
    measure: drain({ failingShare: 1 }),
  },
];

function enqueue(jobsPerCall: number, callsInFlight: number): Workload["measure"] {
  return async ({ queue, seconds, serverPid }) => {
    const endMs = performance.now() + seconds * 1_000;
    let count = 0;
    const next = (): Job => ({ key: `customer-${count++}`, fails: false, text: TEXT });
    const produce = async () => {
      while (performance.now() < endMs) {
        if (jobsPerCall === 1) await queue.add(next());
        else await queue.addAll(Array.from({ length: jobsPerCall }, next));
      }
    };
    const stopMeter = startMeter(serverPid);
    await Promise.all(Array.from({ length: callsInFlight }, produce));
    const sample = stopMeter(count);
    await expectUnfinished(queue, count);
    return sample;
  };
}

/** Works on a backlog until it is empty or the time is over. The time includes the start and the stop of the worker. */
function drain({
  concurrency = 16,
  isSkewed = false,
  failingShare = 0,
  waitMs = 0,
}): Workload["measure"] {
  return async ({ queue, seconds, scale, serverPid }) => {
    const random = makeRandom(1);
    const jobs = Array.from({ length: BACKLOG * scale }, (_, at) => ({
      key: `customer-${isSkewed ? Math.floor(SKEWED_KEY_COUNT ** random()) : at}`,
      fails: random() < failingShare,
      text: TEXT,
    }));
    for (let at = 0; at < jobs.length; at += BULK) await queue.addAll(jobs.slice(at, at + BULK));

    const ended = Promise.withResolvers<void>();
    const timer = setTimeout(ended.resolve, seconds * 1_000 * (waitMs > 0 ? WAITING_TURNS : 1));
    let count = 0;
    const stopMeter = startMeter(serverPid);
    await queue.work(concurrency, ended.promise, async ({ fails }) => {
      if (waitMs > 0) await sleep(waitMs);
      if (++count === jobs.length) ended.resolve();
      if (fails) throw queue.failure(`Order ${count} not found`);
    });
    clearTimeout(timer);
    const sample = stopMeter(count);
    await expectUnfinished(queue, queue.isRetried ? jobs.length : jobs.length - count);
    return sample;
  };
}

/** A job counts only if the server has stored it, or its outcome. */
async function expectUnfinished(queue: Queue, expected: number): Promise<void> {
  const found = await queue.countUnfinished();
  if (found !== expected) throw new Error(`${found} jobs are unfinished, not ${expected}`);
}

function startMeter(serverPid: number): (jobCount: number) => Sample {
  const serverSeconds = cpuSecondsOf(serverPid);
  const usage = process.cpuUsage();
  const startMs = performance.now();
  return (jobCount) => {
    if (jobCount === 0) throw new Error("No job was processed in time");
    const { user, system } = process.cpuUsage(usage);
    return {
      perSecond: (jobCount * 1_000) / (performance.now() - startMs),
      serverUs: ((cpuSecondsOf(serverPid) - serverSeconds) * 1e6) / jobCount,
      clientUs: (user + system) / jobCount,
    };
  };
}
