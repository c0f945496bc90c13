import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { LogRecord } from "proglog";
import { partitionName, partitionOfKey } from "../../../../../src/base/partitions.ts";
import { ReadConsistency } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import type { Actor, ActorContext } from "../actor-context.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import { aroundSplits } from "./around-splits.ts";
import { inOwnSplitTopics } from "./splitter.ts";
import { insistOn, type SplitTopic, tracingLogger } from "./topics.ts";

const NAME = `${UNWATCHED_PREFIX}split-trimmed`;
const KEYS = Array.from({ length: 8 }, (_, at) => `trimmed/${at}`);
const NAMES = { topic: NAME, group: "holder" };
const AGE_MS = 3_000;

const COUNTS = {
  trimmed: "split: partition trimmed",
  expired: "split: record removed by retention",
  held: "split: expired record held by a group",
  overtaken: "split: cursor overtaken by a trim",
};

interface Sent {
  readonly key: string;
  readonly sentUs: number;
  /** It is undefined unless the append was acknowledged. */
  offset?: number;
  isDone: boolean;
  mayBeTrimmed: boolean;
  isTrimmed: boolean;
}

/**
 * A topic with retention by age, a consumer group that holds it and takes breaks, and trims at the time of splits. The other actors need
 * whole histories, so it has its own. A record is missing only if it was trimmed, or has expired and is done. A trimmed one never returns,
 * and a cursor skips none without an error. In the end, no file has any.
 */
export const SPLIT_RETENTION = inOwnSplitTopics(
  Object.values(COUNTS),
  { [NAME]: [1, 2, 4] },
  (world, [topic]) => retentionActor(world, topic ?? assert.fail()),
);

function retentionActor(world: ActorContext, splitTopic: SplitTopic): Actor {
  const { cluster } = world;
  const host = cluster.addHost(`retention-of-${NAME}`);
  const topic = host
    .connect(cluster.administratorToken, { logger: tracingLogger(world) })
    .topic(NAME);
  const { groups, log, topics } = host.services(cluster.administratorToken);
  const stop = new AbortController();
  const sent: Sent[] = [];
  let working: Promise<unknown> | undefined;

  const numberOf = (value: Uint8Array = Buffer.of()) =>
    Number(/\d+/.exec(`${Buffer.from(value)}`)?.[0]);
  const acknowledged = () => sent.filter(({ offset }) => offset !== undefined);
  const isOwed = (one: Sent) => !one.isDone && !one.mayBeTrimmed;
  const append = async () => {
    const flags = { isDone: false, mayBeTrimmed: false, isTrimmed: false };
    const one: Sent = { key: world.pick(KEYS), sentUs: world.nowUs, ...flags };
    const record = { key: one.key, value: `expiring-${sent.push(one) - 1}` };
    const { value } = await world.attempt(() => topic.append(record));
    if (value) one.offset = value.offset;
  };

  const handle = async (record: LogRecord) => {
    const number = numberOf(record.value);
    const one = sent[number] ?? assert.fail();
    const isOpen = (other: Sent) =>
      other.key === one.key && other.offset !== undefined && isOwed(other);
    if (sent.slice(0, number).some(isOpen))
      world.report(`Job ${number} of ${NAME} overtakes an earlier one of its key`);
    await world.sleep(0, world.chance(0.15) && !world.isEnding ? 3 * AGE_MS : 30);
    one.isDone = true;
  };

  /** The topic's number of partitions, as the most current replica of a partition has it. */
  const countIn = (partition: number) => {
    const counts = cluster.machines.map((machine) => {
      const { catalogue, replicas } = cluster.nodeOf(machine)?.work ?? {};
      const id = catalogue?.state.partitionsOf(NAME)[partition]?.id ?? -1;
      return replicas?.get(id)?.machine.state.settings.partitions ?? 1;
    });
    return Math.max(...counts);
  };
  const trim = async () => {
    const last = acknowledged().at(-world.integer(1, 12));
    if (last?.offset === undefined) return;
    const beforeOffset = last.offset;
    const partitionOf = ({ key }: Sent, count: number) =>
      partitionOfKey(Buffer.from(key), count) ?? 0;
    const count = countIn(0);
    const partition = partitionOf(last, count);
    const coveredAt = (at: number) =>
      sent.filter(
        (one) => (one.offset ?? 0) < beforeOffset && partitionOf(one, at) === partition % at,
      );
    for (const one of coveredAt(countIn(partition))) one.mayBeTrimmed = true;
    const name = count === 1 ? NAME : partitionName(NAME, partition);
    world.trace(`trim ${name} before ${beforeOffset}`);
    const request = { topic: name, beforeOffset: BigInt(beforeOffset) };
    if ((await world.attempt(() => topics.trimTopic(request))).failure) return;
    // A trim that names the topic covers all keys, or fails.
    for (const one of coveredAt(count === 1 ? 1 : (splitTopic.counts.at(-1) ?? 1)))
      one.isTrimmed ||= one.offset !== undefined;
    world.count(COUNTS.trimmed);
  };

  /** Reads up to the end. */
  const readFrom = async (from: string) => {
    const records: Sent[] = [];
    for (let cursor = from; ;) {
      const page = await log.consume({
        topic: NAME,
        cursor,
        consistency: ReadConsistency.LINEARIZABLE,
      });
      for (const { record } of page.records)
        records.push(sent[numberOf(record?.value)] ?? assert.fail());
      cursor = page.cursor;
      if (page.atEnd) return { records, cursor };
    }
  };
  const compare = async () => {
    const [before, trimmed] = [acknowledged(), sent.filter(({ isTrimmed }) => isTrimmed)];
    const { value } = await world.attempt(() => readFrom(""));
    if (value === undefined) return;
    const found = new Set(value.records);
    assert.equal(found.size, value.records.length, `${NAME} has a record twice`);
    for (const one of before) {
      const what = `Record ${sent.indexOf(one)} of ${NAME}`;
      const isExpired = one.sentUs + AGE_MS * 1_000 <= world.nowUs;
      if (found.has(one)) {
        assert.ok(!trimmed.includes(one), `${what} is read after its trim`);
        if (isExpired && !one.isDone) world.count(COUNTS.held);
      } else if (!one.mayBeTrimmed) {
        assert.ok(isExpired, `${what} was removed before it had expired`);
        assert.ok(one.isDone, `${what} was removed although a group holds it`);
        one.isTrimmed = true;
        if (!trimmed.includes(one)) world.count(COUNTS.expired);
      }
    }
  };

  /** The saved cursor, and the records that a reader with it has read or may lack. */
  let saved: { cursor: string; passed: Set<Sent> } | undefined;
  const resume = async () => {
    const before = acknowledged();
    const { value, failure } = await world.attempt(() => readFrom(saved?.cursor ?? ""));
    if (failure?.reason === "OFFSET_OUT_OF_RANGE" && saved !== undefined) {
      saved = undefined;
      world.count(COUNTS.overtaken);
    }
    if (value === undefined) return;
    const passed = new Set([...(saved?.passed ?? sent), ...value.records]);
    const skipped = before.filter((one) => !passed.has(one)).map((one) => sent.indexOf(one));
    assert.deepEqual(skipped, [], `A cursor of ${NAME} has skipped records`);
    saved = { cursor: value.cursor, passed };
  };

  const findRecord = () => {
    for (const machine of cluster.machines)
      for (const [path, bytes] of machine.disk.dump())
        if (path.startsWith("topics/") && Buffer.from(bytes).includes("expiring-"))
          return `${path} on ${machine.name} has records`;
    return undefined;
  };

  return {
    async prepare() {
      const settings = { retentionAge: durationFromMs(AGE_MS), maxSegmentRecords: 4 };
      await topics.updateTopic({ topic: NAME, settings });
      await groups.createGroup({
        ...NAMES,
        settings: { holdsRetention: true, lease: { seconds: 600n } },
      });
    },
    async run() {
      working = topic
        .group(NAMES.group)
        .run(handle, { concurrency: KEYS.length, signal: stop.signal });
      world.spawn(working);
      await Promise.all([
        world.repeat(50, 500, append),
        world.repeat(300, 2_000, compare),
        world.repeat(500, 8_000, resume),
        aroundSplits(world, splitTopic, 10_000, trim),
      ]);
    },
    async finish() {
      await world.insist(`finish the jobs of ${NAME}`, async () => {
        const owed = acknowledged().find(isOwed);
        return owed && `job ${sent.indexOf(owed)} is not done`;
      });
      await compare();
      await resume();
      await insistOn(world, `get the group of ${NAME}`, async () => {
        const lost = (await groups.getGroup(NAMES)).group?.status?.overtakenRecords ?? 0n;
        const { length } = sent.filter(({ mayBeTrimmed }) => mayBeTrimmed);
        assert.ok(lost <= length, `${lost} jobs count as lost, but only ${length} were trimmed`);
      });
      await world.insist(`remove all records of ${NAME}`, async () => findRecord());
      stop.abort();
      await working;
    },
  };
}
