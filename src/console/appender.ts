import { equals } from "@bufbuild/protobuf";
import { type Client, ConnectError } from "@connectrpc/connect";
import { partitionName, partitionOfId, partitionOfKey } from "../base/partitions.ts";
import { TEMPORARY_PRODUCER_PREFIX } from "../base/temporary-producers.ts";
import { layoutOf } from "../client-core/partition-layout.ts";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import type { LogService, ProduceResponse } from "../gen/proglog/v1/log_service_pb.ts";
import { type Record as LogRecord, RecordSchema } from "../gen/proglog/v1/record_pb.ts";
import { ID_HEADER, SERVER_HEADERS } from "./headers.ts";
import { randomId } from "./random-id.ts";
import { textOf } from "./text.ts";
import type { Layout } from "./topic-state.ts";

/** Appends the records of one form. A record that is sent twice in a row is appended once, even if a response was lost. */
export class Appender {
  readonly #log: Client<typeof LogService>;
  #last:
    | { record: LogRecord; named: number | undefined; send: () => Promise<ProduceResponse> }
    | undefined;

  constructor(log: Client<typeof LogService>) {
    this.#log = log;
  }

  /** @param named the partition, if the visitor has chosen one @throws {RangeError} for a header of the server */
  async append(
    layout: Layout,
    record: LogRecord,
    named: number | undefined,
  ): Promise<ProduceResponse> {
    let last = this.#last;
    if (last === undefined || last.named !== named || !equals(RecordSchema, last.record, record))
      last = { record, named, send: await this.#prepare(layout, record, named) };
    this.#last = last;
    try {
      return await last.send();
    } catch (thrown) {
      const [info] = ConnectError.from(thrown).findDetails(ErrorInfoSchema);
      const { reason, metadata = {} } = info ?? {};
      if (reason !== "PARTITION_REQUIRED" && reason !== "TOPIC_REPLACED") throw thrown;
      // The next attempt uses the page's layout. Unless the server rules out an earlier success, the visitor decides on it.
      this.#last = undefined;
      if (metadata["stored"] !== "no") throw thrown;
      const { topicId, ...grown } = layoutOf(metadata);
      return await this.append({ ...layout, ...grown, id: BigInt(topicId) }, record, named);
    }
  }

  async #prepare(layout: Layout, entered: LogRecord, named: number | undefined) {
    const { name, id: topicId, isByKey, partitionCount } = layout;
    const { record, id } = splitId(entered);
    // A producer belongs to one partition, so the server cannot choose it.
    const ofKey = record.key.length > 0 ? partitionOfKey(record.key, partitionCount) : undefined;
    const partition = named ?? ofKey ?? partitionOfId(id || randomId(), partitionCount);
    const topic = partitionCount === 1 ? name : partitionName(name, partition);
    const wanted = TEMPORARY_PRODUCER_PREFIX + randomId();
    const { epoch, producerId } = await this.#log.openProducer({ topic, producerId: wanted });
    const producer = { id: producerId || wanted, epoch };
    const recordOptions = id === "" ? [] : [{ id }];
    // If clients choose the partitions, any of them may have the key of a tombstone, or the record's ID.
    const coversTopic = !isByKey && named === undefined;
    const request = { topic, topicId, records: [record], recordOptions, producer, coversTopic };
    return () => this.#log.produce(request);
  }
}

/** The server would drop its own headers. It writes the one with the ID from an option. @throws {RangeError} */
function splitId(record: LogRecord): { record: LogRecord; id: string } {
  const header = record.headers.find(({ name }) => name === ID_HEADER);
  const headers = record.headers.filter((one) => one !== header);
  const reserved = headers.find(({ name }) => SERVER_HEADERS.has(name.toLowerCase()));
  if (reserved !== undefined)
    throw new RangeError(`Cannot set the header ${reserved.name}, because the server sets it.`);
  const id = header === undefined ? "" : textOf(header.value);
  if (id === undefined) throw new RangeError(`The header ${ID_HEADER} must be text.`);
  return { record: { ...record, headers }, id };
}
