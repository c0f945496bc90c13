/*
 * The producers of a stream that was copied from another topic, by a restore or an import (ADR 37). Their sequence numbers
 * say little there. A client may continue after appends that the copy lacks, or count from 0 because the stream is new to
 * it. So a request is a repeat only if the copy has its messages, and a producer may start at any sequence number.
 */
import { bytesEqual } from "../base/bytes.ts";
import type { Clock } from "../base/environment.ts";
import { hasReason } from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";
import type { RequestContext } from "../service/context.ts";
import type { Messages } from "./requests.ts";
import type { Known, ProducerPlace, StreamPlace, StreamState } from "./state.ts";
import { isClosed, lastOf, mayStartAnywhere, precedesCopy } from "./state.ts";
import type { StreamLog } from "./stream-log.ts";

/** How long a request waits for earlier ones of its producer that it may have overtaken, and how often it looks. */
const WAIT_MS = 2_000;
const LOOK_MS = 250;

/** Whether {@link CopiedProducers.check} must precede the judgement of this append. */
export function needsCheck(state: StreamState, producer: ProducerPlace): boolean {
  if (state.copiedOffset === undefined) return false;
  if (precedesCopy(state, producer)) return true;
  return producer.seq > 0 && !isClosed(state) && mayStartAnywhere(state, producer);
}

export class CopiedProducers {
  readonly #log: StreamLog;
  readonly #clock: Clock;
  /** The requests that are being checked, by stream and producer. */
  readonly #checked = new Map<string, Set<ProducerPlace>>();

  constructor(log: StreamLog, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  /**
   * Looks for the messages of an append among the copied records. If they are not there, it waits until earlier requests
   * of the producer have had time to arrive, so that the producer starts at its lowest one.
   * @returns the stream if the append is a repeat
   */
  async check(
    place: StreamPlace,
    producer: ProducerPlace,
    parse: (state: StreamState) => Messages,
    call: RequestContext,
  ): Promise<Known | undefined> {
    const name = JSON.stringify([place.topic, place.key, producer.id]);
    const checked = this.#checked.get(name) ?? new Set();
    this.#checked.set(name, checked.add(producer));
    try {
      const look = () => this.#look(place, producer, call);
      const known = await look();
      let { state } = known;
      if (state === undefined) return undefined;
      if (precedesCopy(state, producer)) {
        if (await this.#hasMessages(place, state, producer, parse(state), call)) return known;
      }
      const last = lastOf(state, producer.id);
      const continues = last?.epoch === producer.epoch && last.seq + 1 === producer.seq;
      const endMs = this.#clock.monotonicMs() + (continues ? LOOK_MS : WAIT_MS);
      const isLowest = () => [...checked].every(({ seq }) => seq >= producer.seq);
      while (state && producer.seq > 0 && !isClosed(state) && mayStartAnywhere(state, producer)) {
        if (this.#clock.monotonicMs() >= endMs && isLowest()) break;
        await waitFor(this.#clock, LOOK_MS, call);
        if (call.reason !== undefined) throw call.reason;
        ({ state } = await look());
      }
      return undefined;
    } finally {
      checked.delete(producer);
      if (checked.size === 0) this.#checked.delete(name);
    }
  }

  async #look(place: StreamPlace, { id }: ProducerPlace, call: RequestContext, offset?: number) {
    return await this.#log.recall(place, await this.#log.look(place, call, offset), id, call);
  }

  /** Whether the copied records have this append with these messages. It is false if they were removed. */
  async #hasMessages(
    place: StreamPlace,
    state: StreamState,
    producer: ProducerPlace,
    messages: Messages,
    call: RequestContext,
  ): Promise<boolean> {
    const stateOffset = await this.#findState(place, state, producer, call);
    if (stateOffset === undefined) return false;
    // For the states of versions before 0.7.0, the numbers alone identify a repeat after a restore under the same name.
    const copied = await unlessRemoved(this.#log.look(place, call, (state.copiedOffset ?? 0) + 1));
    const isOfEarlierVersion = copied?.state !== undefined && copied.state.topicId === undefined;
    if (isOfEarlierVersion && (await this.#log.describe(place, call)).hasArchivedName) return true;
    for (let [left, before] = [messages.length, stateOffset]; left > 0;) {
      if (before <= state.start) return false;
      const options = { isNewestFirst: true, recordsMax: left, consistency: "leader" } as const;
      const page = await unlessRemoved(this.#log.read(place, before, options, call));
      if (page === undefined || page.resumeOffset >= before) return false;
      // The record that ends a closed stream is empty, and no message is.
      for (const { offset, value } of page.records.filter(({ value }) => value.length > 0)) {
        left -= 1;
        const [message] = messages.slice(left, left + 1);
        if (offset < state.start || !message || !bytesEqual(value, message)) return false;
      }
      before = page.resumeOffset;
    }
    return true;
  }

  /** Bisects the copied records for the state that was written with an append. @returns its offset */
  async #findState(
    place: StreamPlace,
    { start, copiedOffset = 0 }: StreamState,
    producer: ProducerPlace,
    call: RequestContext,
  ): Promise<number | undefined> {
    let found: number | undefined;
    for (let [low, high] = [start, copiedOffset + 1]; low < high;) {
      const middle = Math.floor((low + high) / 2);
      const then = await unlessRemoved(this.#look(place, producer, call, middle + 1));
      const last = then?.state && then.stateOffset >= start && lastOf(then.state, producer.id);
      const order = last ? last.epoch - producer.epoch || last.seq - producer.seq : -1;
      if (then === undefined || order < 0) low = middle + 1;
      else high = then.stateOffset;
      if (order === 0) found = then?.stateOffset;
    }
    return found;
  }
}

async function unlessRemoved<T>(reading: Promise<T>): Promise<T | undefined> {
  try {
    return await reading;
  } catch (thrown) {
    if (hasReason(thrown, "OFFSET_OUT_OF_RANGE")) return undefined;
    throw thrown;
  }
}
