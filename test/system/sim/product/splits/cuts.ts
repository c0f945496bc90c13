import assert from "node:assert/strict";
import { partitionName } from "../../../../../src/base/partitions.ts";
import { printTime } from "../../../../../src/cli/time.ts";
import { Spare } from "../archive/spare.ts";
import { ARCHIVE_DIR } from "../archives.ts";
import { ARCHIVE_INTERVAL_MS } from "../cluster.ts";
import { proglog } from "../command-line.ts";
import { findCutUs, HOLD_US_MAX } from "../cuts/cut-check.ts";
import type { Entry } from "../history.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";
import { assertBeginning, atEachSplit, readEntries } from "./histories.ts";
import { inOwnSplitTopics } from "./splitter.ts";
import { tracingLogger } from "./topics.ts";

const INPUT = `${UNWATCHED_PREFIX}split-cut-input`;
const OUTPUT = `${UNWATCHED_PREFIX}split-cut-output`;
const PARTITIONS = { [INPUT]: [1, 2, 4], [OUTPUT]: [2, 4] };
const TOPICS = [INPUT, OUTPUT];
const GROUP = "pipeline";
const KEYS = Array.from({ length: 12 }, (_, at) => `cuts/${at}`);
const OUTPUT_COUNT = 2;
/** Other backups would add cuts that lack these topics. */
const OWN_DIR = "/backup-of-cuts";

const COUNTS = {
  archive: "split: cut of the archive restored",
  backup: "split: cut of a backup restored",
  earlier: "split: cut from before a split restored",
  settled: "split: settlement restored with its outputs",
};

/** What an archive had at some time, and the time to which it is restored. */
interface Drill {
  readonly dir: string;
  readonly kind: "archive" | "backup";
  readonly untilUs?: number;
  /** Nothing can have prevented a cut. */
  readonly needsCut?: boolean;
}

/**
 * A worker settles each input and appends its outputs in one transaction, while both topics are split. A restore to a cut has all
 * outputs of an input if its group will not get it again, and otherwise none.
 */
export const SPLIT_CUTS = inOwnSplitTopics(Object.values(COUNTS), PARTITIONS, (world) => {
  const { cluster } = world;
  const host = cluster.addHost("cuts");
  const log = host.connect(cluster.administratorToken, { logger: tracingLogger(world) });
  const { groups } = host.services(cluster.administratorToken);
  const [input, output] = [log.topic(INPUT), log.topic(OUTPUT)];
  const stop = new AbortController();
  /** When each input was acknowledged. */
  const acknowledgedUs = new Map<string, number>();
  const drills: Drill[] = [];
  let working: Promise<unknown> | undefined;
  let [sentCount, spareCount] = [0, 0];

  const append = async () => {
    const record = { key: world.pick(KEYS), value: `${sentCount++}` };
    const { failure } = await world.attempt(() => input.append(record));
    if (failure === undefined) acknowledgedUs.set(record.value, world.nowUs);
  };
  const backUp = async () => {
    const { exitCode, messages } = await proglog(world, host, ["backup", OWN_DIR, ...TOPICS]);
    return exitCode === 0 ? undefined : messages;
  };
  const drain = () =>
    world.insist(`process ${INPUT}`, async () => {
      const { value } = await world.attempt(() => groups.getGroup({ topic: INPUT, group: GROUP }));
      const lag = value?.group?.status?.lagRecords;
      return lag === 0n ? undefined : `the lag is ${lag}`;
    });
  /** Keeps an archive as it is now, as if the cluster were lost. */
  const keep = (kind: Drill["kind"]) => {
    const dir = `/kept-${drills.length}`;
    cluster.archives.copy(kind === "archive" ? ARCHIVE_DIR : OWN_DIR, dir);
    drills.push({ dir, kind, needsCut: true });
  };

  /** @param unfinished the inputs that the group still has to process */
  const checkOutputs = (
    what: string,
    [inputs = [], outputs = []]: Entry[][],
    unfinished: Set<string>,
  ) => {
    const byInput = Map.groupBy(outputs, ({ content }) => content);
    for (const { content } of inputs) {
      const count = byInput.get(content)?.length ?? 0;
      const expected = unfinished.has(content) ? 0 : OUTPUT_COUNT;
      assert.equal(count, expected, `${what} has ${count} outputs of ${content}, not ${expected}`);
      byInput.delete(content);
    }
    assert.deepEqual([...byInput.keys()], [], `${what} has outputs without their inputs`);
  };

  const checkRestore = async (spare: Spare, what: string, cutUs: number, sources: Entry[][]) => {
    const logs = await spare.readAll();
    const partsOf = (name: string) =>
      (logs.get(name) ?? assert.fail(`${what} lacks ${name}`)).map(
        (part) => part ?? assert.fail(`${what} lacks a partition of ${name}`),
      );
    const restored = TOPICS.map((name) => partsOf(name).flatMap(({ records }) => records));
    for (const [at, entries] of restored.entries())
      assertBeginning(entries, sources[at] ?? [], what);
    const values = new Set(restored[0]?.map(({ content }) => content));
    for (const [value, timeUs] of acknowledgedUs)
      assert.ok(values.has(value) || timeUs >= cutUs - HOLD_US_MAX, `${what} lacks input ${value}`);
    const unfinished = new Set<string>();
    const parts = partsOf(INPUT);
    for (const [at, { nextOffset }] of parts.entries()) {
      const name = parts.length === 1 ? INPUT : partitionName(INPUT, at);
      for (const value of await spare.drain(name, GROUP, nextOffset)) {
        assert.ok(values.has(value) && !unfinished.has(value), `${what} delivers ${value} wrongly`);
        unfinished.add(value);
      }
    }
    checkOutputs(what, restored, unfinished);
    if (values.size > unfinished.size) world.count(COUNTS.settled);
    if (parts.length < 4) world.count(COUNTS.earlier);
  };

  const runDrill = async ({ dir, kind, untilUs, needsCut }: Drill, sources: Entry[][]) => {
    const spare = new Spare(world, `cut-spare-${++spareCount}`);
    await spare.start();
    const until = untilUs === undefined ? [] : [`--until=${printTime(untilUs)}`];
    const words = ["restore", dir, ...TOPICS, ...until];
    const { exitCode, messages } = await proglog(world, spare.host, words);
    const cutUs = findCutUs(messages, INPUT);
    const what = `proglog ${words.join(" ")}`;
    if (exitCode === 0 && cutUs !== undefined) {
      assert.ok(cutUs <= (untilUs ?? cutUs), `${what} has used a later cut`);
      await checkRestore(spare, what, cutUs, sources);
      world.count(COUNTS[kind]);
    } else assert.ok(!needsCut, `${what} has restored no cut: ${messages}`);
    spare.close();
    return cutUs;
  };

  return {
    async prepare() {
      const settings = { lease: { seconds: 4n }, maxAttempts: 100 };
      await groups.createGroup({ topic: INPUT, group: GROUP, settings });
      working = input.group(GROUP).run(
        async (record, { transaction }) => {
          await world.sleep(0, world.chance(0.3) && !world.isEnding ? 2_500 : 50);
          for (let left = OUTPUT_COUNT; left > 0; left -= 1)
            transaction.append(output, { key: world.pick(KEYS), value: record.text() });
        },
        { concurrency: 4, signal: stop.signal },
      );
      world.spawn(working);
      await Promise.all(KEYS.map(append));
      await drain();
      // Both archives have a cut from here on.
      await world.insist("take a cut", backUp);
      await world.sleep(3 * ARCHIVE_INTERVAL_MS);
    },
    async run() {
      cluster.onCutCall = () =>
        world.isEnding || !world.chance(0.15) ? undefined : world.sleep(1, 400);
      await Promise.all([
        world.repeat(100, 700, append),
        ...Object.entries(PARTITIONS).map(([name, counts]) =>
          atEachSplit(world, name, counts, async () => {
            const kind = world.pick(["archive", "backup"] as const);
            if (kind === "backup") await world.sleep(0, 100).then(backUp);
            else await world.sleep(0, 2 * ARCHIVE_INTERVAL_MS);
            if (world.chance(0.6)) keep(kind);
            else {
              const dir = kind === "archive" ? ARCHIVE_DIR : OWN_DIR;
              drills.push({ dir, kind, untilUs: world.nowUs, needsCut: true });
            }
          }),
        ),
      ]);
    },
    async finish() {
      await drain();
      stop.abort();
      await working;
      const sources = [await readEntries(world, input), await readEntries(world, output)];
      checkOutputs("The pipeline", sources, new Set());
      const beginUs = world.nowUs;
      await world.insist("take a cut", backUp);
      const cutUs = await runDrill({ dir: OWN_DIR, kind: "backup", needsCut: true }, sources);
      assert.ok((cutUs ?? 0) >= beginUs, "The cut of a backup without faults cannot be restored");
      for (const drill of drills) await runDrill(drill, sources);
    },
  };
});
