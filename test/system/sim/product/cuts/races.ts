import assert from "node:assert/strict";
import { ProglogError } from "../../../../../src/base/errors.ts";
import { CUT_CALLS } from "../../../../../src/cluster/cuts/messages.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../../../src/topics/definitions/names.ts";
import { BACKUP_DIR } from "../archives.ts";
import { ARCHIVE_INTERVAL_MS } from "../cluster.ts";
import { proglog } from "../command-line.ts";
import type { TopicHistory } from "../history.ts";
import { ClassicMember, Plans } from "../kafka/classic-member.ts";
import { STEP_GROUP } from "../transactions/native-client.ts";
import type { Script, Stage } from "../transactions/stage.ts";
import { CutDrill } from "./drill.ts";

/** Shorter than a hold, and longer than a transaction. */
const MARK_DELAY_MS = 600;

/** The orders of events against which ADR 63 has a defence. */
export const CUT_RACES = {
  async "a transaction runs between the marks of a cut"(stage) {
    const { left, right, native } = stage;
    await prepare(stage, right);
    await restoreCut(stage, () =>
      native.commit({ appends: [stage.append(left), stage.append(right)] }),
    );
  },

  async "a worker settles between the marks of a cut"(stage) {
    const { left, native, outputs, source, world } = stage;
    await native.createGroup(source.name);
    world.pipelines.push({ topic: source.name, group: STEP_GROUP, isKafka: false, outputs });
    await prepare(stage, source);
    const delivery = (await native.receive(source)) ?? assert.fail();
    const records = delivery.entries.map((entry) => outputs.add(entry, left.name));
    await restoreCut(stage, () => native.commit({ appends: [{ topic: left, records }], delivery }));
  },

  async "a Kafka pipeline commits between the marks of a cut"(stage) {
    const { left, outputs, source, world } = stage;
    world.pipelines.push({ topic: source.name, group: "pipeline", isKafka: true, outputs });
    await prepare(stage, left);
    const producer = await stage.producer(2);
    await stage.begin(producer, left);
    await producer.end(true);
    await stage.lead(TRANSACTIONS_TOPIC_NAME, 0);
    const processor = stage.processor(producer);
    const member = new ClassicMember(processor, new Plans(), null);
    await processor.poll(await member.maintain());
    await restoreCut(stage, () => member.commit());
  },

  async "a cut has a committed record behind an open one"(stage) {
    const { left, right, native } = stage;
    await prepare(stage, right);
    const producer = await stage.producer(2);
    await stage.begin(producer, left, right);
    await native.commit({ appends: [stage.append(left)] });
    await restoreCut(stage, () => producer.end(true));
  },

  async "a cut is taken when only one partition has the outcome"(stage) {
    const { left, right, native, world } = stage;
    await prepare(stage, right);
    const marked = Promise.withResolvers<void>();
    void stage.at("request end", () => marked.promise);
    const committed = native.commit({ appends: [stage.append(left), stage.append(right)] });
    await world.sleep(100);
    assert.equal(world.transactions.findLagging().length, 1);
    await restoreCut(stage, async () => marked.resolve());
    await committed;
  },

  async "records of an interrupted backup's cut are trimmed before the next backup"(stage) {
    const { left, right, native, world } = stage;
    const host = world.cluster.addHost("backup");
    const backUp = () => proglog(world, host, ["backup", BACKUP_DIR]);
    await prepare(stage, right);
    await backUp();
    const savedUs = world.nowUs;
    await native.commit({ appends: [stage.append(left), stage.append(right)] });
    const { gates } = world.cluster.archives;
    gates.add(({ dir, key, method }) => {
      if (dir !== BACKUP_DIR || method !== "put" || key.includes("/cuts/")) return undefined;
      throw new ProglogError("ARCHIVE_UNAVAILABLE", "The disk is full");
    });
    assert.notEqual((await backUp()).exitCode, 0);
    gates.clear();
    const untilUs = world.nowUs;
    left.trimmedTo = 2;
    await world.sleep(2 * ARCHIVE_INTERVAL_MS);
    await host
      .services(world.applicationToken)
      .topics.trimTopic({ topic: left.name, beforeOffset: 2n });
    await backUp();
    const cutUs = await new CutDrill(world, [left.name, right.name]).run(BACKUP_DIR, untilUs);
    assert.ok(cutUs !== undefined && cutUs < savedUs, "The restore must use the first backup");
  },
} satisfies Record<string, Script>;

/** Gives each topic a transaction. The second server leads `late`, and the first one leads the others. */
async function prepare(stage: Stage, late: TopicHistory): Promise<void> {
  const topics = [stage.source, stage.left, stage.right];
  for (const topic of topics) await stage.lead(topic.name, topic === late ? 1 : 0);
  await stage.native.commit({ appends: topics.map((topic) => stage.append(topic)) });
}

/** Makes a backup and checks its restore. `between` begins after the mark of the first server, and before that of the second. */
async function restoreCut(
  { world, source, left, right }: Stage,
  between: () => Promise<unknown>,
): Promise<void> {
  const { cluster } = world;
  let running: Promise<unknown> | undefined;
  cluster.onCutCall = (tag, nodeId) => {
    if (tag !== CUT_CALLS.mark.tag || nodeId !== cluster.machines[1]?.nodeId) return undefined;
    running ??= world.sleep(20).then(between);
    return world.sleep(MARK_DELAY_MS);
  };
  await proglog(world, cluster.addHost("backup", 0), ["backup", BACKUP_DIR]);
  await (running ?? assert.fail("The backup has taken no cut"));
  assert.ok(await new CutDrill(world, [source.name, left.name, right.name]).run(BACKUP_DIR));
}
