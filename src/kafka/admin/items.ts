import { forEachOf } from "../../base/for-each.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { pause } from "../../base/pause.ts";
import type { RemoteGroups } from "../../service/remote-groups.ts";
import type { RemoteTopics } from "../../service/remote-topics.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, type ErrorFields, MESSAGES_MAX } from "../errors.ts";

/** What the APIs that administer topics need from the server. */
export interface AdminOptions {
  readonly remoteTopics: RemoteTopics;
  readonly remoteGroups: RemoteGroups;
  /** The partitions of a topic that is created on first use. With 0, none is created. */
  readonly autoCreatePartitions: number;
}

export const ADMIN_CODES: ErrorCodes = {
  byReason: {
    ...denialsAs("TOPIC_AUTHORIZATION_FAILED"),
    TOPIC_NAME_INVALID: "INVALID_TOPIC_EXCEPTION",
    TOPIC_NOT_FOUND: "UNKNOWN_TOPIC_OR_PARTITION",
    TOPIC_REPLACED: "UNKNOWN_TOPIC_OR_PARTITION",
    TOPIC_EXISTS: "TOPIC_ALREADY_EXISTS",
    TOPIC_LIMIT: "POLICY_VIOLATION",
    GROUP_LIMIT: "POLICY_VIOLATION",
    TOPIC_RESERVED: "POLICY_VIOLATION",
    SPLIT_BLOCKED: "POLICY_VIOLATION",
    SETTING_INVALID: "INVALID_CONFIG",
    DISK_FULL: "KAFKA_STORAGE_ERROR",
  },
  otherwise: "REQUEST_TIMED_OUT",
};

/** The items of one request that are served at the same time. */
const CONCURRENCY = 8;

/** After this many items, a request lets other work run. */
const TURN_ITEMS = 256;

/** Serves the items of a request, each of which succeeds or fails alone. @returns the results in the order of the items */
export async function serveItems<Item, Result>(
  call: KafkaCall,
  items: readonly Item[],
  codes: ErrorCodes,
  serve: (item: Item) => Promise<Result>,
): Promise<(Item & (Result | Partial<ErrorFields>))[]> {
  const results: (Item & (Result | Partial<ErrorFields>))[] = [];
  let errorCount = 0;
  // An item may be a call of its own, for which a caller with a rate limit waits.
  const concurrency = call.meter === undefined ? CONCURRENCY : 1;
  await forEachOf([...items.entries()], concurrency, async ([at, item]) => {
    try {
      if (at % TURN_ITEMS >= TURN_ITEMS - concurrency) await pause(call.server.clock, 0);
      const refusal = call.refusal ?? call.reason;
      if (refusal !== undefined) throw refusal;
      results[at] = { ...item, errorMessage: null, ...(await serve(item)) };
    } catch (thrown) {
      const fields = call.report(thrown, codes);
      errorCount += 1;
      results[at] = { ...item, ...fields, ...(errorCount > MESSAGES_MAX && { errorMessage: "" }) };
    }
  });
  return results;
}

/** Makes one change of a request as a call of its own, so that it has its own line in the audit log. */
export async function change<T>(
  call: KafkaCall,
  name: string,
  work: (call: KafkaCall) => Promise<T>,
): Promise<T> {
  await call.meter?.whenFree(call);
  return await call.nested(name, work);
}

/** Keeps one of the items that have the same key, and marks it if there were several. */
export function distinct<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
): (Item & { readonly isRepeated: boolean })[] {
  const byKey = new Map<string, Item & { readonly isRepeated: boolean }>();
  for (const item of items) byKey.set(keyOf(item), { ...item, isRepeated: byKey.has(keyOf(item)) });
  return [...byKey.values()];
}

/** As Kafka does, because the order of the changes would be undefined. */
export function refuseRepeated({ isRepeated }: { readonly isRepeated: boolean }): void {
  if (!isRepeated) return;
  const message = "The request names this topic more than once";
  throw new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
}
