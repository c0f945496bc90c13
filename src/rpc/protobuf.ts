import { type DescMessage, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { EMPTY_BYTES, writeVarint } from "../base/bytes.ts";
import type { ProglogError } from "../base/errors.ts";
import { COPIED_BYTES_MAX, partOf } from "../platform/copy-bytes.ts";
import { unreadableError } from "./fields.ts";

const VARINT = 0;
const FIXED64 = 1;
const LENGTH_DELIMITED = 2;
const START_GROUP = 3;
const END_GROUP = 4;
const FIXED32 = 5;

/** Bytes of a varint in protobuf-es, at most; of those of 32 bits it uses five. */
const VARINT_BYTES_MAX = 10;
const TAG_BYTES_MAX = 5;

/** Two to the power of 53, in units of 2^32. */
const HIGH_OF_SAFE_MAX = 2 ** 21;

/** Depth of groups in an unknown field, as in protobuf-es. */
export const GROUP_DEPTH_MAX = 100;

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The last text that was ASCII, and whose length took one byte. Most requests name the same topic as the previous one. */
let lastText = "";

/**
 * Reads a protobuf message field by field without making objects. Accepts and refuses the same bytes as
 * `BinaryReader` of protobuf-es, with the same texts, so that both paths of calls have the same errors: limits are
 * those of the whole message, not of a field inside it, lengths drop the bits above 32, and so on.
 * @throws MESSAGE_INVALID
 */
export class WireReader {
  bytes: Uint8Array = EMPTY_BYTES;
  /** The place where the next reading begins. */
  at = 0;
  /** Of the last {@link readTag}. */
  number = 0;
  wireType = 0;

  open(bytes: Uint8Array): void {
    this.bytes = bytes;
    this.at = 0;
  }

  /** @returns number and wire type in one, as they are encoded */
  readTag(): number {
    const start = this.at;
    const tag = this.readUint32();
    const size = this.at - start;
    if (size > TAG_BYTES_MAX || (size === TAG_BYTES_MAX && (this.bytes[this.at - 1] ?? 0) > 15)) {
      throw malformed("illegal tag: varint overflows uint32");
    }
    this.number = tag >>> 3;
    this.wireType = tag & 7;
    if (this.number === 0 || this.wireType > FIXED32) {
      throw malformed(`illegal tag: field no ${this.number} wire type ${this.wireType}`);
    }
    return tag;
  }

  readUint32(): number {
    const { bytes } = this;
    let value = 0;
    for (let size = 0; size < VARINT_BYTES_MAX; size += 1) {
      const byte = bytes[this.at];
      if (byte === undefined) throw malformed("premature EOF");
      this.at += 1;
      if (size < TAG_BYTES_MAX) value |= (byte & 127) << (7 * size);
      if (byte < 128) return value >>> 0;
    }
    throw malformed("invalid varint");
  }

  /** Returns a number if it is a safe integer. */
  readUint64(): number | bigint {
    const { bytes } = this;
    let low = 0;
    let high = 0;
    for (let size = 0; size < VARINT_BYTES_MAX; size += 1) {
      const byte = bytes[this.at];
      if (byte === undefined) throw malformed("premature EOF");
      this.at += 1;
      if (size < TAG_BYTES_MAX) low |= (byte & 127) << (7 * size);
      if (size === TAG_BYTES_MAX - 1) high = (byte & 127) >> 4;
      if (size >= TAG_BYTES_MAX) high |= (byte & 127) << (7 * size - 32);
      if (byte < 128) return toNumber(low >>> 0, high >>> 0);
    }
    throw malformed("invalid varint");
  }

  readSafeInteger(): number {
    const value = this.readUint64();
    if (typeof value !== "number") throw malformed("a number is above 2^53-1");
    return value;
  }

  /** Goes to the content of a field with a length. @returns the place where it ends */
  enterSized(): number {
    const length = this.readUint32();
    const end = this.at + length;
    if (end > this.bytes.length) throw malformed("premature EOF");
    return end;
  }

  /** The content of a field with a length: a view. */
  readBytes(): Uint8Array {
    const end = this.enterSized();
    const found = this.bytes.subarray(this.at, end);
    this.at = end;
    return found;
  }

  /** As {@link readBytes}, but of a small message a copy, which costs less: see `partOf`. */
  readPart(): Uint8Array {
    if (this.bytes.length > COPIED_BYTES_MAX) return this.readBytes();
    const end = this.enterSized();
    const found = partOf(this.bytes, this.at, end);
    this.at = end;
    return found;
  }

  readText(): string {
    if (this.#skipLastText()) return lastText;
    const bytes = this.readBytes();
    try {
      const text = decoder.decode(bytes);
      if (text.length === bytes.length && text.length < 128) lastText = text;
      return text;
    } catch (thrown) {
      throw malformed(thrown instanceof Error ? thrown.message : String(thrown));
    }
  }

  #skipLastText(): boolean {
    const { bytes, at } = this;
    const { length } = lastText;
    if (bytes[at] !== length) return false;
    for (let place = 0; place < length; place += 1)
      if (bytes[at + 1 + place] !== lastText.charCodeAt(place)) return false;
    this.at = at + 1 + length;
    return true;
  }

  /** Goes past the field whose tag was read. @param depth of groups that there may be inside it */
  skip(depth: number): void {
    const { wireType } = this;
    if (wireType === VARINT) while ((this.bytes[this.at++] ?? 0) > 127);
    else if (wireType === FIXED64) this.at += 8;
    else if (wireType === FIXED32) this.at += 4;
    else if (wireType === LENGTH_DELIMITED) this.at = this.enterSized();
    else if (wireType === START_GROUP) this.#skipGroup(depth);
    else throw malformed(`cant skip wire type ${wireType}`);
    if (this.at > this.bytes.length) throw malformed("premature EOF");
  }

  #skipGroup(depth: number): void {
    if (depth <= 0) throw malformed("maximum recursion depth reached");
    const { number } = this;
    for (;;) {
      this.readTag();
      if (this.wireType === END_GROUP) break;
      this.skip(depth - 1);
    }
    if (this.number !== number) throw malformed("invalid end group tag");
  }
}

function toNumber(low: number, high: number): number | bigint {
  if (high < HIGH_OF_SAFE_MAX) return high * 2 ** 32 + low;
  return (BigInt(high) << 32n) | BigInt(low);
}

/**
 * Writes a varint field, unless its value is the default, 0.
 * @param tag a tag from `gen/fields.ts`, all of which are one byte long
 * @returns the position after the field
 */
export function writeVarintField(
  target: Uint8Array,
  at: number,
  tag: number,
  value: number,
): number {
  if (value === 0) return at;
  target[at] = tag;
  return writeVarint(target, at + 1, value);
}

/** Decodes a request with the library. @throws MESSAGE_INVALID */
export function decodeRequest<D extends DescMessage>(desc: D, body: Uint8Array): MessageShape<D> {
  try {
    return fromBinary(desc, body);
  } catch (thrown) {
    throw malformed(thrown instanceof Error ? thrown.message : String(thrown));
  }
}

/** The error for an invalid message, in the words of the library. */
export function malformed(problem: string): ProglogError {
  return unreadableError(`parse binary: ${problem}`);
}
