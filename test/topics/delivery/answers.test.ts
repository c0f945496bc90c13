// @tiers ci release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { OUTCOME_DONE, type Settlement } from "../../../src/topics/groups/commands.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { type Server, Several } from "../../support/simulated/cluster.ts";
import { texts } from "../../support/simulated/node.ts";
import { isAtLeast } from "../../support/tier.ts";

const GROUP = "workers";
const NOT_DRAINING = new AbortController().signal;
const WAIT_MS_MAX = 1_000;
/** Longer than an election. */
const LATE_MS = 5_000;

interface Calls {
  readonly cluster: Several;
  readonly random: () => number;
  /** What is under way, with the time at which it must have an answer. */
  readonly open: Map<string, number>;
  /** Answers with records. */
  answers: number;
  isOver: boolean;
}

/** Receives, settles and repeats calls whose outcome it does not know, as a client's member does. */
async function work(calls: Calls, member: string): Promise<void> {
  const { cluster, random, open } = calls;
  let sequence = 1;
  let settlements: readonly Settlement[] = [];
  while (!calls.isOver) {
    const leader = cluster.leader("default");
    const caller = new AbortSource();
    if (random() < 0.1) {
      cluster.clock.schedule(integerFrom(random, 0, WAIT_MS_MAX), () =>
        caller.abort(new ProglogError("CANCELED", "The member gave up")),
      );
    }
    const waitMs = integerFrom(random, 0, WAIT_MS_MAX);
    const call = { group: GROUP, member, sequence, settlements, recordsMax: 5, bytesMax: 1_000 };
    const what = `${member} ${sequence} at ${leader?.name} from ${cluster.clock.monotonicMs()}, wait ${waitMs}, ${settlements.length} settlements`;
    open.set(what, cluster.clock.monotonicMs() + waitMs + LATE_MS);
    const calling = async () => {
      if (leader === undefined) throw new ProglogError("NOT_LEADER", "None leads");
      const { groups } = leader.node.topics.topic("default");
      return await groups.receive({ ...call, waitMs }, caller, NOT_DRAINING);
    };
    const answer = calling().finally(() => open.delete(what));
    const isLost = random() < 0.5;
    if (isLost) {
      // Its answer is lost, or late: it is repeated while the server works on it.
      answer.catch(() => {});
    } else {
      try {
        const { received } = await answer;
        const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
        const settlement = { deliveryId, offsets, outcome: OUTCOME_DONE, delayMs: undefined };
        settlements = offsets.length === 0 ? [] : [{ ...settlement, reason: "" }];
        sequence += 1;
        if (offsets.length > 0) calls.answers += 1;
      } catch (error) {
        assert.ok(error instanceof ProglogError, `${error}`);
        if (random() < 0.5 || error.reason === "CALL_SUPERSEDED") sequence += 1;
      }
    }
    await new Promise<void>((resolve) => {
      cluster.clock.schedule(integerFrom(random, 0, isLost ? 3 : 30), resolve);
    });
  }
}

async function transfer(cluster: Several, random: () => number): Promise<void> {
  const leader = cluster.leader("default");
  const others = cluster.running().filter((one) => one !== leader);
  const target: Server | undefined = others[integerFrom(random, 0, others.length - 1)];
  if (leader === undefined || target === undefined) return;
  await leader.node.cluster.transferLeadership("default", target.id, {}).catch(() => {});
}

for (const seed of seedsFromEnv(isAtLeast("release") ? 2 : 1)) {
  test(`every call of a member is answered while the topic's leader changes (seed ${seed})`, async () => {
    const cluster = await Several.three(seed);
    const random = makeRandom(seed);
    const { node } = await cluster.leads("default");
    await cluster.run(node.topics.topic("default").groups.create(GROUP, 0, { leaseMs: 2_000 }));
    const calls: Calls = { cluster, random, open: new Map(), answers: 0, isOver: false };
    const members = Array.from({ length: 12 }, (_, at) => work(calls, `m${at}`));
    for (let turn = 0; turn < 200; turn += 1) {
      if (random() < 0.3) void transfer(cluster, random);
      const topic = cluster.leader("default")?.node.topics.topic("default");
      void topic?.produce({ records: texts("a", "b") }).catch(() => {});
      await cluster.clock.advance(integerFrom(random, 1, 150));
      const nowMs = cluster.clock.monotonicMs();
      const late = [...calls.open].filter(([, untilMs]) => untilMs < nowMs);
      assert.deepEqual(late, [], `at ${nowMs}`);
    }
    calls.isOver = true;
    await cluster.run(Promise.all(members), WAIT_MS_MAX + LATE_MS);
    assert.ok(calls.answers > 100);
    await cluster.closeAll();
  });
}
