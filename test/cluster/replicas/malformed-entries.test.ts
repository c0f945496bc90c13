// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { NewerFormatError } from "../../../src/base/bytes.ts";
import { hasReason } from "../../../src/base/errors.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { ENTRY_COMMAND } from "../../../src/raft/entries.ts";
import { PartitionMachine } from "../../../src/topics/replica/partition-machine.ts";
import { decodeEntry, encodeEntry } from "../../../src/topics/state/commands.ts";
import fc from "../../support/fast-check.ts";
import { readPackedDirectory } from "../../support/packed-directory.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, startNode, texts } from "../../support/simulated/node.ts";
import { startOn, withEntries } from "../../support/simulated/stopped-node.ts";
import { damaged, TOPIC_ENTRIES } from "../../topics/state/damaged-entries.ts";

/** Of `default` on the node that founds a cluster. */
const DEFAULT_REPLICA_ID = 2;

// Made by proglog 0.1.0: one record in `default`, three in `orders`, then a batch of a producer whose id has 256
// characters. That version took it, wrote the length as one byte, and ended there, at every start.
const OVERSIZED = new URL("../testdata/oversized-producer-id.tar.gz", import.meta.url);

test("a directory with an entry that no version can read opens whole, and says what it passed over", async () => {
  const { node, messages, disk } = await startOn(await readPackedDirectory(OVERSIZED));
  assert.match(messages.join("\n"), /cannot be decoded/);
  assert.deepEqual((await readAll(node, "default")).length, 1);
  assert.deepEqual((await readAll(node, "orders")).length, 3);
  const answer = await node.topics.topic("orders").produce({ records: texts("four") });
  assert.equal(answer.firstOffset, 3);
  await node.close();
  const again = await startOn(disk.dump());
  assert.equal((await readAll(again.node, "orders")).length, 4);
  assert.doesNotMatch(again.messages.join("\n"), /cannot be decoded/);
  await again.node.close();
});

// Goal: no entry that is committed keeps a server from starting. Method: entries with random damage in the journal of a
// stopped node; what a newer version could have written is left out.
test("a server starts, appends and starts again whatever its journal has for a topic", async () => {
  const entries = TOPIC_ENTRIES.map((commands) => encodeEntry(commands, 1_000));
  await fc.assert(
    fc.asyncProperty(damaged(entries), async (payloads) => {
      const known = payloads.filter((payload) => !isNewerOrSplit(payload));
      const disk = await withEntries(
        DEFAULT_REPLICA_ID,
        known.map((payload) => ({ kind: ENTRY_COMMAND, payload })),
      );
      const first = await startNode({ fs: disk, seed: 3 });
      await first.node.topics.topic("default").produce({ records: texts("next") });
      const whole = await readAll(first.node, "default");
      assert.equal(whole.at(-1), "next");
      await first.node.close();
      const second = await startNode({ fs: disk.reopen(), seed: 4 });
      assert.deepEqual(await readAll(second.node, "default"), whole);
      await second.node.close();
      assert.deepEqual([...first.failures, ...second.failures], []);
    }),
    { numRuns: 10 },
  );
});

/** After a split, a partition rightly takes no appends until the catalogue has that split too. */
function isNewerOrSplit(payload: Uint8Array): boolean {
  try {
    return decodeEntry(payload).commands.some(({ kind }) => kind === "split");
  } catch (error) {
    return error instanceof NewerFormatError;
  }
}

test("a batch of a producer whose id is too long is refused before anything is journalled", async () => {
  const { node, failures } = await startNode();
  const topic = node.topics.topic("default");
  for (const length of [0, 65, 255, 256, 65_536]) {
    const producer = { id: "a".repeat(length), epoch: 1, sequence: 0 };
    await assert.rejects(topic.produce({ records: texts("x"), producer }), (error) =>
      hasReason(error, "FIELD_INVALID"),
    );
  }
  assert.equal((await topic.produce({ records: texts("y") })).firstOffset, 0);
  await node.close();
  assert.deepEqual(failures, []);
});

// Goal: what one server writes by a defect does not end the others. Method: the leader's encoder gives, once, what
// version 0.1.0 wrote for a producer id of 256 characters.
test("three servers pass over the same entry, also after a restart, and its caller is told", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  await cluster.append("events", "before");
  const { node: leader } = await cluster.leads("events");
  const { encode } = PartitionMachine.prototype;
  PartitionMachine.prototype.encode = oversized;
  try {
    const lost = cluster.run(leader.topics.topic("events").produce({ records: texts("lost") }));
    await assert.rejects(lost, { reason: "INTERNAL", metadata: { outcome: "none" } });
  } finally {
    PartitionMachine.prototype.encode = encode;
  }
  await cluster.append("events", "after");
  for (const name of ["a", "b", "c"]) {
    await cluster.until(() => nextOffset(cluster.node(name)) === 2);
    assert.equal(cluster.node(name).work.raft.refusedEntryCount, 1, name);
    cluster.kill(name);
  }
  await Promise.all(["a", "b", "c"].map((name) => cluster.start(name)));
  await cluster.append("events", "later");
  for (const name of ["a", "b", "c"]) {
    const node = cluster.node(name);
    await cluster.until(() => nextOffset(node) === 3);
    assert.deepEqual(await cluster.run(readAll(node, "events")), ["before", "after", "later"]);
    assert.deepEqual(cluster.server(name).failures, []);
  }
});

/** Undefined as long as the replica is being made. */
function nextOffset(node: Node): number | undefined {
  try {
    return node.topics.topic("events").status().nextOffset;
  } catch {
    return undefined;
  }
}

/** A batch of one record, "x": the id's length is one byte, which was cut off. */
function oversized(): Uint8Array {
  const head = [1, 1, 0, 2, 0];
  return Uint8Array.from([...head, ...new Uint8Array(256).fill(97), 1, 0, 1, 1, 120]);
}
