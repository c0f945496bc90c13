import { base64Encode } from "@bufbuild/protobuf/wire";
import type { Client } from "@connectrpc/connect";
import { statusesIn } from "../client-core/removals.ts";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import type { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { expiryUsOf, isExpiry, printTtl } from "./expiry.ts";
import { type ListedRecord, windowOf } from "./record-window.ts";
import type { Source } from "./search.ts";
import { textOf } from "./text.ts";
import { readTopic } from "./topic-state.ts";

export interface ExportStep {
  readonly records: readonly ListedRecord[];
  /** The share of the work that is done, from 0 to 1. */
  readonly progress: number;
  /** An open transaction holds back later records. */
  readonly isHeldBack?: boolean;
}

/**
 * Reads all records that a search selects, up to the end that the topic has when the export begins.
 * A search without a position covers the whole topic. @throws if any part cannot be read
 */
export async function* readAll(
  log: Client<typeof LogService>,
  topics: Client<typeof TopicService>,
  source: Source,
  signal: AbortSignal,
): AsyncGenerator<ExportStep> {
  const [window, place] = windowOf(log, topics, source);
  const statuses = statusesIn(await readTopic(topics, source.layout.name, signal));
  await window.prune(statuses, signal);
  await window.open(place === "end" ? "start" : place, signal);
  yield* window.rest(signal);
  const own = source.partition === undefined ? statuses : [statuses[source.partition]];
  if (own.some((status) => status?.openTransactions?.heldBackRecords))
    yield { records: [], progress: 1, isHeldBack: true };
}

/** The lines that `proglog consume --format json` prints, and `proglog produce --input json` reads. */
export function toJsonLines(records: readonly ListedRecord[]): string {
  return records.map((found) => `${JSON.stringify(toJson(found))}\n`).join("");
}

function printTime(unixUs: bigint): string {
  const micros = `${unixUs % 1_000n}`.padStart(3, "0");
  return new Date(Number(unixUs / 1_000n)).toISOString().replace("Z", `${micros}Z`);
}

function toJson(found: ListedRecord) {
  const { partition, offset, appendTimeUnixUs, record } = found;
  const position = { partition, offset: Number(offset), time: printTime(appendTimeUnixUs) };
  const expiryUs = expiryUsOf(found);
  if (record === undefined) return position;
  const headers = record.headers.map(({ name, value, isNull }) => ({
    name,
    ...fieldOf("value", value),
    isNull: isNull || undefined,
  }));
  return {
    ...position,
    ...(record.key.length > 0 && fieldOf("key", record.key)),
    ...fieldOf("value", record.value),
    ...(headers.length > 0 && { headers }),
    clientTimeUnixUs: record.clientTimeUnixUs?.toString(),
    ...(record.deletion && { deletion: true, erases: record.erases === true }),
    expired: isExpiry(record) || undefined,
    ttl: printTtl(record),
    expiryTime: expiryUs === undefined ? undefined : printTime(expiryUs),
  };
}

function fieldOf(name: string, bytes: Uint8Array): Record<string, string> {
  const text = textOf(bytes);
  return text === undefined ? { [`${name}Base64`]: base64Encode(bytes) } : { [name]: text };
}
