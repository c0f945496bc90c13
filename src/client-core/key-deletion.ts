import { forEachOf } from "../base/for-each.ts";
import { allPartitions, partitionName, topicOfName } from "../base/partitions.ts";
import type { ListKeysResponse } from "../gen/proglog/v1/log_service_pb.ts";
import { TOO_MUCH } from "./append/batch-queue.ts";
import { layoutOf, type PartitionLayout } from "./partition-layout.ts";

/** How long one call waits for an erasure. Each call also covers the tombstones since the previous one, so short calls might never succeed. */
export const ERASURE_CALL_MS = 600_000;

/** A topic with one partition, or one partition. */
export interface KeyPlace {
  readonly name: string;
  /** 0 accepts any topic of that name. */
  readonly topicId: number;
}

/** A response of `ListKeys` with `deletable`. */
export interface DeletablePage {
  readonly keys: readonly Uint8Array[];
  readonly topicId: number;
  readonly partition: number | undefined;
  readonly nextPageToken: string;
  readonly keepsHistory: boolean;
}

export function deletablePageOf(page: ListKeysResponse): DeletablePage {
  const { records, topicId, partition, nextPageToken, keepsHistory = false } = page;
  const keys = records.flatMap(({ record }) => (record ? [record.key] : []));
  return { keys, topicId: Number(topicId), partition, nextPageToken, keepsHistory };
}

export interface DeletionCalls {
  /** The number of partitions that are worked on at a time. */
  readonly callsAtOnce: number;
  list(place: KeyPlace, pageToken: string): Promise<DeletablePage>;
  /** Appends a tombstone for each key. Without it, the keys are only counted. */
  readonly remove?:
    | ((place: KeyPlace, keys: readonly Uint8Array[]) => Promise<unknown>)
    | undefined;
  failureOf(thrown: unknown): {
    readonly reason?: string | undefined;
    readonly metadata: Readonly<Record<string, string>>;
    readonly mayBeDone: boolean;
  };
}

/**
 * Deletes each listed key in the partition that has listed it. If the topic grows or compaction overtakes a list, it lists
 * again, which omits the keys that it has deleted.
 *
 * @throws what the calls throw, unless every partition has been listed to its end
 */
export async function deleteListedKeys(
  topic: string,
  calls: DeletionCalls,
): Promise<{ count: number; keepsHistory: boolean }> {
  const result = { count: 0, keepsHistory: false };
  let keysMax = Number.POSITIVE_INFINITY;
  /** Halves its batches for as long as the server finds them too large. */
  const remove = async (place: KeyPlace, keys: readonly Uint8Array[]) => {
    for (let done = 0; done < keys.length;) {
      const part = keys.slice(done, done + keysMax);
      try {
        await calls.remove?.(place, part);
        done += part.length;
        result.count += part.length;
      } catch (thrown) {
        const { reason, mayBeDone } = calls.failureOf(thrown);
        if (mayBeDone || part.length === 1 || !TOO_MUCH.includes(reason)) throw thrown;
        keysMax = Math.ceil(part.length / 2);
      }
    }
  };
  const deleteIn = async (first: KeyPlace) => {
    let [place, pageToken] = [first, ""];
    do {
      const page = await calls.list(place, pageToken);
      const { keys, partition, topicId } = page;
      const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
      place = { name, topicId };
      await remove(place, keys);
      result.keepsHistory ||= page.keepsHistory;
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  };
  for (let layout: PartitionLayout | undefined; ;) {
    try {
      await forEachOf(placesOf(topic, layout), calls.callsAtOnce, deleteIn);
      return result;
    } catch (thrown) {
      const { reason, metadata } = calls.failureOf(thrown);
      const next = reason === "PARTITION_REQUIRED" ? layoutOf(metadata) : layout;
      if (next?.topicId === layout?.topicId && reason !== "OFFSET_OUT_OF_RANGE") throw thrown;
      layout = next;
      if (calls.remove === undefined) result.count = 0;
    }
  }
}

function placesOf(topic: string, layout: PartitionLayout | undefined): KeyPlace[] {
  if (layout === undefined) return [{ name: topic, topicId: 0 }];
  const { partitionCount, topicId } = layout;
  return allPartitions(partitionCount).map((at) => ({ name: partitionName(topic, at), topicId }));
}
