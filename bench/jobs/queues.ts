/** The two client libraries behind one interface. */
import { createRequire } from "node:module";
import { join } from "node:path";
import { connect, PermanentError } from "proglog";
import { createAdmin } from "proglog/admin";

export type Job = { readonly key: string; readonly fails: boolean; readonly text: string };

export interface Queue {
  /** Whether a job that has failed is retried, with a delay that starts at one second. */
  readonly isRetried: boolean;
  add(job: Job): Promise<unknown>;
  addAll(jobs: readonly Job[]): Promise<unknown>;
  /** Runs a worker until `ended` resolves, and then stops it gracefully. */
  work(
    concurrency: number,
    ended: Promise<void>,
    handle: (job: Job) => Promise<void>,
  ): Promise<void>;
  /** The error with which a handler fails its job. */
  failure(message: string): Error;
  /** The jobs that have neither succeeded nor failed permanently. */
  countUnfinished(): Promise<number>;
  /** Deletes the queue, and closes its connections. */
  discard(): Promise<void>;
}

export type OpenQueue = (address: string, isRetried: boolean) => Promise<Queue>;

const NAME = "jobs";
const GROUP = "workers";

export const openProglog: OpenQueue = async (address, isRetried) => {
  // BullMQ does not log failures either.
  const log = connect(`http://${address}`, { logger: { warn() {}, error() {} } });
  const admin = createAdmin(log);
  const topic = await log.createQueue(NAME, GROUP, { afterDeadLetter: "continue" });
  const recordOf = (job: Job) => ({ key: job.key, value: job });
  return {
    isRetried,
    add: (job) => topic.append(recordOf(job)),
    addAll: (jobs) => topic.appendAll(jobs.map(recordOf)),
    work(concurrency, ended, handle) {
      const stop = new AbortController();
      void ended.then(() => stop.abort());
      const options = { concurrency, signal: stop.signal };
      return topic.group(GROUP).run((record) => handle(record.json() as Job), options);
    },
    failure: (message) => (isRetried ? new Error(message) : new PermanentError(message)),
    countUnfinished: async () => (await admin.getGroup(NAME, GROUP)).lag,
    async discard() {
      await admin.deleteTopic(NAME);
      await log.close();
    },
  };
};

/** The parts of BullMQ that are used here. Its own types are not installed when this file is checked. */
interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    waitUntilReady(): Promise<unknown>;
    add(name: string, data: Job): Promise<unknown>;
    addBulk(jobs: readonly { name: string; data: Job }[]): Promise<unknown>;
    getJobCountByTypes(...types: string[]): Promise<number>;
    obliterate(): Promise<void>;
    close(): Promise<void>;
  };
  Worker: new (
    name: string,
    handle: (job: { data: Job }) => Promise<void>,
    options: object,
  ) => { close(): Promise<void> };
}

/** @param dir the directory in which BullMQ is installed */
export function loadBullMq(dir: string): OpenQueue {
  const bullMq: BullMq = createRequire(join(dir, "package.json"))("bullmq");
  return async (address, isRetried) => {
    const [host, port] = address.split(":");
    const connection = { host, port: Number(port) };
    const retries = { attempts: 20, backoff: { type: "exponential", delay: 1_000 } };
    const defaultJobOptions = isRetried ? retries : {};
    const queue = new bullMq.Queue(NAME, { connection, defaultJobOptions });
    await queue.waitUntilReady();
    return {
      isRetried,
      add: (job) => queue.add("job", job),
      addAll: (jobs) => queue.addBulk(jobs.map((data) => ({ name: "job", data }))),
      async work(concurrency, ended, handle) {
        const options = { connection, concurrency };
        const worker = new bullMq.Worker(NAME, ({ data }) => handle(data), options);
        await ended;
        await worker.close();
      },
      failure: (message) => new Error(message),
      countUnfinished: () => queue.getJobCountByTypes("waiting", "active", "delayed"),
      async discard() {
        await queue.obliterate();
        await queue.close();
      },
    };
  };
}
