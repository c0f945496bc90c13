import type { PartitionQueue, RoutedRecord } from "../../client-core/append/record-router.ts";
import type { Appended } from "../types.ts";
import type { BatchSender } from "./batch-sender.ts";

/** A record whose caller waits. */
export interface Waiting extends RoutedRecord {
  /** A time to live is added when the options are checked. */
  bytes: Uint8Array;
  resolve(appended: Appended): void;
  reject(error: unknown): void;
  /** Set if the record has options or a schema. It resolves when they have been checked, and never rejects. */
  checked?: Promise<void>;
  /** Its ID and due time, encoded. */
  options?: Uint8Array | undefined;
}

export type Queue = PartitionQueue<Waiting, BatchSender>;
