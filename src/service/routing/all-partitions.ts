import { ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { allPartitions, namePartitions } from "../../base/partitions.ts";
import type { PartitionedTopic } from "../../topics/records/partitioning.ts";

/** The partitions that one request is sent to at the same time. */
export const PARTITIONS_AT_ONCE = 64;

/** What one partition has made of a request. */
export type PartitionOutcome<Value> =
  | { readonly partition: number; readonly value: Value; readonly error?: undefined }
  | { readonly partition: number; readonly error: ProglogError };

/** Runs `serve` for every partition. One that fails does not stop the others. @returns the outcomes by partition */
export async function onAllPartitions<Value>(
  { partitionCount }: PartitionedTopic,
  serve: (partition: number) => Promise<PartitionOutcome<Value>>,
): Promise<PartitionOutcome<Value>[]> {
  const outcomes: PartitionOutcome<Value>[] = [];
  await forEachOf(allPartitions(partitionCount), PARTITIONS_AT_ONCE, async (partition) => {
    outcomes[partition] = await serve(partition);
  });
  return outcomes;
}

/**
 * The values of a change that has to reach all partitions, and that is safe to repeat.
 * @throws the first error. If other partitions have changed, it names those that have not, and its outcome is unknown
 */
export function requireAll<Value>(outcomes: readonly PartitionOutcome<Value>[]): Value[] {
  const values = outcomes.flatMap((outcome) => (outcome.error ? [] : [outcome.value]));
  const failed = outcomes.filter(({ error }) => error !== undefined);
  const error = failed[0]?.error;
  if (error === undefined) return values;
  if (values.length === 0) throw error;
  const which = namePartitions(failed.map(({ partition }) => partition));
  throw new ProglogError(
    error.reason,
    `${error.message}. The change has reached all partitions except ${which}; repeat it to complete it`,
    { metadata: { ...error.metadata, outcome: "unknown" }, cause: error },
  );
}
