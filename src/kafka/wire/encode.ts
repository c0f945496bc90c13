import { KIB } from "../../base/units.ts";
import {
  API_VERSIONS_KEY,
  type ApiSpec,
  defaultOf,
  emptyValueOf,
  type Field,
  type Init,
  isNullable,
} from "./schema.ts";

/** Larger values are not copied, but become parts of their own. */
const COPIED_BYTES_MAX = 16 * KIB;
const FIRST_BUFFER_BYTES = 256;
/** A buffer of this size becomes a part instead of growing. Its spare room and its copies would count in no budget. */
const PART_BYTES = 32 * KIB;

/** The largest number below 2^63. */
const INT64_MAX = 2 ** 63 - 1024;

/** The frame of a response, in parts. Fields that its version lacks are left out. */
export function encodeResponse(
  spec: ApiSpec,
  version: number,
  correlationId: number,
  response: object,
): Uint8Array[] {
  const isFlexible = version >= spec.flexibleFrom;
  const writer = new FrameWriter();
  writer.int(correlationId, 4);
  if (isFlexible && spec.key !== API_VERSIONS_KEY) writer.noTaggedFields();
  writer.struct(spec.response, response, version, isFlexible);
  return writer.finish();
}

/** Encodes one frame: a length of four bytes, and a message. It throws RangeError for a value that does not fit. */
export class FrameWriter {
  readonly #parts: Uint8Array[] = [];
  #buffer = Buffer.allocUnsafe(FIRST_BUFFER_BYTES);
  /** The bytes from `#start` to `#at` are not in `#parts` yet. */
  #start = 0;
  #at = 4;

  int(value: number, size: 1 | 2 | 4): void {
    this.#reserve(size);
    this.#at = this.#buffer.writeIntBE(value, this.#at, size);
  }

  string(value: string | null, isFlexible: boolean): void {
    const length = value === null ? -1 : Buffer.byteLength(value);
    this.#length(length, 2, isFlexible);
    if (value === null) return;
    this.#reserve(length);
    this.#at += this.#buffer.write(value, this.#at);
  }

  noTaggedFields(): void {
    this.int(0, 1);
  }

  struct(fields: readonly Field[], value: object, version: number, isFlexible: boolean): void {
    let tagged: (readonly [number, Uint8Array])[] | undefined;
    for (const field of fields) {
      if (version < field.first || version > field.last) continue;
      const given = (value as Readonly<Record<string, unknown>>)[field.name];
      if (field.tag !== undefined) {
        if (given === undefined) continue;
        tagged ??= [];
        tagged.push([field.tag, new FrameWriter().#only(field, given, version)]);
        continue;
      }
      let found = given === undefined ? defaultOf(field) : given;
      if (found === null && !isNullable(field, version)) found = emptyValueOf(field);
      this.#field(field, found, version, isFlexible);
    }
    if (isFlexible) this.#taggedFields(tagged);
  }

  finish(): Uint8Array[] {
    this.#cut();
    const size = this.#parts.reduce((sum, { length }) => sum + length, -4);
    (this.#parts[0] as Buffer).writeInt32BE(size);
    return this.#parts;
  }

  /** Encodes one value, without a frame. */
  #only(field: Field, value: unknown, version: number): Uint8Array {
    this.#field(field, value, version, true);
    return Buffer.concat(this.finish()).subarray(4);
  }

  #taggedFields(tagged: readonly (readonly [number, Uint8Array])[] = []): void {
    this.#varint(tagged.length);
    for (const [tag, bytes] of tagged) {
      this.#varint(tag);
      this.#varint(bytes.length);
      this.#raw(bytes);
    }
  }

  #field(field: Field, value: unknown, version: number, isFlexible: boolean): void {
    if (field.isList) {
      const items = value as readonly unknown[] | null;
      this.#length(items === null ? -1 : items.length, 4, isFlexible);
      for (const item of items ?? []) this.#value(field, item, version, isFlexible);
      return;
    }
    if (typeof field.type !== "string" && isNullable(field, version)) {
      this.int(value === null ? -1 : 1, 1);
      if (value === null) return;
    }
    this.#value(field, value, version, isFlexible);
  }

  #value({ type }: Field, value: unknown, version: number, isFlexible: boolean): void {
    if (typeof type !== "string") this.struct(type, value as object, version, isFlexible);
    else if (type === "int32") this.int(value as number, 4);
    else if (type === "int16") this.int(value as number, 2);
    else if (type === "int8" || type === "bool") this.int(Number(value), 1);
    else if (type === "int64") this.#int64(value as number);
    else if (type === "string") this.string(value as string | null, isFlexible);
    else if (type === "uuid") this.#raw(Buffer.from(value as string, "hex"));
    else this.#bytes(value as Init<Uint8Array> | null, isFlexible);
  }

  /** A value that was decoded from 2^63 - 1 has been rounded up, and must not overflow. */
  #int64(value: number): void {
    const bounded = Math.min(value, INT64_MAX);
    this.int(Math.floor(bounded / 2 ** 32), 4);
    this.int(bounded | 0, 4);
  }

  /** @param value may be given in parts */
  #bytes(value: Init<Uint8Array> | null, isFlexible: boolean): void {
    const parts = value instanceof Uint8Array ? [value] : value;
    this.#length(parts?.reduce((sum, { length }) => sum + length, 0) ?? -1, 4, isFlexible);
    for (const part of parts ?? []) this.#raw(part);
  }

  #raw(bytes: Uint8Array): void {
    if (bytes.length > COPIED_BYTES_MAX) {
      this.#cut();
      this.#parts.push(bytes);
      return;
    }
    this.#reserve(bytes.length);
    this.#buffer.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** @param length -1 for null */
  #length(length: number, size: 2 | 4, isFlexible: boolean): void {
    if (isFlexible) this.#varint(length + 1);
    else this.int(length, size);
  }

  #varint(value: number): void {
    this.#reserve(5);
    let rest = value;
    for (; rest > 127; rest >>>= 7) this.#buffer[this.#at++] = rest | 128;
    this.#buffer[this.#at++] = rest;
  }

  #reserve(count: number): void {
    if (this.#at + count <= this.#buffer.length) return;
    const doubled = 2 * (this.#at - this.#start) + FIRST_BUFFER_BYTES;
    if (doubled > PART_BYTES) this.#cut();
    const grown = Buffer.allocUnsafe(Math.min(doubled, PART_BYTES) + count);
    this.#at = this.#buffer.copy(grown, 0, this.#start, this.#at);
    this.#start = 0;
    this.#buffer = grown;
  }

  #cut(): void {
    if (this.#at > this.#start) this.#parts.push(this.#buffer.subarray(this.#start, this.#at));
    this.#start = this.#at;
  }
}
