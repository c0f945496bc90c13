import type { LogRecord } from "proglog";
import { createAdmin } from "proglog/admin";
import type { ActorContext, Feature } from "../actor-context.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";

const GROUP = "workers";

const seconds = (count: number) => ({ seconds: BigInt(count) });

/** Each topic removes records within seconds, in another way. */
const REMOVALS = {
  erasure: { compactionMaxLag: seconds(2) },
  compaction: { compaction: true, compactionMaxLag: seconds(1), conflictWindowRecords: 1 },
  retention: { retentionAge: seconds(2), compactionMaxLag: seconds(2) },
  // No key is deleted here, so retention passes every dead letter.
  expiry: { retentionAge: seconds(2) },
  // The keys expire before their jobs have run, also the delayed ones.
  ttl: { keyTtl: seconds(1), compactionMaxLag: seconds(2) },
};

type Removal = keyof typeof REMOVALS;

const COUNTS = {
  late: (removal: string) => `law: job done long after ${removal} was due`,
  postponed: "law: erasure postponed for a job",
  retried: "law: dead letter retried",
  canceled: "law: dead letter canceled",
  kept: "law: dead letter listed below the first offset",
  trimmed: "law: job trimmed and counted",
};

/** By then, each of {@link REMOVALS} would have removed a job. */
const LATE_US = 5_000_000;

/**
 * Every acknowledged job of a group that holds retention runs, or ends by something that a user chose and that was counted.
 * The workers take long breaks and some jobs become dead letters, while keys are deleted and overwritten, and records expire.
 */
export const JOB_LAW: Feature = {
  counts: [
    ...Object.keys(REMOVALS).map(COUNTS.late),
    ...[COUNTS.postponed, COUNTS.retried, COUNTS.canceled, COUNTS.kept, COUNTS.trimmed],
  ],
  create(world) {
    const queues = Object.keys(REMOVALS).map((one) => lawfulQueue(world, one as Removal));
    const inAll = (step: "prepare" | "run" | "finish") => async () => {
      await Promise.all(queues.map((queue) => queue[step]()));
    };
    return { prepare: inAll("prepare"), run: inAll("run"), finish: inAll("finish") };
  },
};

function lawfulQueue(world: ActorContext, removal: Removal) {
  const name = `${UNWATCHED_PREFIX}${removal}`;
  const host = world.cluster.addHost(`law-${removal}`);
  const log = host.connect(world.cluster.administratorToken);
  const admin = createAdmin(log);
  const { groups, topics } = host.services(world.cluster.administratorToken);
  const names = { topic: name, group: GROUP };
  const acknowledged = new Map<number, { readonly offset: number; readonly timeUs: number }>();
  const done = new Set<number>();
  /** These fail until the operator has seen them as dead letters. */
  const failing = new Set<number>();
  const canceled = new Set<number>();
  let [lastId, trimmedTo, isFinished] = [0, 0, false];

  const insist = (what: string, call: () => Promise<unknown>) =>
    world.insist(`${what} of ${name}`, async () => (await world.attempt(call)).failure?.message);

  const append = async () => {
    const key = `k${world.integer(1, 6)}`;
    if (removal !== "expiry" && removal !== "ttl" && world.chance(0.2)) {
      await world.attempt(() => log.topic(name).append({ key, isDeletion: true }));
      return;
    }
    lastId += 1;
    const id = lastId;
    if (world.chance(0.08)) failing.add(id);
    // A tombstone cancels the delayed jobs of its key, so these have keys of their own.
    const options = world.chance(0.1) ? { delay: world.integer(500, 4_000) } : {};
    const record = { key: "delay" in options ? "delayed" : key, value: `${id}` };
    const { value } = await world.attempt(() => log.topic(name).append(record, options));
    if (value) acknowledged.set(id, { offset: value.offset, timeUs: world.nowUs });
  };

  const handle = async (record: LogRecord) => {
    if (record.isDeletion) return;
    const id = Number(record.text());
    await world.sleep(0, 100);
    if (failing.has(id)) throw new Error("The handler fails");
    done.add(id);
    const { timeUs = world.nowUs } = acknowledged.get(id) ?? {};
    if (world.nowUs - timeUs > LATE_US) world.count(COUNTS.late(removal));
  };

  const work = async () => {
    const group = log.topic(name).group(GROUP);
    while (!isFinished) {
      const shift = new AbortController();
      const running = world.attempt(() =>
        group.run(handle, { concurrency: 4, signal: shift.signal }),
      );
      await world.sleep(2_000, 6_000);
      shift.abort();
      await running;
      if (!world.isEnding) await world.sleep(1_000, 9_000);
    }
  };

  const resolveDeadLetters = async () => {
    const { value: topic } = await world.attempt(() => topics.getTopic({ topic: name }));
    const { value } = await world.attempt(() => admin.listDeadLetters(name, GROUP));
    for (const letter of value ?? []) {
      const id = Number(letter.record?.text() || undefined);
      if (letter.offset < (topic?.status?.firstOffset ?? 0)) world.count(COUNTS.kept);
      // A worker may have lost a tombstone too often, and a trim may have removed the record just now.
      const isKept = !Number.isInteger(id) || world.chance(0.7);
      if (isKept) failing.delete(id);
      else canceled.add(id);
      const call = isKept ? admin.retryDeadLetters : admin.skipDeadLetters;
      const { failure } = await world.attempt(() => call(name, GROUP, [letter]));
      if (failure === undefined) world.count(isKept ? COUNTS.retried : COUNTS.canceled);
    }
  };

  const trim = async () => {
    const { offset = 0 } = acknowledged.get(lastId - world.integer(5, 15)) ?? {};
    trimmedTo = Math.max(trimmedTo, offset);
    await world.attempt(() => topics.trimTopic({ topic: name, beforeOffset: BigInt(offset) }));
  };

  const erasureOf = async () => {
    const { value } = await world.attempt(() => admin.getTopic(name));
    return value?.keyErasure;
  };

  const watchErasure = async () => {
    if ((await erasureOf())?.waitingFor === "job") world.count(COUNTS.postponed);
  };

  let working: Promise<void> | undefined;
  return {
    async prepare() {
      await insist("create the topic", () =>
        topics.createTopic({ topic: name, settings: REMOVALS[removal] }),
      );
      const afterDeadLetter = world.pick(["block", "continue"] as const);
      await insist("create the queue", () =>
        log.createQueue(name, GROUP, { lease: 5_000, retryFor: 1_000, afterDeadLetter }),
      );
    },
    async run() {
      working = work();
      await Promise.all([
        world.repeat(200, 1_000, append),
        world.repeat(6_000, 20_000, resolveDeadLetters),
        world.repeat(1_000, 4_000, watchErasure),
        removal === "retention" && world.repeat(15_000, 40_000, trim),
      ]);
    },
    async finish() {
      let lostCount = 0;
      await world.insist(`finish the jobs of ${name}`, async () => {
        await resolveDeadLetters();
        const status = (await world.attempt(() => groups.getGroup(names))).value?.group?.status;
        if (status === undefined) return "the group is unavailable";
        lostCount = Number(status.overtakenRecords);
        const left = [status.lagRecords, status.asideRecords, status.delayedRecords];
        return left.some((count) => count === undefined || count > 0)
          ? `these numbers are left: ${left}`
          : undefined;
      });
      const missing = [...acknowledged].filter(([id]) => !done.has(id) && !canceled.has(id));
      const [lost] = missing.find(([, { offset }]) => offset >= trimmedTo) ?? [];
      if (lost !== undefined) world.report(`Job ${lost} of ${name} never ran`);
      else if (lostCount < missing.length)
        world.report(`Trims dropped ${missing.length} jobs of ${name}, and counted ${lostCount}`);
      else if (missing.length > 0) world.count(COUNTS.trimmed);
      await world.insist(`erase the deleted keys of ${name}`, async () => {
        const { waitingFor = "nothing" } = (await erasureOf()) ?? {};
        return waitingFor === "nothing" ? undefined : `it waits for ${waitingFor}`;
      });
      isFinished = true;
      await working;
    },
  };
}
