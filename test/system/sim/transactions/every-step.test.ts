// @tiers ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Machine } from "../../../../src/testing/sim-machine.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../../src/topics/definitions/names.ts";
import { isAtLeast } from "../../../support/tier.ts";
import { STEP_GROUP } from "../product/transactions/native-client.ts";
import { runScript, type Stage } from "../product/transactions/stage.ts";
import { FAIL_OVERS, type Step } from "../product/transactions/steps.ts";

/** Long enough for an election. */
const FAULT_MS = 3_000;

interface Pipeline {
  /** Places the leaders. @returns those of the coordinator and of a participant */
  place(stage: Stage): Promise<readonly Machine[]>;
  /** Some of the steps that the test must reach. */
  readonly steps: readonly Step["name"][];
  /** Returns a function that tries to process the new inputs in one transaction, and says whether none was left. */
  start(stage: Stage): Promise<() => Promise<boolean>>;
}

const coordinatedBy = (coordinator: string) => (stage: Stage) =>
  Promise.all([coordinator, "left", "right"].map((topic, index) => stage.lead(topic, index)));

const NATIVE: Pipeline = {
  place: coordinatedBy("source"),
  steps: ["proposed append", "response validate", "proposed commit", "applied end"],
  async start({ left, native, outputs, right, source }) {
    await native.createGroup(source.name);
    return async () => {
      const delivery = await native.receive(source);
      if (delivery === undefined)
        return source.now.groups.get(STEP_GROUP) === source.now.nextOffset;
      const appends = delivery.entries.map((entry) => {
        const topic = entry.offset % 2 === 0 ? left : right;
        return { topic, records: [outputs.add(entry, topic.name)] };
      });
      await native.commit({ appends, delivery, reads: await native.read(left, "a") });
      return false;
    };
  },
};

/** The input has one replica, so the first output coordinates. */
const DELEGATED: Pipeline = {
  async place(stage) {
    const { cluster } = stage.world;
    const home = cluster.leaderOf("source") ?? assert.fail();
    const index = (cluster.machines.indexOf(home) + 1) % cluster.machines.length;
    await stage.lead("right", index);
    return [await stage.lead("left", index), home];
  },
  steps: ["request commitExtended", "proposed hold", "response hold", "applied end"],
  async start(stage) {
    assert.ok(await stage.native.setReplicas("source", 1));
    await stage.world.sleep(10_000);
    return await NATIVE.start(stage);
  },
};

const kafka = (version: 1 | 2): Pipeline => ({
  place: coordinatedBy(TRANSACTIONS_TOPIC_NAME),
  steps: [
    "proposed init-producer",
    "response join",
    "applied stage-offset",
    "proposed decide",
    "applied end",
  ],
  async start(stage) {
    await stage.begin(await stage.producer(version));
    return async () => {
      const processor = stage.processor(await stage.producer(version));
      const places = processor.places.map((place) => ({ ...place, tenure: 0 }));
      const [offset] = (await processor.fetchOffsets(places)).values();
      const isDone = offset === stage.source.now.nextOffset;
      // A Fetch may return only one of the inputs.
      for (let left = isDone ? 0 : 2; left > 0; left -= 1) await processor.poll(places);
      await processor.commit({ generation: -1, memberId: "", groupInstanceId: null });
      processor.client.close();
      return isDone;
    };
  },
});

const PIPELINES = {
  "a native transaction": NATIVE,
  "a delegated transaction": DELEGATED,
  "version 1": kafka(1),
  "version 2": kafka(2),
};

/** Runs one transaction for each of its steps, and fails a server there. @returns the steps */
async function failAtEachStep(
  stage: Stage,
  pipeline: Pipeline,
  victim: number,
  fail: (typeof FAIL_OVERS)["is cut off"],
) {
  const { native, outputs, source, world } = stage;
  const { cluster } = world;
  const process = await pipeline.start(stage);
  const steps: Step["name"][] = [];
  const failAt = async (wanted: number | Step["name"]) => {
    const leaders = await pipeline.place(stage);
    await native.commit({ appends: [stage.append(source), stage.append(source)] });
    await world.sleep(50);
    let count = 0;
    let repaired: Promise<void> | undefined;
    cluster.onStep = ({ name }) => {
      count += 1;
      if (repaired !== undefined || (wanted !== count - 1 && wanted !== name)) return undefined;
      steps.push(name);
      repaired = world.sleep(FAULT_MS).then(fail(world, leaders[victim] ?? assert.fail()));
      return undefined;
    };
    await process();
    await world.sleep(50);
    cluster.onStep = () => undefined;
    await repaired;
    await world.insist(
      "process all inputs",
      async () => ((await process()) ? undefined : `it failed at "${steps.at(-1)}"`),
      true,
    );
    await world.transactions.verify();
    outputs.verify(source, source.between(0, source.now.nextOffset));
  };
  for (let index = 0; index === steps.length; index += 1) await failAt(index);
  // Concurrent steps have another order in each transaction, so their indexes may all miss one.
  for (const name of pipeline.steps) if (!steps.includes(name)) await failAt(name);
  return steps;
}

const FAULTS = Object.entries(FAIL_OVERS);

for (const [turn, [name, pipeline]] of Object.entries(PIPELINES).entries()) {
  for (const [victim, role] of ["the coordinator", "a participant"].entries()) {
    // In CI the faults take turns, so that each meets both roles.
    const inTurn = FAULTS.filter((_, at) => at === (turn + victim) % FAULTS.length);
    for (const [fault, fail] of isAtLeast("release") ? FAULTS : inTurn) {
      test(`each input has one output if ${role} ${fault} at any step of ${name}`, async (context) => {
        let steps: readonly string[] = [];
        const { violations } = await runScript(async (stage) => {
          steps = await failAtEachStep(stage, pipeline, victim, fail);
        });
        assert.deepEqual(violations, []);
        assert.deepEqual(
          pipeline.steps.filter((step) => !steps.includes(step)),
          [],
        );
        context.diagnostic(`${steps.length} steps`);
      });
    }
  }
}
