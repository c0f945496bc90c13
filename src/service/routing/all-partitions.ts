import { ProglogError } from "../../base/errors.ts";
import type { PartitionedTopic } from "../../topics/partitioning.ts";

/** The partitions that one request is sent to at the same time. */
const CONCURRENCY = 64;

/** The most partitions that one error names. */
const NAMED_MAX = 10;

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
  let next = 0;
  const work = async () => {
    for (let partition = next; partition < partitionCount; partition = next) {
      next += 1;
      outcomes[partition] = await serve(partition);
    }
  };
  await Promise.all(Array.from({ length: Math.min(CONCURRENCY, partitionCount) }, work));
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
  const named = failed.slice(0, NAMED_MAX).map(({ partition }) => partition);
  const rest = failed.length > named.length ? ` and ${failed.length - named.length} more` : "";
  const which = `${failed.length === 1 ? "partition" : "partitions"} ${named.join(", ")}${rest}`;
  throw new ProglogError(
    error.reason,
    `${error.message}. The change has reached all partitions except ${which}; repeat it to complete it`,
    { metadata: { ...error.metadata, outcome: "unknown" }, cause: error },
  );
}
