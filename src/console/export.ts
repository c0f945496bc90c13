import { base64Encode } from "@bufbuild/protobuf/wire";
import type { Client } from "@connectrpc/connect";
import { allPartitions, partitionName } from "../base/partitions.ts";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import type { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { type ListedRecord, RecordWindow } from "./record-window.ts";
import { filterOf, placeInPartition, type Source } from "./search.ts";
import { textOf } from "./text.ts";

export interface ExportStep {
  readonly records: readonly ListedRecord[];
  /** The share of the work that is done, from 0 to 1. */
  readonly progress: number;
  /** An open transaction holds back later records of this partition. */
  readonly isHeldBack?: boolean;
}

/**
 * Reads all records that a search selects, partition by partition, each up to the end that it has when its turn comes.
 * A search without a position covers the whole topic. @throws if any part cannot be read
 */
export async function* readAll(
  log: Client<typeof LogService>,
  topics: Client<typeof TopicService>,
  { layout, search, partition: only }: Source,
  signal: AbortSignal,
): AsyncGenerator<ExportStep> {
  const { name, partitionCount } = layout;
  const place = search.place === "end" ? "start" : search.place;
  const partitions = only === undefined ? allPartitions(partitionCount) : [only];
  for (const [at, partition] of partitions.entries()) {
    const topic = partitionCount === 1 ? name : partitionName(name, partition);
    const window = new RecordWindow(log, topics, topic, filterOf(search));
    await window.open(placeInPartition(place, partition), signal);
    const [start, end] = [window.searchedTo, window.highWatermark];
    while (window.searchedTo < end) {
      await window.newer(signal);
      const records = window.records.filter(({ offset }) => offset < end);
      window.keep(window.searchedTo, undefined);
      const share = Math.min(1, Number(window.searchedTo - start) / Number(end - start));
      yield { records, progress: (at + share) / partitions.length };
    }
    if (window.wasHeldBack)
      yield { records: [], progress: (at + 1) / partitions.length, isHeldBack: true };
  }
}

/** The lines that `proglog consume --format json` prints, and `proglog produce --input json` reads. */
export function toJsonLines(records: readonly ListedRecord[]): string {
  return records.map((found) => `${JSON.stringify(toJson(found))}\n`).join("");
}

function toJson({ partition, offset, appendTimeUnixUs, record }: ListedRecord) {
  const micros = `${appendTimeUnixUs % 1_000n}`.padStart(3, "0");
  const time = new Date(Number(appendTimeUnixUs / 1_000n)).toISOString().replace("Z", `${micros}Z`);
  const position = { partition, offset: Number(offset), time };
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
  };
}

function fieldOf(name: string, bytes: Uint8Array): Record<string, string> {
  const text = textOf(bytes);
  return text === undefined ? { [`${name}Base64`]: base64Encode(bytes) } : { [name]: text };
}
