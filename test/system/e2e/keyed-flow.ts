import { setTimeout as pause } from "node:timers/promises";
import type { Log, LogRecord } from "proglog";

const KEY_COUNT = 1_000;
export const GROUP = "workers";
const PADDING = " ".repeat(90);
const VIOLATIONS_MAX = 20;

/** While the cluster changes, this part of the remaining records is sent at each tick, so that they never run out. */
const TRICKLE_PART = 0.01;
const TRICKLE_MS = 100;

export interface FlowReport {
  readonly stored: number;
  /** Without the repeats. */
  readonly handled: number;
  /** Deliveries of a record that had been handled. A consumer group may make them after a failure. */
  readonly repeated: number;
  readonly storedByPartition: readonly number[];
  readonly handledByWorker: readonly number[];
  readonly violations: readonly string[];
}

/**
 * A producer, the workers of a consumer group, and a reader. Record `n` has the key `n % KEY_COUNT`, and its value is its
 * number within that key. So one counter for each key shows every loss, duplicate and change of order.
 */
export class KeyedFlow {
  sentCount = 0;
  handledCount = 0;
  readonly #connect: () => Log;
  readonly #topic: string;
  readonly #producer: Log;
  readonly #clients: Log[] = [];
  readonly #stop = new AbortController();
  readonly #workers: Promise<void>[] = [];
  readonly #handledByWorker: number[] = [];
  readonly #nextHandled = new Map<string, number>();
  readonly #violations: string[] = [];
  #repeatedCount = 0;

  /** @param connect creates the client of one application */
  constructor(connect: () => Log, topic: string) {
    this.#connect = connect;
    this.#topic = topic;
    this.#producer = this.#newClient();
  }

  startWorkers(count: number): void {
    const options = { concurrency: 100, signal: this.#stop.signal };
    for (let worker = 0; worker < count; worker += 1) {
      this.#handledByWorker.push(0);
      const group = this.#newClient().topic(this.#topic).group(GROUP);
      const running = group.run((record) => this.#handle(worker, record), options);
      this.#workers.push(running.catch((error) => this.#report(`Worker ${worker}: ${error}`)));
    }
  }

  /** Appends `count` records: some throughout `change`, and the rest after it. */
  async appendDuring(count: number, change: () => Promise<unknown>): Promise<void> {
    let isChanging = true;
    const appending = this.#producer
      .topic(this.#topic)
      .appendAll(this.#records(this.sentCount + count, () => isChanging));
    const changing = change().finally(() => {
      isChanging = false;
    });
    // The change must have ended before a failure of the appends lets the test stop the cluster.
    await Promise.allSettled([appending, changing]);
    await Promise.all([appending, changing]);
  }

  /** Also true if there is a violation, after which the workers may never finish. */
  isHandled(): boolean {
    return this.handledCount === this.sentCount || this.#violations.length > 0;
  }

  /** Stops the workers, and reads the whole topic. */
  async finish(): Promise<FlowReport> {
    this.#stop.abort();
    await Promise.all(this.#workers);
    const keys = new Map<string, { readonly partition: number; readonly next: number }>();
    const storedByPartition: number[] = [];
    let stored = 0;
    for await (const record of this.#newClient().topic(this.#topic).read()) {
      const [key, number] = parse(record);
      const { partition = -1 } = record;
      const expected = keys.get(key) ?? { partition, next: 0 };
      if (number !== expected.next || partition !== expected.partition) {
        this.#report(
          `Partition ${partition} has record ${number} of ${key}, expected ${JSON.stringify(expected)}`,
        );
      }
      keys.set(key, { partition, next: number + 1 });
      storedByPartition[partition] = (storedByPartition[partition] ?? 0) + 1;
      stored += 1;
    }
    return {
      stored,
      handled: this.handledCount,
      repeated: this.#repeatedCount,
      storedByPartition,
      handledByWorker: this.#handledByWorker,
      violations: this.#violations,
    };
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await Promise.allSettled(this.#clients.map((client) => client.close()));
  }

  async *#records(endCount: number, isSlow: () => boolean) {
    while (this.sentCount < endCount) {
      const left = endCount - this.sentCount;
      const count = isSlow() ? Math.ceil(left * TRICKLE_PART) : left;
      for (const end = this.sentCount + count; this.sentCount < end; this.sentCount += 1) {
        const number = Math.floor(this.sentCount / KEY_COUNT);
        yield { key: `key-${this.sentCount % KEY_COUNT}`, value: `${number}${PADDING}` };
      }
      await pause(TRICKLE_MS);
    }
  }

  #handle(worker: number, record: LogRecord): void {
    const [key, number] = parse(record);
    const next = this.#nextHandled.get(key) ?? 0;
    if (number < next) {
      this.#repeatedCount += 1;
      return;
    }
    if (number > next) this.#report(`Record ${number} of ${key} was delivered before ${next}`);
    this.#nextHandled.set(key, number + 1);
    this.#handledByWorker[worker] = (this.#handledByWorker[worker] ?? 0) + 1;
    this.handledCount += 1;
  }

  #newClient(): Log {
    const client = this.#connect();
    this.#clients.push(client);
    return client;
  }

  #report(violation: string): void {
    if (this.#violations.length < VIOLATIONS_MAX) this.#violations.push(violation);
  }
}

const decoder = new TextDecoder();

function parse(record: LogRecord): readonly [key: string, number: number] {
  return [decoder.decode(record.key), Number(record.text())];
}
