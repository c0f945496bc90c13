import { MalformedBytesError } from "../../base/bytes.ts";
import { defaultOf, type Field, isNullable, STRING_BYTES_MAX } from "./schema.ts";

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Decodes one of Kafka's messages. Every length and count is checked against the remaining bytes before anything is
 * allocated for it. Fields of the type `bytes` are views of the message. All methods throw MalformedBytesError.
 */
export class MessageReader {
  readonly #bytes: Buffer;
  readonly #itemsMax: number;
  #at = 0;
  #itemCount = 0;
  #textBytes = 0;

  /** @param itemsMax the most items of all lists together */
  constructor({ buffer, byteOffset, length }: Uint8Array, itemsMax: number) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
    this.#itemsMax = itemsMax;
  }

  /** The bytes that have been read. */
  get position(): number {
    return this.#at;
  }

  /** The items of all lists that have been read. */
  get itemCount(): number {
    return this.#itemCount;
  }

  /** The encoded size of all strings that have been read. */
  get textBytes(): number {
    return this.#textBytes;
  }

  /** The length that precedes a list or bytes. It is negative for null. */
  length(isFlexible: boolean): number {
    return isFlexible ? this.#varint() - 1 : this.int32();
  }

  int32(): number {
    return this.#bytes.readInt32BE(this.#advance(4));
  }

  /** The client ID of a request header, which is never compact, and may be in any encoding. */
  clientId(): string {
    const length = Math.max(0, this.#int16());
    this.#textBytes += length;
    return this.#bytes.toString("utf8", this.#advance(length), this.#at);
  }

  skipTaggedFields(): void {
    this.#taggedFields([], 0, {});
  }

  struct(fields: readonly Field[], version: number, isFlexible: boolean): unknown {
    const value = this.fields(fields, version, isFlexible);
    if (isFlexible) this.#taggedFields(fields, version, value as Record<string, unknown>);
    return value;
  }

  /** Reads some consecutive fields of a structure. */
  fields(fields: readonly Field[], version: number, isFlexible: boolean): unknown {
    const value: Record<string, unknown> = {};
    for (const field of fields) {
      const isPresent = version >= field.first && version <= field.last && field.tag === undefined;
      const found = isPresent ? this.#field(field, version, isFlexible) : defaultOf(field);
      if (found === null && isPresent && !isNullable(field, version))
        throw new MalformedBytesError(`The field ${field.name} must not be null`);
      value[field.name] = found;
    }
    return value;
  }

  #taggedFields(fields: readonly Field[], version: number, value: Record<string, unknown>): void {
    for (let left = this.#count(this.#varint()); left > 0; left -= 1) {
      const [tag, size] = [this.#varint(), this.#varint()];
      const field = fields.find((one) => one.tag === tag);
      if (field === undefined) this.#advance(size);
      else value[field.name] = this.#field(field, version, true);
    }
  }

  #field(field: Field, version: number, isFlexible: boolean): unknown {
    if (!field.isList) {
      const hasMarker = typeof field.type !== "string" && isNullable(field, version);
      return hasMarker && this.#int8() < 0 ? null : this.#value(field, version, isFlexible);
    }
    const count = this.length(isFlexible);
    if (count < 0) return null;
    const items: unknown[] = [];
    for (let left = this.#count(count); left > 0; left -= 1) {
      const item = this.#value(field, version, isFlexible);
      if (item === null) throw new MalformedBytesError(`The list ${field.name} contains null`);
      items.push(item);
    }
    return items;
  }

  #value({ type }: Field, version: number, isFlexible: boolean): unknown {
    switch (type) {
      case "bool":
        return this.#int8() !== 0;
      case "int8":
        return this.#int8();
      case "int16":
        return this.#int16();
      case "int32":
        return this.int32();
      case "int64":
        return this.int32() * 2 ** 32 + (this.int32() >>> 0);
      case "uuid":
        return this.#bytes.toString("hex", this.#advance(16), this.#at);
      case "string":
        return this.#string(isFlexible ? this.#varint() - 1 : this.#int16());
      case "bytes":
        return this.#view(this.length(isFlexible));
      default:
        return this.struct(type, version, isFlexible);
    }
  }

  #string(length: number): string | null {
    if (length > STRING_BYTES_MAX)
      throw new MalformedBytesError(`A string has more than ${STRING_BYTES_MAX} bytes`);
    const bytes = this.#view(length);
    this.#textBytes += bytes?.length ?? 0;
    try {
      return bytes && UTF8.decode(bytes);
    } catch {
      throw new MalformedBytesError("A string is not valid UTF-8");
    }
  }

  #view(length: number): Uint8Array | null {
    return length < 0 ? null : this.#bytes.subarray(this.#advance(length), this.#at);
  }

  #int8(): number {
    return this.#bytes.readInt8(this.#advance(1));
  }

  #int16(): number {
    return this.#bytes.readInt16BE(this.#advance(2));
  }

  #varint(): number {
    let value = 0;
    for (let scale = 1; scale < 2 ** 35; scale *= 128) {
      const byte = this.#bytes.readUInt8(this.#advance(1));
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
    throw new MalformedBytesError("A varint has more than 5 bytes");
  }

  #count(count: number): number {
    this.#itemCount += count;
    if (this.#itemCount <= this.#itemsMax) return count;
    throw tooManyItems(this.#itemsMax);
  }

  /** @returns the position before the bytes */
  #advance(count: number): number {
    const at = this.#at;
    if (count > this.#bytes.length - at) throw truncated();
    this.#at = at + count;
    return at;
  }
}

export function tooManyItems(itemsMax: number): MalformedBytesError {
  return new MalformedBytesError(`The lists of a message have more than ${itemsMax} items`);
}

export function truncated(): MalformedBytesError {
  return new MalformedBytesError("The message is truncated");
}
