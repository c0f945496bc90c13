import assert from "node:assert/strict";
import { mock } from "node:test";
import { ProglogError } from "../../../../../src/base/errors.ts";
import { END_TXN } from "../../../../../src/kafka/gen/messages.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../../../src/topics/definitions/names.ts";
import { CUT_RACES } from "../cuts/races.ts";
import { ClassicMember, Plans } from "../kafka/classic-member.ts";
import type { Processor } from "../kafka/processor.ts";
import { API_VERSIONS } from "../kafka/transactional-producer.ts";
import { STEP_GROUP } from "./native-client.ts";
import type { Script } from "./stage.ts";

/** Orders of events that have broken other systems, or against which ADR 75 has a defence. */
export const RACES = {
  async "readers meet open and aborted records"(stage) {
    const { left, native, world } = stage;
    const producer = await stage.producer(2);
    for (const isCommitted of [false, true, false, true, true, false, true]) {
      await stage.begin(producer, left);
      await native.commit({ appends: [stage.append(left)] });
      // The readers retry for longer than the producer waits.
      const inspected = stage.at("request end", () => world.inspect(left));
      await producer.end(isCommitted);
      await inspected;
    }
  },

  async "a reader arrives when only one partition has the outcome"(stage) {
    const { left, right, native, observer, world } = stage;
    const held = stage.at("request end", async () => {
      await world.sleep(200);
      assert.equal(world.transactions.findLagging().length, 1);
      const reading = observer.check();
      await world.sleep(200);
      return { reading };
    });
    await native.commit({ appends: [stage.append(left), stage.append(right)] });
    await (await held).reading;
  },

  async "a participant is unreachable after the decision"(stage) {
    const { left, right, native, world } = stage;
    const coordinator = await stage.lead(left.name, 0);
    const participant = await stage.lead(right.name, 1);
    void stage.at("applied commit", async () => {
      world.cluster.network.cut(coordinator.name, participant.name);
      await world.sleep(9_000);
      world.cluster.network.heal();
    });
    await native.commit({
      appends: [stage.append(left), stage.append(right)],
      firstTimeoutMs: 20_000,
    });
  },

  // A broken link moves leaders, and with luck ends the wait before any call has failed.
  async "calls between the partitions fail after the decision"(stage) {
    const { left, right, native, world } = stage;
    const machines = [await stage.lead(left.name, 0), await stage.lead(right.name, 1)];
    void stage.at("applied commit", async () => {
      const unreachable = () => Promise.reject(new ProglogError("SERVER_UNREACHABLE", "No route"));
      const failures = machines.map((machine) => {
        const { peers } = world.cluster.nodeOf(machine)?.work ?? assert.fail();
        return mock.method(peers, "callTransactions", unreachable);
      });
      await world.sleep(9_000);
      for (const failure of failures) failure.mock.restore();
    });
    await native.commit({
      appends: [stage.append(left), stage.append(right)],
      firstTimeoutMs: 20_000,
    });
  },

  async "Kafka's coordinator changes during a transaction"(stage) {
    const producer = await stage.producer(2);
    await stage.begin(producer, stage.left);
    for (const index of [0, 1]) await stage.lead(TRANSACTIONS_TOPIC_NAME, index);
    await stage.send(producer, stage.right);
    await producer.end(true);
  },

  async "a native coordinator crashes before its decision"(stage) {
    const { left, right, native } = stage;
    const coordinator = await stage.lead(left.name, 0);
    void stage.at("response append", async () => coordinator.crash());
    await native.commit({ appends: [stage.append(left), stage.append(right)] });
    coordinator.start();
  },

  async "an abort reaches a participant again during the next transaction"(stage) {
    const producer = await stage.producer(1);
    await stage.begin(producer, stage.left);
    const abort = stage.at("request end", async (step) => step);
    await producer.end(false);
    await stage.begin(producer, stage.left, stage.right);
    await (await abort).repeat?.();
    await producer.end(true);
  },

  async "a zombie produces and commits"(stage) {
    const [zombie, successor] = [await stage.producer(1), await stage.producer(1)];
    await stage.begin(zombie, stage.left);
    await stage.begin(successor, stage.right);
    await stage.send(zombie, stage.left);
    await zombie.end(true);
    await successor.end(false);
  },

  "an EndTxn of version 1 arrives during the next transaction": delayedEnd(1),
  "an EndTxn of version 2 arrives during the next transaction": delayedEnd(2),

  async "two producers write to two partitions in opposite orders"(stage) {
    const [one, other] = [await stage.producer(2, "one"), await stage.producer(2, "other")];
    await stage.begin(one, stage.left);
    await stage.begin(other, stage.right, stage.left);
    await stage.send(one, stage.right);
    await Promise.all([one.end(true), other.end(true)]);
  },

  async "a native coordinator loses and regains its leadership"(stage) {
    const { left, right, native, world } = stage;
    await stage.lead(left.name, 0);
    void stage.at("response append", async () => {
      await stage.lead(left.name, 1);
      await world.sleep(3_000);
      await stage.lead(left.name, 0);
    });
    await native.commit({
      appends: [stage.append(left), stage.append(right)],
      firstTimeoutMs: 20_000,
    });
  },

  async "a caller gives up while the decision is replicated"(stage) {
    const { left, native, outputs, source, world } = stage;
    await native.createGroup(source.name);
    await native.commit({ appends: [stage.append(source)] });
    const delivery = (await native.receive(source)) ?? assert.fail();
    const records = delivery.entries.map((entry) => outputs.add(entry, left.name));
    void stage.at("response append", async () => {
      await world.sleep(50);
      for (const machine of world.cluster.machines) machine.slowness = 1_000;
    });
    await native.commit({ appends: [{ topic: left, records }], delivery, firstTimeoutMs: 100 });
    for (const machine of world.cluster.machines) machine.slowness = 1;
    await world.transactions.verify();
    outputs.verify(source, source.between(0, source.now.groups.get(STEP_GROUP) ?? 0));
  },

  async "a transaction is aborted after its first batch was confirmed"(stage) {
    const producer = await stage.producer(2);
    await stage.begin(producer);
    void stage.at("response join", () => producer.end(false));
    await stage.send(producer, stage.left);
  },

  async "two transactions each write what the other has read"(stage) {
    const { left, right, native } = stage;
    const [ofLeft, ofRight] = [await native.read(left, "a"), await native.read(right, "a")];
    await Promise.all([
      native.commit({ reads: ofLeft, appends: [stage.append(right)] }),
      native.commit({ reads: ofRight, appends: [stage.append(left)] }),
    ]);
  },

  async "a Commit arrives twice"(stage) {
    await stage.native.commit({ appends: [stage.append(stage.left)], repeatMs: 100 });
  },

  "a member is replaced before it sends its offsets": replacedMember("offsets"),
  "a member is replaced before it commits": replacedMember("commit"),
  ...CUT_RACES,
} satisfies Record<string, Script>;

/** KAFKA-17754. The first attempt of a commit hangs in a connection that its producer has given up. */
function delayedEnd(version: 1 | 2): Script {
  return async (stage) => {
    const [producer, old] = [await stage.producer(version), await stage.connect()];
    await stage.begin(producer, stage.left);
    const request = { ...producer.identity, committed: true };
    const { address } = stage.world.cluster.leaderOf(TRANSACTIONS_TOPIC_NAME) ?? assert.fail();
    await old.call(address, END_TXN, { transactionalId: "opens the connection" });
    producer.client.close();
    await producer.end(true);
    await stage.begin(producer, stage.left);
    await old.call(address, END_TXN, request, { version: API_VERSIONS[version].end });
    await producer.end(false);
  };
}

/** KIP-447. A member stalls in its transaction until another one has its partition. */
function replacedMember(stalledAt: "offsets" | "commit"): Script {
  return async (stage) => {
    const { native, outputs, source } = stage;
    const plans = new Plans();
    const work = async (processor: Processor) => {
      const member = new ClassicMember(processor, plans, null);
      await processor.poll(await member.maintain());
      await member.commit();
    };
    await native.commit({ appends: [stage.append(source)] });
    const stall = async (step: string) => {
      if (step === stalledAt) await work(stage.processor(await stage.producer(2, "successor")));
      return true;
    };
    await work(stage.processor(await stage.producer(2), stall));
    outputs.verify(source, source.between(0, 1));
  };
}
