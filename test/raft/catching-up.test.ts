// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../src/base/units.ts";
import { CoreMessageType } from "../../src/raft/core.ts";
import { messageType } from "../../src/raft/core-messages.ts";
import type { RaftLimits } from "../../src/raft/raft-node.ts";
import type { RaftEnvelope } from "../../src/raft/state-machine.ts";
import { type Member, RaftCluster } from "./raft-cluster.ts";

// Goal: a replica that was away gets what it lacks, and little more. Method: the bytes of payloads that are sent to it
// are counted, over networks and disks of which each made a leader send them several times.

/** What may be sent of what is missing. */
const SENT_PART_MAX = 1.1;
const MESSAGE_BYTES = 64 * KIB;

/** A leader with so many entries that a follower lacks. */
async function behind(entries: number, entryBytes: number, limits: Partial<RaftLimits> = {}) {
  const cluster = await RaftCluster.started({
    seed: 2,
    limits: {
      keptBytesMax: 0,
      messagePayloadBytesMax: MESSAGE_BYTES,
      inflightBytesMax: 2 * MESSAGE_BYTES,
      ...limits,
    },
  });
  const leader = cluster.leader ?? assert.fail();
  const slow = cluster.followers[0] ?? assert.fail();
  cluster.route = (from, to) => (to === slow || from === slow ? [] : [1]);
  const propose = (number: number) => leader.propose(`${number}`.padEnd(entryBytes, "x"));
  for (let number = 0; number < entries; number += 1) {
    propose(number);
    if (number % 8 === 7) await cluster.run(2);
  }
  await cluster.run(200);
  cluster.route = () => [1];
  return { cluster, leader, slow, propose };
}

function entryBytesOf({ message, payloads = [] }: RaftEnvelope): number {
  if (messageType(message) !== CoreMessageType.append) return 0;
  return payloads.reduce((sum, { length }) => sum + length, 0);
}

/** Runs until the replica has all. */
async function caughtUp(cluster: RaftCluster, leader: Member, slow: Member): Promise<void> {
  for (let steps = 0; slow.machine.applied.length < leader.machine.applied.length; steps += 1) {
    assert.ok(steps < 5_000, "it does not catch up");
    await cluster.run(5);
  }
}

test("entries out of a slow journal are sent once, though new ones come meanwhile", async () => {
  const entryBytes = 16 * KIB;
  const { cluster, leader, slow, propose } = await behind(200, entryBytes);
  const entries = leader.journal.entries.bind(leader.journal);
  leader.journal.entries = async function* (...range) {
    await new Promise<void>((resolve) => leader.clock.schedule(3, resolve));
    yield* entries(...range);
  };
  let sentBytes = 0;
  cluster.route = (_from, to, envelope) => {
    if (to === slow) sentBytes += entryBytesOf(envelope);
    return [1];
  };
  for (let number = 200; number < 300; number += 1) {
    propose(number);
    await cluster.run(5);
  }
  await caughtUp(cluster, leader, slow);
  assert.equal(slow.machine.applied.length, 300);
  const part = sentBytes / (300 * entryBytes);
  assert.ok(part >= 1 && part <= SENT_PART_MAX, `${part} of what was missing was sent`);
});

test("entries are read in time for a slow network whose queue is shorter than the window", async () => {
  const entryBytes = 16 * KIB;
  const { cluster, leader, slow } = await behind(300, entryBytes);
  const bytesPerMs = 512;
  const queueBytesMax = MESSAGE_BYTES;
  let freeMs = 0;
  let sentBytes = 0;
  const waitingBytes = () => Math.max(0, freeMs - cluster.clock.monotonicMs()) * bytesPerMs;
  const send = cluster.send.bind(cluster);
  cluster.whenRoom = (nodeId) => {
    const tooMany = nodeId === slow.nodeId ? waitingBytes() - queueBytesMax / 2 : 0;
    if (tooMany <= 0) return undefined;
    return new Promise((resolve) => cluster.clock.schedule(tooMany / bytesPerMs, resolve));
  };
  cluster.send = (from, nodeId, envelope) => {
    const isAppend = messageType(envelope.message) === CoreMessageType.append;
    if (nodeId !== slow.nodeId || !isAppend) return send(from, nodeId, envelope);
    if (cluster.whenRoom(nodeId) !== undefined) return false;
    const bytes = entryBytesOf(envelope);
    sentBytes += bytes;
    freeMs = Math.max(freeMs, cluster.clock.monotonicMs()) + bytes / bytesPerMs;
    cluster.clock.schedule(freeMs - cluster.clock.monotonicMs(), () => {
      slow.node?.receive(from.nodeId, envelope);
    });
    return true;
  };
  await caughtUp(cluster, leader, slow);
  const part = sentBytes / (300 * entryBytes);
  assert.ok(part >= 1 && part <= SENT_PART_MAX, `${part} of what was missing was sent`);
});

test("what a network loses is sent again at once, and the rest goes on", async () => {
  const entryBytes = 4 * KIB;
  const { cluster, leader, slow } = await behind(400, entryBytes);
  let messages = 0;
  let sentBytes = 0;
  cluster.route = (_from, to, envelope) => {
    const bytes = to === slow ? entryBytesOf(envelope) : 0;
    if (bytes === 0) return [1];
    sentBytes += bytes;
    messages += 1;
    return messages % 10 === 0 ? [] : [1];
  };
  await caughtUp(cluster, leader, slow);
  // A lost one costs itself and the one that is on its way behind it.
  const part = sentBytes / (400 * entryBytes);
  assert.ok(part <= 1.5, `${part} of what was missing was sent`);
});
