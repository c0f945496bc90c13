import assert from "node:assert/strict";
import type { Topic } from "proglog";
import type { Admin } from "proglog/admin";
import { partitionOfKey } from "../../../../../src/base/partitions.ts";
import type { ActorContext } from "../actor-context.ts";
import { collect } from "../collect.ts";
import { type Entry, fromClient } from "../history.ts";
import { insistOn } from "./topics.ts";

/** The highest number of partitions of which a running server knows. */
export function knownCountOf({ cluster }: ActorContext, name: string): number {
  const counts = cluster.machines.map(
    (machine) => cluster.nodeOf(machine)?.work.catalogue.state.partitionsOf(name).length ?? 0,
  );
  return Math.max(1, ...counts);
}

/** Calls `step` with each later number of partitions, as soon as a server knows of it. */
export async function atEachSplit(
  world: ActorContext,
  name: string,
  counts: readonly number[],
  step: (count: number) => Promise<unknown>,
): Promise<void> {
  for (const count of counts.slice(1)) {
    while (knownCountOf(world, name) < count) await world.sleep(10);
    await step(count);
  }
}

/** Deletes a topic under faults, which may lose the response. */
export function insistOnDeletion(world: ActorContext, admin: Admin, name: string): Promise<void> {
  return world.insist(`delete ${name}`, async () => {
    const { failure } = await world.attempt(() => admin.deleteTopic(name));
    return failure?.reason === "TOPIC_NOT_FOUND" ? undefined : failure?.message;
  });
}

export function partitionOf(key: string, count: number): number {
  return partitionOfKey(Buffer.from(key), count) ?? assert.fail("The key is empty");
}

/** Reads all records of a topic whose keys have a prefix. */
export async function readEntries(world: ActorContext, topic: Topic, prefix = "") {
  let entries: Entry[] = [];
  await insistOn(world, `read ${topic.name}`, async () => {
    entries = (await collect(topic.read())).map(fromClient);
  });
  return entries.filter(({ key }) => key.startsWith(prefix));
}

/** The values of each key, in order. */
export function historiesOf(
  entries: readonly Pick<Entry, "key" | "content">[],
): Map<string, string[]> {
  const groups = [...Map.groupBy(entries, ({ key }) => key)];
  return new Map(groups.map(([key, own]) => [key, own.map(({ content }) => content)]));
}

/** @throws unless each key has the first records of its history in `whole` */
export function assertBeginning(part: readonly Entry[], whole: readonly Entry[], what: string) {
  const histories = historiesOf(whole);
  for (const [key, values] of historiesOf(part)) {
    const expected = histories.get(key)?.slice(0, values.length);
    assert.deepEqual(values, expected, `${what} has ${values} of ${key}, and not ${expected}`);
  }
}
