/* This file loads the libraries for Avro and Protobuf. Import it only when there is a registry (ADR 34). */
import { shortened } from "../base/errors.ts";
import { avroReader } from "./avro.ts";
import { type Decoded, FRAME_BYTES, type Schema } from "./framing.ts";
import { UndecodableError } from "./output-budget.ts";
import { protobufReader } from "./protobuf.ts";

/** Decodes a framed key or value. It never throws. */
export type Decoder = (bytes: Uint8Array) => Decoded;

const CAUSE_LENGTH_MAX = 200;
const UTF8 = new TextDecoder("utf-8", { fatal: true });

export function decoderOf(id: number, schema: Schema): Decoder {
  let read: (payload: Uint8Array) => string;
  try {
    read = readerOf(schema);
  } catch (thrown) {
    return () => failure(`Cannot use schema ${id}`, thrown);
  }
  return (bytes) => {
    try {
      return { json: read(bytes.subarray(FRAME_BYTES)) };
    } catch (thrown) {
      if (thrown instanceof UndecodableError)
        return failure(`Cannot decode the data with schema ${id}`, thrown);
      return failure(`The data does not match schema ${id}`, thrown);
    }
  };
}

function readerOf(schema: Schema): (payload: Uint8Array) => string {
  if (schema.type === "AVRO") return avroReader(schema);
  if (schema.type === "PROTOBUF") return protobufReader(schema);
  if (schema.type === "JSON") return readJson;
  throw new RangeError(`its type "${schema.type}" is not supported`);
}

/** The text is kept, so that numbers are not rounded. Valid JSON has line breaks only between its tokens. */
function readJson(payload: Uint8Array): string {
  const text = UTF8.decode(payload);
  JSON.parse(text);
  return text.replaceAll(/[\r\n]\s*/g, "");
}

function failure(what: string, thrown: unknown): Decoded {
  const cause = thrown instanceof Error ? thrown.message : `${thrown}`;
  return { error: `${what}: ${shortened(cause, CAUSE_LENGTH_MAX)}` };
}
