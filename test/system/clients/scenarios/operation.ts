import assert from "node:assert/strict";
import type { DriverProcess, Result } from "./driver-process.ts";
import { assertMatch, show } from "./patterns.ts";
import { type Fields, type NewRecord, type Outcome, valuesOf } from "./scenario.ts";

/** What the handlers of all workers of a scenario have done. */
export class Handlings {
  readonly #records: NewRecord[] = [];
  readonly #busyKeys = new Set<string | undefined>();
  readonly #overlaps: NewRecord[] = [];

  begin(record: NewRecord): void {
    this.#records.push(record);
    if (record.key && this.#busyKeys.has(record.key)) this.#overlaps.push(record);
    this.#busyKeys.add(record.key);
  }

  end(record: NewRecord): void {
    this.#busyKeys.delete(record.key);
  }

  /** @param mayRepeat a key may go back to an earlier record, but never skip one */
  check(expected: readonly NewRecord[], mayRepeat: boolean): void {
    assert.deepEqual(this.#overlaps, [], "Two handlers had the same key at the same time");
    const [got, wanted] = [byKey(this.#records), byKey(expected)];
    for (const [key, values] of mayRepeat ? Object.entries(got) : []) {
      const places = values.map((value) => wanted[key]?.indexOf(value) ?? -1);
      const isInOrder = places.every((place, at) => place <= (places[at - 1] ?? -1) + 1);
      assert.ok(isInOrder, `The key ${key} was handled out of order: ${values}`);
      got[key] = [...new Set(values)];
    }
    assert.deepEqual(got, wanted);
  }
}

export function byKey(records: readonly NewRecord[]): Record<string, (string | undefined)[]> {
  const groups = Map.groupBy(records, ({ key }) => key ?? "");
  return Object.fromEntries([...groups].map(([key, group]) => [key, valuesOf(group)]));
}

/** Checks the records of a read's events. */
export function checkRecords(events: readonly Fields[], outcome: Outcome): void {
  const records = events.map((event) => event["record"] as NewRecord);
  if (outcome.values) assertMatch(valuesOf(records), outcome.values);
  if (outcome.byKey) assert.deepEqual(byKey(records), byKey(outcome.byKey));
}

/** A request that a driver is performing. */
export class Operation {
  /** The result, once there is one. */
  ended: Result | undefined;
  readonly #driver: DriverProcess;
  readonly #handlings: Handlings;
  readonly #id: number;
  readonly #result: Promise<Result>;
  readonly #events: Fields[] = [];
  readonly #unanswered = new Set<Fields>();
  #takenCount = 0;
  #isServing = false;
  #onEvent = () => {};

  constructor(driver: DriverProcess, request: Fields, handlings: Handlings) {
    this.#driver = driver;
    this.#handlings = handlings;
    const { id, result } = driver.send(request, (event) => this.#receive(event));
    this.#id = id;
    this.#result = result.then((ended) => {
      this.ended = ended;
      return ended;
    });
  }

  get events(): readonly Fields[] {
    return this.#events;
  }

  async next(): Promise<Fields> {
    if (this.#takenCount === this.#events.length) {
      const arrived = new Promise<void>((resolve) => {
        this.#onEvent = resolve;
      });
      const result = await Promise.race([arrived, this.#result]);
      if (result) throw new Error(`It ended after ${this.#takenCount} events with ${show(result)}`);
    }
    this.#takenCount += 1;
    return this.#events[this.#takenCount - 1] as Fields;
  }

  reply(fields: Fields = {}, event = this.#events[this.#takenCount - 1] as Fields): void {
    assert.ok(this.#unanswered.delete(event), "There is no call to reply to");
    if (event["record"]) this.#handlings.end(event["record"] as NewRecord);
    this.#driver.send({ op: "reply", call: event["call"], ...fields });
  }

  serve(): void {
    this.#isServing = true;
    for (const event of this.#unanswered) this.reply({}, event);
  }

  hold(): void {
    this.#isServing = false;
    this.#takenCount = this.#events.length;
  }

  async cancel(): Promise<void> {
    await this.#driver.send({ op: "cancel", target: this.#id }).result;
  }

  async whenCanceled(): Promise<void> {
    const errors = [null, { kind: "canceled" }, { code: "canceled" }];
    assertMatch(await this.#result, { error: { oneOf: errors } });
  }

  /** Waits for the result and checks it. @returns what `as` saves */
  async finish(outcome: Outcome): Promise<Fields> {
    const result = await this.#result;
    const { ok = {}, error, events } = outcome;
    assertMatch(result, error === undefined ? { error: null, ok } : { error });
    if (events !== undefined) assertMatch({ events: this.#events }, { events });
    checkRecords(this.#events, outcome);
    return { ...result.ok, events: this.#events };
  }

  #receive(event: Fields): void {
    this.#events.push(event);
    if (event["call"] !== undefined) {
      this.#unanswered.add(event);
      if (event["record"]) this.#handlings.begin(event["record"] as NewRecord);
      if (this.#isServing) this.reply({}, event);
    }
    this.#onEvent();
  }
}
