import type { Admin } from "proglog/admin";
import { eventually, succeeds } from "../../../support/eventually.ts";

/** Repeats the request, which is refused while a replica is behind. */
export async function beginSplit(admin: Admin, topic: string, total: number): Promise<void> {
  await eventually(
    `topic ${topic} begins to split`,
    succeeds(() => admin.addPartitions(topic, total)),
  );
}

/** Waits until a topic has this many partitions, and all of them have finished their split. */
export async function whenSplit(admin: Admin, topic: string, total: number): Promise<void> {
  await eventually(`topic ${topic} has split into ${total} partitions`, async () => {
    const { partitions = [] } = await admin.getTopic(topic);
    return partitions.length === total && partitions.every(({ status }) => status && !status.split);
  });
}
