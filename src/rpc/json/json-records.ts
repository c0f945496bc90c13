import { type DescMessage, fromBinary, type Message } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { ProglogError } from "../../base/errors.ts";
import {
  CONSUME_RESPONSE_RECORDS_NUMBER,
  CONSUMED_RECORD_OFFSET_NUMBER,
  CONSUMED_RECORD_RECORD_NUMBER,
} from "../../gen/fields.ts";
import {
  ConsumeResponseSchema,
  ConsumeStreamResponseSchema,
  ListKeysResponseSchema,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { RecordSchema } from "../../gen/proglog/v1/record_pb.ts";

// Records in JSON. Binary responses contain stored records undecoded, so invalid ones are only found here.

const RESPONSES: ReadonlySet<string> = new Set([
  ConsumeResponseSchema.typeName,
  ConsumeStreamResponseSchema.typeName,
  ListKeysResponseSchema.typeName,
]);

/**
 * Decodes a response for JSON. It may be from another server, which did not check its records.
 * @throws STORE_CORRUPT for a record that cannot be shown
 */
export function toShownMessage(output: DescMessage, bytes: Uint8Array): Message {
  try {
    return fromBinary(output, bytes);
  } catch (cause) {
    if (RESPONSES.has(output.typeName)) checkResponse(bytes);
    throw cause;
  }
}

/** @throws STORE_CORRUPT when `body` is no record */
export function checkShown(offset: number | bigint | string, body: Uint8Array): void {
  try {
    fromBinary(RecordSchema, body);
  } catch (cause) {
    // Its checksum is valid, so it was stored like this: by another program, or because of a defect.
    throw new ProglogError(
      "STORE_CORRUPT",
      `Cannot decode record ${offset}: the stored data is not a valid proglog.v1.Record`,
      { metadata: { offset }, cause },
    );
  }
}

function checkResponse(bytes: Uint8Array): void {
  const response = new BinaryReader(bytes);
  while (response.pos < response.len) {
    const [field, type] = response.tag();
    if (field === CONSUME_RESPONSE_RECORDS_NUMBER)
      checkConsumed(new BinaryReader(response.bytes()));
    else response.skip(type);
  }
}

function checkConsumed(consumed: BinaryReader): void {
  let offset: bigint | string = "0";
  while (consumed.pos < consumed.len) {
    const [field, type] = consumed.tag();
    if (field === CONSUMED_RECORD_OFFSET_NUMBER) offset = consumed.uint64();
    else if (field === CONSUMED_RECORD_RECORD_NUMBER) checkShown(offset, consumed.bytes());
    else consumed.skip(type);
  }
}
