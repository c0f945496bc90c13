/* The checks of a native transaction that need its records and conditions by partition. */
import { ProglogError } from "../../base/errors.ts";
import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import type { TransactionPart } from "../../cluster/transactions/cluster-transactions.ts";
import { keyOf } from "../../cluster/transactions/parts.ts";
import { shownKey } from "../../topics/records/partitioning.ts";
import { fieldError } from "../request-errors.ts";

type NamedPart = Pick<TransactionPart, "conditions" | "options" | "records"> & {
  readonly name: string;
};

/**
 * Refuses a key that is read in one partition and written to another, where the condition of the next transaction would
 * miss it. The copies of a tombstone are one object, and one of them in such a partition suffices.
 * @param parts of topics that are partitioned by client
 * @throws WRONG_PARTITION
 */
export function checkWrittenWhereRead(parts: readonly NamedPart[]): void {
  const idOf = (name: string, key: Uint8Array) => `${name} ${Buffer.from(key).toString("latin1")}`;
  const readIn = new Map<string, string[]>();
  for (const { name, conditions } of parts) {
    for (const key of conditions.flatMap(({ keys }) => keys)) {
      const id = idOf(topicOfName(name), key);
      readIn.set(id, [...(readIn.get(id) ?? []), name]);
    }
  }
  if (readIn.size === 0) return;
  const guarded = new Set<Uint8Array>();
  const strays: { record: Uint8Array; key: Uint8Array; name: string; read: string }[] = [];
  for (const { name, records } of parts) {
    for (const record of records) {
      const key = keyOf(record);
      const names = key && readIn.get(idOf(topicOfName(name), key));
      if (names?.includes(name)) guarded.add(record);
      else if (key && names?.[0]) strays.push({ record, key, name, read: names[0] });
    }
  }
  const stray = strays.find(({ record }) => !guarded.has(record));
  if (stray === undefined) return;
  const [topic, key] = [topicOfName(stray.name), shownKey(stray.key)];
  const partition = parsePartitionName(stray.name)?.partition;
  const expectedPartition = parsePartitionName(stray.read)?.partition;
  throw new ProglogError(
    "WRONG_PARTITION",
    `Cannot append key ${JSON.stringify(key)} to partition ${partition} of topic "${topic}": the transaction has read it in partition ${expectedPartition}; append it there, or read it in both`,
    { metadata: { topic, key, partition, expectedPartition } },
  );
}

/** Otherwise DUPLICATE_RECORD could refer to a record that was never committed. @throws FIELD_INVALID */
export function checkIdsDiffer({ name, options = [], records }: NamedPart): void {
  const seen = new Set<string>();
  for (const { id, index } of options) {
    const record = records[index];
    if (!id || record === undefined) continue;
    const scoped = `${keyOf(record)?.join() ?? ""} ${id}`;
    if (seen.has(scoped))
      throw fieldError(
        "appends",
        `two records for topic "${topicOfName(name)}" have the same key and the ID ${JSON.stringify(id)}; give each its own ID, such as the command's ID and a number`,
      );
    seen.add(scoped);
  }
}
