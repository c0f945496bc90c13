import { create, toBinary } from "@bufbuild/protobuf";
import { ByteWriter, concat } from "../../base/bytes.ts";
import type { BatchEncoder, EncodedBatch } from "../../client-core/records.ts";
import { PRODUCE_REQUEST_RECORD_OPTIONS_TAG } from "../../gen/fields.ts";
import { type RecordOptions, RecordOptionsSchema } from "../../gen/proglog/v1/log_service_pb.ts";

/** The ID and the due time of a record, as the API has them. */
export type OptionFields = Partial<Pick<RecordOptions, "id" | "due">>;

/** Gathers the options of the records in a {@link BatchEncoder}. */
export class BatchOptions {
  readonly #encoder: BatchEncoder;
  readonly #fields = new ByteWriter();

  constructor(encoder: BatchEncoder) {
    this.#encoder = encoder;
  }

  /** Sets the options of the record that was added last. */
  set(options: OptionFields | undefined): void {
    if (options === undefined) return;
    const message = create(RecordOptionsSchema, {
      ...options,
      index: this.#encoder.recordCount - 1,
    });
    this.#fields
      .u8(PRODUCE_REQUEST_RECORD_OPTIONS_TAG)
      .sized(toBinary(RecordOptionsSchema, message));
  }

  /** Takes the encoder's batch, followed by the options of its records. */
  take(): EncodedBatch {
    const batch = this.#encoder.take();
    if (this.#fields.size === 0) return batch;
    const bytes = concat([batch.bytes, this.#fields.bytes]);
    this.#fields.reset();
    return { ...batch, bytes };
  }
}
