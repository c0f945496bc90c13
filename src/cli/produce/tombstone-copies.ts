import { Code } from "@connectrpc/connect";
import { CommandError } from "../../base/command-errors.ts";
import { partitionName, partitionOfKey } from "../../base/partitions.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import { BatchEncoder } from "../../client-core/records.ts";
import { failureOf } from "../client/failure.ts";
import { appendBatch } from "../client/single-batch.ts";
import { printKey } from "../consume/selection.ts";
import { exitCodeOf } from "../errors.ts";
import { forEachPartition, layoutIn } from "../partitions.ts";
import type { ServerConnection } from "../server-connection.ts";
import { BatchOptions } from "./batch-options.ts";
import type { InputRecord } from "./topic-writer.ts";

/** The caller may not read the key, or it is too long to be looked up. The partition then gets the tombstone. */
const CANNOT_LOOK_UP: readonly unknown[] = [Code.PermissionDenied, Code.InvalidArgument];

/**
 * In a topic that is partitioned by client, appends a tombstone to the partitions that have its key, except to that of the key's
 * hash (ADR 105).
 *
 * @returns the number of copies, and the present layout
 * @throws {CommandError}
 */
export async function copyTombstone(
  server: ServerConnection,
  topic: string,
  layout: PartitionLayout,
  record: InputRecord,
): Promise<{ readonly count: number; readonly layout: PartitionLayout }> {
  const { frame, key, bytes, start, end, options } = record;
  const { partitionCount, topicId } = layout;
  const own = partitionOfKey(key, partitionCount);
  let count = 0;
  const copyTo = async (partition: number) => {
    if (partition === own) return;
    const name = partitionName(topic, partition);
    const mayHaveKey = await server.log
      .getLatest({ topic: name, topicId: BigInt(topicId), keys: [key] })
      .then(
        ({ results }) => results[0]?.record !== undefined,
        (thrown: unknown) =>
          CANNOT_LOOK_UP.includes(failureOf(thrown).code) || Promise.reject(thrown),
      );
    if (!mayHaveKey) return;
    const encoder = new BatchEncoder({ recordsMax: 1, bytesMax: 1 });
    const batch = new BatchOptions(encoder);
    encoder.add(frame, bytes, start, end);
    batch.set(options);
    await appendBatch(server, { name, topicId }, batch.take());
    count += 1;
  };
  try {
    await forEachPartition(partitionCount, copyTo);
    return { count, layout };
  } catch (cause) {
    const failure = failureOf(cause);
    if (failure.metadata["grownFrom"])
      return await copyTombstone(server, topic, layoutIn(cause), record);
    const message = `Cannot delete key ${printKey(key)} in all partitions of ${topic}: ${failure.message}`;
    throw new CommandError(message, { exitCode: exitCodeOf(failure), cause });
  }
}
