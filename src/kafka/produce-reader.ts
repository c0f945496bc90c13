import { MalformedBytesError } from "../base/bytes.ts";
import type { TopicReference } from "./addressing.ts";
import type { KafkaCall } from "./call.ts";
import { PRODUCE, type ProduceRequest } from "./gen/messages.ts";
import type { RequestBody } from "./request-body.ts";
import { type MessageReader, tooManyItems, truncated } from "./wire/decode.ts";
import type { Field } from "./wire/schema.ts";

/* Each structure of a Produce ends with what it contains: the request with topics, and a topic with partitions. */
const REQUEST_FIELDS = PRODUCE.request.slice(0, -1);
const TOPIC_FIELDS = ((PRODUCE.request.at(-1) as Field).type as readonly Field[]).slice(0, -1);

export type ProduceHead = Omit<ProduceRequest, "topicData">;

export interface ProducedTopic extends TopicReference {
  readonly name: string;
}

export interface ProducedPartition {
  readonly index: number;
  /** The size of its records, which come next in the body. It is negative for null. */
  readonly byteCount: number;
}

/**
 * Decodes a Produce as it arrives, and leaves the records of each partition to its caller. A request can therefore be
 * larger than the memory that it may use. All methods throw MalformedBytesError, and as those of {@link RequestBody}.
 */
export class ProduceReader {
  readonly #body: RequestBody;
  readonly #call: KafkaCall;
  readonly #isFlexible: boolean;
  readonly #itemsMax: number;
  #itemCount = 0;
  #topicsLeft = 0;
  #partitionsLeft = 0;
  /** The structures that have ended, and whose tagged fields come next. */
  #endedCount = 0;

  /** @param itemsMax the most topics and partitions together */
  constructor(body: RequestBody, call: KafkaCall, itemsMax: number) {
    this.#body = body;
    this.#call = call;
    this.#isFlexible = call.version >= PRODUCE.flexibleFrom;
    this.#itemsMax = itemsMax;
  }

  /** Call it first. */
  async head(): Promise<ProduceHead> {
    const { count, fields } = await this.#decode((reader) => {
      this.#call.readHeader(reader, this.#isFlexible);
      return this.#fieldsAndCount(reader, REQUEST_FIELDS);
    });
    this.#topicsLeft = this.#count(count);
    return fields as ProduceHead;
  }

  /** Call it when all partitions of the previous topic have been read. @returns undefined at the end of the request */
  async nextTopic(): Promise<ProducedTopic | undefined> {
    if (this.#topicsLeft === 0) {
      this.#endedCount += 1;
      if (this.#isFlexible) await this.#decode(() => undefined);
      await this.#body.skip(this.#body.bytesLeft);
      return undefined;
    }
    this.#topicsLeft -= 1;
    const { count, fields } = await this.#decode((reader) =>
      this.#fieldsAndCount(reader, TOPIC_FIELDS),
    );
    this.#partitionsLeft = this.#count(count);
    return fields as ProducedTopic;
  }

  /** Call it when the previous records have been read or skipped. @returns undefined at the end of the topic */
  async nextPartition(): Promise<ProducedPartition | undefined> {
    if (this.#partitionsLeft === 0) {
      this.#endedCount += 1;
      return undefined;
    }
    this.#partitionsLeft -= 1;
    const partition = await this.#decode((reader) => ({
      index: reader.int32(),
      byteCount: reader.length(this.#isFlexible),
    }));
    if (partition.byteCount > this.#body.bytesLeft) throw truncated();
    this.#endedCount = 1;
    return partition;
  }

  #decode<T>(read: (reader: MessageReader) => T): Promise<T> {
    const endedCount = this.#isFlexible ? this.#endedCount : 0;
    this.#endedCount = 0;
    return this.#body.decode((reader) => {
      for (let left = endedCount; left > 0; left -= 1) reader.skipTaggedFields();
      return read(reader);
    });
  }

  #fieldsAndCount(reader: MessageReader, fields: readonly Field[]) {
    return {
      fields: reader.fields(fields, this.#call.version, this.#isFlexible),
      count: reader.length(this.#isFlexible),
    };
  }

  #count(count: number): number {
    if (count < 0) throw new MalformedBytesError("A list of topics or partitions is null");
    this.#itemCount += count;
    if (this.#itemCount > this.#itemsMax) throw tooManyItems(this.#itemsMax);
    return count;
  }
}
