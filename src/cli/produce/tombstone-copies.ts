import { codeToString } from "@connectrpc/connect/protocol-connect";
import { CommandError } from "../../base/command-errors.ts";
import { partitionName, partitionOfKey } from "../../base/partitions.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import { BatchEncoder } from "../../client-core/records.ts";
import { copyTombstones } from "../../client-core/tombstone-copies.ts";
import { failureOf } from "../client/failure.ts";
import { appendBatch } from "../client/single-batch.ts";
import { printKey } from "../consume/selection.ts";
import { exitCodeOf } from "../errors.ts";
import { CALLS_AT_ONCE, layoutIn } from "../partitions.ts";
import type { ServerConnection } from "../server-connection.ts";
import { BatchOptions } from "./batch-options.ts";
import type { InputRecord } from "./topic-writer.ts";

/**
 * Makes the CLI's calls for {@link copyTombstones}. The tombstone's own partition is that of its key's hash.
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
  try {
    await copyTombstones([record], partitionCount, own, {
      callsAtOnce: CALLS_AT_ONCE,
      async lookUp(partition) {
        const name = partitionName(topic, partition);
        const request = { topic: name, topicId: BigInt(topicId), keys: [key] };
        return (await server.log.getLatest(request)).results.map((one) => one.record);
      },
      async append(partition) {
        const encoder = new BatchEncoder({ recordsMax: 1, bytesMax: 1 });
        const batch = new BatchOptions(encoder);
        encoder.add(frame, bytes, start, end);
        batch.set(options);
        await appendBatch(server, { name: partitionName(topic, partition), topicId }, batch.take());
        count += 1;
      },
      codeOf: (thrown) => codeToString(failureOf(thrown).code),
    });
    return { count, layout };
  } catch (cause) {
    const failure = failureOf(cause);
    if (failure.metadata["grownFrom"])
      return await copyTombstone(server, topic, layoutIn(cause), record);
    const message = `Cannot delete key ${printKey(key)} in all partitions of ${topic}: ${failure.message}`;
    throw new CommandError(message, { exitCode: exitCodeOf(failure), cause });
  }
}
