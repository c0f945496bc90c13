import type { Appended } from "../types.ts";

/** A record whose caller waits. */
export interface Waiting {
  /** Encoded. */
  readonly bytes: Uint8Array;
  readonly memoryBytes: number;
  /** The deadline, in monotonic time. */
  readonly endMs: number;
  /** A later deadline, which applies if all records of the batch have one. Only `appendAll` sets it. */
  readonly extendedEndMs?: number;
  readonly nextOffset: number | undefined;
  /** The one that the caller has named. It is not checked yet. */
  readonly partition: number | undefined;
  resolve(appended: Appended): void;
  reject(error: unknown): void;
  /** Nobody waits for it any more, and it was not sent. */
  isDropped: boolean;
  isSent: boolean;
  /** Set if the record has options or a schema. It resolves when they have been checked, and never rejects. */
  checked?: Promise<void>;
  /** Its ID and due time, encoded. */
  options?: Uint8Array | undefined;
}

/** Distributes the appends to a topic over its partitions: see `partitioned-appends.ts`. */
export interface Partitions {
  add(records: readonly Waiting[]): void;
  whenIdle(): Promise<void>;
}
