import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { bytesEqual, encodeText } from "../../base/bytes.ts";
import { RecordSchema } from "../../gen/proglog/v1/record_pb.ts";
import type { StreamState } from "../../streams/state.ts";
import {
  decodeState,
  encodeState,
  isClosed,
  STATE_PREFIX,
  standingOf,
} from "../../streams/state.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import type { ImportPositions } from "./positions.ts";

const PREFIX = encodeText(STATE_PREFIX);
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** The fields that {@link standingOf} does not need for a stream with a state. */
const UNUSED = { topicId: 0, readOffset: 0, stateOffset: 0, stateTimeUs: 0, last: undefined };

/** Marks a state as copied, also one of a version that did not name its topic. */
const OF_NO_TOPIC = { topicId: 0, copiedOffset: undefined };

/** Shared by all calls, which are synchronous. */
const place: RecordKey = { start: 0, end: 0, isDeletion: false };

/**
 * Keeps the HTTP streams of an imported topic as they were. The state of a stream names offsets of its topic, and its
 * time-to-live counts from an append time; an import assigns both anew.
 */
export class ImportedStreams {
  /** The state of a stream was imported. */
  hasAny = false;
  readonly #positions: ImportPositions;
  readonly #firstOffset: number;
  readonly #names = new Set<string>();
  readonly #newNames = new Set<string>();
  readonly #newKeys = new Set<string>();
  /** The streams with a time-to-live, by name. */
  readonly #expiring = new Map<string, { readonly state: StreamState; writeTimeUs: number }>();

  /** @param firstOffset that the first imported record gets in the target topic */
  constructor(positions: ImportPositions, firstOffset: number) {
    this.#positions = positions;
    this.#firstOffset = firstOffset;
  }

  /**
   * The record to append in place of one of the log; all records before it must be in the positions.
   * @param body a serialized `proglog.v1.Record`
   */
  translate(body: Uint8Array, offset: number, appendTimeUs: number): Uint8Array {
    if (!findKey(body, 0, body.length, place)) return body;
    const isState = body[place.start] === PREFIX[0] && hasPrefix(body, place);
    // An empty topic has no streams that could hide records.
    const mayBeHidden = this.#firstOffset > 0 && !place.isDeletion;
    if (!isState && !mayBeHidden && this.#expiring.size === 0) return body;
    const key = decoder.decode(body.subarray(place.start, place.end));
    if (!isState) {
      if (place.isDeletion) this.#expiring.delete(key);
      const expiring = this.#expiring.get(key);
      if (expiring !== undefined) expiring.writeTimeUs = appendTimeUs;
      if (mayBeHidden && !this.#names.has(key)) this.#newKeys.add(key);
      return body;
    }
    const name = key.slice(STATE_PREFIX.length);
    this.#expiring.delete(name);
    const record = fromBinary(RecordSchema, body);
    const old = decodeState(record.value, offset);
    if (old === undefined) return body;
    const tail = old.tail === undefined ? undefined : this.#newOffset(old.tail);
    const state = { ...old, start: this.#newOffset(old.start), tail, ...OF_NO_TOPIC };
    this.hasAny = true;
    if (!this.#names.has(name)) this.#newNames.add(name);
    this.#names.add(name);
    if (state.ttl !== undefined) this.#expiring.set(name, { state, writeTimeUs: appendTimeUs });
    record.value = encodeState(state);
    return toBinary(RecordSchema, record);
  }

  /** Since the last call: the streams whose first state was translated, and the keys of records without a state so far. */
  takeNew(): { readonly names: readonly string[]; readonly keys: readonly string[] } {
    const [names, keys] = [[...this.#newNames], [...this.#newKeys]];
    this.#newNames.clear();
    this.#newKeys.clear();
    return { names, keys };
  }

  /** True when a state of this stream was translated. */
  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** States that delete the streams whose time-to-live is over. With new append times they would be readable again. */
  expirations(nowUs: number): readonly Uint8Array[] {
    return [...this.#expiring]
      .filter(([, known]) => standingOf({ ...UNUSED, ...known }, nowUs) === "ended")
      .map(([name, { state }]) => {
        const value = encodeState({ type: "", start: state.start, isDeleted: true });
        return toBinary(RecordSchema, create(RecordSchema, { key: stateKeyOf(name), value }));
      });
  }

  #newOffset(offset: number): number {
    return this.#firstOffset + this.#positions.positionOf(offset);
  }
}

export function stateKeyOf(name: string): Uint8Array {
  return encodeText(STATE_PREFIX + name);
}

/** True when readers of a stream with this state do not get records that are appended to its key now. */
export function hidesRecords(state: StreamState, nowUs: number): boolean {
  return isClosed(state) || standingOf({ ...UNUSED, state, writeTimeUs: nowUs }, nowUs) === "ended";
}

function hasPrefix(body: Uint8Array, { start, end }: RecordKey): boolean {
  return bytesEqual(body.subarray(start, Math.min(end, start + PREFIX.length)), PREFIX);
}
