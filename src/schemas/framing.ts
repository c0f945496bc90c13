/* The serializers of Kafka's schema registries write `[0][schema ID, 4 bytes][payload]`. */

export const FRAME_BYTES = 5;

/** A schema with everything that it refers to. */
export interface Schema {
  /** As the registry names it: `AVRO`, `PROTOBUF` or `JSON`. */
  readonly type: string;
  readonly text: string;
  /** Each one follows those that it refers to. */
  readonly references: readonly string[];
}

/** A key or a value as one line of JSON, or why it could not be decoded. */
export type Decoded =
  | { readonly json: string; readonly error?: undefined }
  | { readonly json?: undefined; readonly error: string };

/** Undefined if the bytes are not framed. No schema has the ID 0, which a small 64-bit integer would appear to have. */
export function schemaIdOf(bytes: Uint8Array): number | undefined {
  if (bytes.length < FRAME_BYTES || bytes[0] !== 0) return undefined;
  const id = new DataView(bytes.buffer, bytes.byteOffset).getInt32(1);
  return id > 0 ? id : undefined;
}
