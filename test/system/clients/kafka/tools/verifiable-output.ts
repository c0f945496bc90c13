/** Reads the lines of JSON that VerifiableProducer and VerifiableConsumer print. */
import { readFileSync } from "node:fs";
import type { ConsumerEvent, NumberedRecord, Position } from "./history.ts";

type Line = { readonly timestamp: number } & (
  | ({ readonly name: "producer_send_success" | "record_data"; readonly value: string } & Position)
  | { readonly name: "producer_send_error"; readonly message: string }
  | { readonly name: "tool_data"; readonly sent: number }
  | { readonly name: "partitions_assigned"; readonly partitions: readonly { partition: number }[] }
  | { readonly name: "offsets_committed"; readonly success: boolean; readonly offsets: Position[] }
);

function linesOf(path: string): Line[] {
  return readFileSync(path, "utf8")
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line) => JSON.parse(line));
}

export interface ProducerOutput {
  readonly sentCount: number;
  readonly acknowledged: NumberedRecord[];
  readonly errors: string[];
  /** The longest time without an acknowledgement from some partition. */
  readonly pauseMsMax: number;
}

export function readProducerOutput(path: string): ProducerOutput {
  const output = {
    sentCount: 0,
    acknowledged: [] as NumberedRecord[],
    errors: [] as string[],
    pauseMsMax: 0,
  };
  const lastMs = new Map<number, number>();
  for (const line of linesOf(path)) {
    if (line.name === "tool_data") output.sentCount = line.sent;
    if (line.name === "producer_send_error") output.errors.push(line.message);
    if (line.name !== "producer_send_success") continue;
    const { partition, offset, timestamp } = line;
    output.acknowledged.push({ partition, offset, value: Number(line.value) });
    const pauseMs = timestamp - (lastMs.get(partition) ?? timestamp);
    output.pauseMsMax = Math.max(output.pauseMsMax, pauseMs);
    lastMs.set(partition, timestamp);
  }
  return output;
}

export function readConsumerOutput(path: string): ConsumerEvent[] {
  return linesOf(path).flatMap((line): ConsumerEvent[] => {
    const atMs = line.timestamp;
    switch (line.name) {
      case "partitions_assigned":
        return [
          { kind: "assigned", atMs, partitions: line.partitions.map((one) => one.partition) },
        ];
      case "record_data": {
        const { partition, offset, value } = line;
        return [{ kind: "consumed", partition, offset, value: Number(value) }];
      }
      case "offsets_committed":
        if (!line.success) return [];
        return line.offsets.map(({ partition, offset }) => ({
          kind: "committed",
          atMs,
          partition,
          offset,
        }));
      default:
        return [];
    }
  });
}
