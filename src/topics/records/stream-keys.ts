/* The keys under which a topic keeps the bookkeeping of an HTTP stream (ADR 33). No stream's name has the prefix, so no state has it twice. */
import { concat, encodeText } from "../../base/bytes.ts";
import { STREAM_STATE_PREFIX } from "../../base/partitions.ts";
import { partOf } from "../../platform/copy-bytes.ts";
import { hashOfKey, toNumber } from "./key-hash.ts";

/** Keys have up to 1,024 bytes, also those of this file. */
export const STREAM_NAME_BYTES_MAX = 1_000;

/** The header of the tombstones that servers append for a stream. */
export const DELETED_LABEL = "stream-deleted";

const STATES = encodeText(STREAM_STATE_PREFIX);

/** Begins the keys of the producers that are evicted from states. */
export const PRODUCERS_PREFIX = concat([STATES, STATES]);

const DELETIONS = concat([PRODUCERS_PREFIX, encodeText("deleted/")]);

const TIMERS = concat([PRODUCERS_PREFIX, encodeText("timer/")]);

const decoder = new TextDecoder();

function after(prefix: Uint8Array, key: Uint8Array): Uint8Array | undefined {
  if (key.length <= prefix.length) return undefined;
  for (let at = 0; at < prefix.length; at += 1) if (key[at] !== prefix[at]) return undefined;
  return partOf(key, prefix.length, key.length);
}

export function stateKeyOf(name: Uint8Array): Uint8Array {
  return concat([STATES, name]);
}

/** The reverse of {@link stateKeyOf}; undefined for any other key. */
export function nameOfStateKey(key: Uint8Array): Uint8Array | undefined {
  return after(PRODUCERS_PREFIX, key) === undefined ? after(STATES, key) : undefined;
}

/** The producer's ID follows it. A name and an ID together may not fit into a key, so the name is in the value. */
export function producersPrefixOf(name: Uint8Array): Uint8Array {
  return concat([PRODUCERS_PREFIX, encodeText(`${toNumber(hashOfKey(name)).toString(16)}/`)]);
}

/** The name in the record of an evicted producer; undefined for any other value. */
export function streamOfEviction(value: Uint8Array): string | undefined {
  const stored = parseJson(value);
  return Array.isArray(stored) && typeof stored[3] === "string" ? stored[3] : undefined;
}

/** No record has this key. As the last key of a look-up or a condition, it stands for the tombstones of `name`. */
export function deletionsKeyOf(name: Uint8Array): Uint8Array {
  return concat([DELETIONS, name]);
}

/** The reverse of {@link deletionsKeyOf}; undefined for any other key. */
export function nameOfDeletionsKey(key: Uint8Array | undefined): Uint8Array | undefined {
  return key !== undefined && key[0] === DELETIONS[0] ? after(DELETIONS, key) : undefined;
}

/** The key of the record that lists the new deadline of a stream, after appends have renewed it without a new state. */
export function timerKeyOf(stateOffset: number): Uint8Array {
  return concat([TIMERS, encodeText(`${stateOffset}`)]);
}

/** The reverse of {@link timerKeyOf}; undefined for any other key. */
export function stateOffsetOfTimerKey(key: Uint8Array): number | undefined {
  const digits = decoder.decode(after(TIMERS, key));
  return /^\d{1,15}$/.test(digits) ? Number(digits) : undefined;
}

/** The value of a bookkeeping record; undefined if it is not JSON. */
export function parseJson(value: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(value));
  } catch {
    return undefined;
  }
}
