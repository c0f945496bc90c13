import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { encodeText } from "../../../src/base/bytes.ts";
import type { NodeSettings } from "../../../src/cluster/node-options.ts";
import { DeletionCause, RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import type { PartitionMachine } from "../../../src/topics/replica/partition-machine.ts";
import { startNode, textOf } from "../../support/simulated/node.ts";

/** A record whose key expires after `ttlMs`, unless that is undefined. */
export function timed(key: string, ttlMs?: number, value = ""): Uint8Array {
  const fields = { key: encodeText(key), value: encodeText(value) };
  const ttl = ttlMs === undefined ? {} : { ttl: durationFromMs(ttlMs) };
  return toBinary(RecordSchema, create(RecordSchema, { ...fields, ...ttl }));
}

/** Every record that the files have. */
export async function storedIn({ state, unfiltered }: PartitionMachine) {
  const found = [];
  for (let at = state.startOffset; at < state.nextOffset;) {
    const run = await unfiltered.readRun(at, { recordsMax: 1_000, bytesMax: 2 ** 20 });
    for (let index = 0; index < run.count; index += 1)
      found.push(fromBinary(RecordSchema, run.bytes.subarray(run.starts[index], run.ends[index])));
    at = run.resumeOffset;
  }
  return found;
}

/** The keys of the tombstones that say that their keys have expired. */
export async function expiredIn(machine: PartitionMachine): Promise<string[]> {
  const all = await storedIn(machine);
  return all
    .filter((one) => one.deletionCause === DeletionCause.EXPIRY)
    .map((one) => textOf(one.key));
}

/** A node with a simulated disk and clock, and its topic `t`. */
export async function startTopic(
  t: TestContext,
  settings: TopicSettings = {},
  nodeSettings: Partial<NodeSettings> = {},
) {
  const started = await startNode({ settings: nodeSettings });
  const { node, failures } = started;
  t.after(async () => {
    await node.close();
    assert.deepEqual(failures, []);
  });
  await node.topics.create("t", settings);
  const { handle, machine } = node.work.replicas.find("t");
  const produce = (...records: Uint8Array[]) => handle.produce({ records });
  return { ...started, handle, machine, produce, expired: () => expiredIn(machine) };
}
