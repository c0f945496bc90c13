import { fromBinary } from "@bufbuild/protobuf";
import { encodeText } from "../../base/bytes.ts";
import { CommandError, UsageError } from "../../base/command-errors.ts";
import { assert } from "../../base/errors.ts";
import { partitionName, partitionOfKey } from "../../base/partitions.ts";
import { RecordSchema } from "../../gen/proglog/v1/record_pb.ts";
import { Partitioning } from "../../gen/proglog/v1/topic_service_pb.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import { streamOfEviction } from "../../topics/records/stream-keys.ts";
import { CopiedHeaders } from "../produce/copied-headers.ts";
import type { ServerConnection } from "../server-connection.ts";
import { type ImportedRecord, ImportTarget } from "./target.ts";

/** Records without a key go to the partitions in turn, in runs of this many offsets. */
const RUN_OFFSETS = 1_000;

/** Shared by all calls, which are synchronous. */
const place: RecordKey = { start: 0, end: 0, isDeletion: false };

/** The topic of an import, which gives each record to the partition of its key. */
export class ImportTopic {
  readonly name: string;
  readonly headers: CopiedHeaders;
  /** One for each partition. There is only one if the import names a partition. */
  readonly targets: readonly ImportTarget[];

  private constructor(name: string, headers: CopiedHeaders, targets: readonly ImportTarget[]) {
    this.name = name;
    this.headers = headers;
    this.targets = targets;
  }

  /** @param signal abandons the batches in flight @throws TOPIC_NOT_FOUND, {@link UsageError}, {@link CommandError} */
  static async open(
    server: ServerConnection,
    name: string,
    signal: AbortSignal,
  ): Promise<ImportTopic> {
    const { topic, status, partitions } = await server.topics.getTopic({
      topic: name,
    });
    const headers = new CopiedHeaders();
    const targetOf = (target: string, nextOffset = 0n) => {
      const isCompacted = topic?.effectiveSettings?.compaction === true;
      const erasesKeys = topic?.effectiveSettings?.eraseDeletedKeys ?? ("auto" as const);
      const found = {
        topicId: topic?.id ?? 0n,
        isCompacted,
        erasesKeys,
        nextOffset: Number(nextOffset),
      };
      return new ImportTarget(
        server,
        target,
        { ...found, partitionCount: partitions.length || 1 },
        headers,
        signal,
      );
    };
    if (partitions.length === 0)
      return new ImportTopic(name, headers, [targetOf(name, status?.nextOffset)]);
    if (topic?.effectiveSettings?.partitioning === Partitioning.CLIENT) {
      throw new UsageError(
        `Cannot import to topic "${name}": it is partitioned by client, so the partition of a key is unknown. Name a partition, such as ${partitionName(name, 0)}`,
      );
    }
    const unknown = partitions.find((partition) => partition.status === undefined);
    if (unknown !== undefined) {
      throw new CommandError(
        `Cannot import to topic "${name}": partition ${unknown.partition} is unavailable. ${unknown.error}`,
      );
    }
    const targets = partitions.map((one) =>
      targetOf(partitionName(name, one.partition), one.status?.nextOffset),
    );
    return new ImportTopic(name, headers, targets);
  }

  /** The records that were acknowledged. */
  get recordCount(): number {
    return this.targets.reduce((sum, { writer }) => sum + writer.summary.records, 0);
  }

  /** The target of the record that has `offset` in the imported log. */
  targetOf(offset: number, record: ImportedRecord): ImportTarget {
    const { length } = this.targets;
    const ofKey =
      length > 1 && "body" in record ? partitionOfRecord(record.body, length) : undefined;
    const target = this.targets[ofKey ?? Math.floor(offset / RUN_OFFSETS) % length];
    assert(target !== undefined, "A record has no partition");
    return target;
  }

  /** As {@link ImportTarget.finish}. */
  async finish(nowUs: number | undefined): Promise<number> {
    let expiredCount = 0;
    for (const target of this.targets) expiredCount += await target.finish(nowUs);
    return expiredCount;
  }
}

/** Undefined for a record without a key. */
function partitionOfRecord(body: Uint8Array, partitionCount: number): number | undefined {
  if (!findKey(body, 0, body.length, place)) return undefined;
  const partition = partitionOfKey(body, partitionCount, place.start, place.end);
  if (partition !== undefined) return partition;
  // An evicted producer stays with its stream.
  const stream = streamOfEviction(fromBinary(RecordSchema, body).value);
  return stream === undefined ? undefined : partitionOfKey(encodeText(stream), partitionCount);
}
