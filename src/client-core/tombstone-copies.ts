import { forEachOf } from "../base/for-each.ts";
import { allPartitions } from "../base/partitions.ts";

/** The caller may not read the keys, or one is too long to be looked up. The partition then gets every tombstone. */
const CANNOT_LOOK_UP: readonly string[] = ["permission_denied", "invalid_argument"];

/** The calls with which a client copies tombstones. */
export interface CopyCalls<Tombstone> {
  readonly callsAtOnce: number;
  /** @returns for each tombstone, the last record of its key in the partition, or undefined */
  lookUp(partition: number): Promise<readonly unknown[]>;
  append(partition: number, copies: readonly Tombstone[]): Promise<unknown>;
  /** The Connect code of an error, such as `not_found`. */
  codeOf(thrown: unknown): string;
  /** What to throw for the error of a partition. By default, it is that error. */
  errorOf?(thrown: unknown, partition: number): unknown;
}

/**
 * In a topic that is partitioned by client, appends each tombstone also to the other partitions that have its key (ADR 105).
 * Call it before the tombstones are sent to their own partition, so that no copy is newer than a later record of its key.
 */
export async function copyTombstones<Tombstone>(
  tombstones: readonly Tombstone[],
  partitionCount: number,
  own: number | undefined,
  calls: CopyCalls<Tombstone>,
): Promise<void> {
  const copyTo = async (partition: number) => {
    const found = await calls.lookUp(partition).catch((thrown: unknown) => {
      if (!CANNOT_LOOK_UP.includes(calls.codeOf(thrown))) throw thrown;
    });
    const copies = tombstones.filter((_, at) => !found || found[at] !== undefined);
    if (copies.length > 0) await calls.append(partition, copies);
  };
  const others = allPartitions(partitionCount).filter((partition) => partition !== own);
  await forEachOf(others, calls.callsAtOnce, (partition) =>
    copyTo(partition).catch((thrown: unknown) => {
      throw calls.errorOf?.(thrown, partition) ?? thrown;
    }),
  );
}
