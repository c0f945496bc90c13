import type { PooledBuffer } from "../base/buffer-pool.ts";
import { readU32 } from "../base/bytes.ts";
import {
  CORE_ENTRY_CONF_CHANGE,
  CORE_ENTRY_CONF_CHANGE_V2,
  CORE_ENTRY_NORMAL,
  type CoreEntry,
} from "./core.ts";

/** Kinds of entries in the journal. The payload of this one is a command of its partition, or several. */
export const ENTRY_COMMAND = 0;
export const ENTRY_NO_OP = 1;
const ENTRY_CONF_CHANGE = 2;
const ENTRY_CONF_CHANGE_V2 = 3;

export const ENTRY_KIND_MAX = ENTRY_CONF_CHANGE_V2;

/** First byte of a descriptor; the low four bits are its version. */
const DESCRIPTOR_MARK = 0xc0;
const DESCRIPTOR_BYTES = 5;

/**
 * What the core holds instead of a command's payload. It can be computed from what the journal keeps in memory: mark
 * u8, length of the payload u32 LE.
 */
export function describePayload(payloadBytes: number): Uint8Array {
  const data = new Uint8Array(DESCRIPTOR_BYTES);
  data[0] = DESCRIPTOR_MARK;
  // Once for each command: a view would cost more than all of this.
  data[1] = payloadBytes & 0xff;
  data[2] = (payloadBytes >>> 8) & 0xff;
  data[3] = (payloadBytes >>> 16) & 0xff;
  data[4] = payloadBytes >>> 24;
  return data;
}

/** @returns undefined when it is no descriptor: an entry without a payload */
export function describedBytes(type: number, data: Uint8Array): number | undefined {
  return describedBytesAt(type, data, 0, data.length);
}

/** The same for an entry whose data are `length` bytes at `at`. */
export function describedBytesAt(
  type: number,
  bytes: Uint8Array,
  at: number,
  length: number,
): number | undefined {
  if (type !== CORE_ENTRY_NORMAL || length !== DESCRIPTOR_BYTES) return undefined;
  return bytes[at] === DESCRIPTOR_MARK ? readU32(bytes, at + 1) : undefined;
}

export function isConfChange(kind: number): boolean {
  return kind === ENTRY_CONF_CHANGE || kind === ENTRY_CONF_CHANGE_V2;
}

/** @returns undefined for what this program does not know */
export function kindOf({ type, data }: CoreEntry): number | undefined {
  if (type === CORE_ENTRY_CONF_CHANGE) return ENTRY_CONF_CHANGE;
  if (type === CORE_ENTRY_CONF_CHANGE_V2) return ENTRY_CONF_CHANGE_V2;
  if (data.length === 0) return ENTRY_NO_OP;
  return describedBytes(type, data) === undefined ? undefined : ENTRY_COMMAND;
}

export function coreTypeOf(kind: number): number {
  if (kind === ENTRY_CONF_CHANGE) return CORE_ENTRY_CONF_CHANGE;
  return kind === ENTRY_CONF_CHANGE_V2 ? CORE_ENTRY_CONF_CHANGE_V2 : CORE_ENTRY_NORMAL;
}

/** An entry of the log that is not applied yet, or that other replicas may still need. */
export interface LogEntry<B> {
  readonly index: number;
  readonly term: number;
  kind: number;
  /** Bytes of the payload, also when that is not in memory. */
  payloadBytes: number;
  /** Undefined: it is in the journal only. */
  payload: Uint8Array | undefined;
  /** The CRC-32 of the payload, if it is known. */
  crc?: number | undefined;
  /** The pooled buffer of the payload, if it has one. The entry cache, the journal's write and messages hold it. */
  buffer?: PooledBuffer | undefined;
  /** The proposals of its commands, if they were made here. */
  batch: B | undefined;
}
