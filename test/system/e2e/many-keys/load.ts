import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { Code, ConnectError } from "@connectrpc/connect";
import { type ConsumedRecord, ReadConsistency } from "../../../../src/gen/proglog/v1/record_pb.ts";
import type { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { integerFrom, makeRandom } from "../../../support/prng.ts";

export const TOPIC = "entities";

const BATCH_RECORDS = 10_000;
const COUNTERS = ["counter-a", "counter-b"];
const CALL = { timeoutMs: 30_000 };

/** A conflict, or the loss of a server. The call is repeated. */
const TRANSIENT = [Code.Aborted, Code.Unavailable, Code.DeadlineExceeded, Code.Canceled];

const nameOf = (key: number) => `${key}`.padStart(9, "0");
const textOf = (found: ConsumedRecord | undefined) =>
  found && Buffer.from(found.record?.value ?? []).toString();

/** Appends the keys below `count`. A value is its prefix and its key. Generated code would take minutes to encode them. */
export async function fill(address: string, count: number, prefix: "old" | "new"): Promise<void> {
  const head = Buffer.from(`\x0a${String.fromCharCode(TOPIC.length)}${TOPIC}`, "latin1");
  for (let first = 0; first < count; first += BATCH_RECORDS) {
    let records = "";
    for (let key = first; key < Math.min(count, first + BATCH_RECORDS); key += 1)
      records += `\x12\x19\x0a\x09${nameOf(key)}\x12\x0c${prefix}${nameOf(key)}`;
    const body = Buffer.concat([head, Buffer.from(records, "latin1")]);
    // A repeated batch changes no answer.
    await eventually("an append", async () => {
      const request = { method: "POST", headers: { "content-type": "application/proto" }, body };
      const response = await fetch(`http://${address}/proglog.v1.LogService/Produce`, request);
      const text = await response.text();
      return response.ok || new Error(text);
    });
  }
}

/** Look-ups, conditional appends and tails on all running servers. It checks every answer. */
export class Load {
  readonly counts = { lookUps: 0, reads: 0, increments: 0, tailed: 0 };
  readonly #cluster: ClusterProcesses;
  readonly #keyCount: number;
  /** From this offset on, the topic has only counters. */
  readonly #filledEnd: bigint;
  /** Between two calls of one loop. */
  readonly #pauseMs: number;
  readonly #random = makeRandom(1);
  /** By counter. */
  readonly #acknowledged = new Map<string, number>();
  readonly #tailed = new Map<string, number>();
  readonly #stopping = new AbortController();
  readonly #loops: Promise<void>[];
  #isWriting = true;
  #failure: unknown;

  constructor(cluster: ClusterProcesses, keyCount: number, filledEnd: bigint, pauseMs: number) {
    this.#pauseMs = pauseMs;
    this.#cluster = cluster;
    this.#keyCount = keyCount;
    this.#filledEnd = filledEnd;
    const steps = [
      () => this.#lookUp(),
      () => this.#read(),
      // Two writers compete for the first counter.
      ...[...COUNTERS, "counter-a"].map((name) => () => this.#increment(name)),
      ...COUNTERS.map((name) => this.#tailOf(name)),
    ];
    this.#loops = steps.map((step) => this.#repeat(step));
  }

  /** Resolves when each kind of call has succeeded `count` more times. */
  async advance(count: number): Promise<void> {
    const before = Object.values(this.counts);
    await this.#until("progress of all calls", () =>
      Object.values(this.counts).every((now, at) => now >= (before[at] ?? 0) + count),
    );
  }

  /** Ends the appends, and waits until the tails have every acknowledged one. */
  async finish(): Promise<void> {
    this.#isWriting = false;
    await this.#until("the end of the tails", () =>
      [...this.#acknowledged].every(([name, value]) => (this.#tailed.get(name) ?? 0) >= value),
    );
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#loops);
  }

  async #until(what: string, holds: () => boolean): Promise<void> {
    await eventually(what, () => this.#failure !== undefined || holds(), { deadlineMs: 300_000 });
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    while (!this.#stopping.signal.aborted && this.#failure === undefined) {
      await step().catch((error: unknown) => {
        const isLost = error instanceof ConnectError && error.cause !== undefined;
        if (!isLost && !(error instanceof ConnectError && TRANSIENT.includes(error.code)))
          this.#failure ??= error;
      });
      await pause(this.#pauseMs);
    }
  }

  get #log() {
    const running = this.#cluster.nodes.filter(({ isRunning }) => isRunning);
    return (running[integerFrom(this.#random, 0, running.length - 1)] ?? assert.fail()).calls.log;
  }

  /** One key in five does not exist. */
  #drawKey(): { readonly key: Uint8Array; readonly value: string | undefined } {
    const number = integerFrom(this.#random, 0, 1.25 * this.#keyCount);
    const value = number < this.#keyCount ? `new${nameOf(number)}` : undefined;
    return { key: Buffer.from(nameOf(number)), value };
  }

  async #lookUp(): Promise<void> {
    const wanted = Array.from({ length: 4 }, () => this.#drawKey());
    const isLinearizable = this.#random() < 0.5;
    const consistency = isLinearizable ? ReadConsistency.LINEARIZABLE : ReadConsistency.COMMITTED;
    const request = { topic: TOPIC, keys: wanted.map(({ key }) => key), consistency };
    const { results, readOffset } = await this.#log.getLatest(request, CALL);
    if (!isLinearizable && readOffset < this.#filledEnd) return;
    assert.deepEqual(
      results.map(({ record }) => textOf(record)),
      wanted.map(({ value }) => value),
    );
    this.counts.lookUps += 1;
  }

  /** Any replica may serve the history of a key. Compaction may have removed its older records. */
  async #read(): Promise<void> {
    const { key, value } = this.#drawKey();
    let last: string | undefined;
    for (let offset = 0n; offset < this.#filledEnd;) {
      const start = { case: "offset", value: offset } as const;
      const response = await this.#log.consume({ topic: TOPIC, key, start }, CALL);
      last = textOf(response.records.at(-1)) ?? last;
      if (response.resumeOffset === offset) return;
      offset = response.resumeOffset;
    }
    assert.equal(last, value);
    this.counts.reads += 1;
  }

  async #increment(name: string): Promise<void> {
    if (!this.#isWriting) return;
    const key = Buffer.from(name);
    const known = this.#acknowledged.get(name) ?? 0;
    const request = { topic: TOPIC, keys: [key] };
    const { results, readOffset, topicId } = await this.#log.getLatest(request, CALL);
    const value = Number(textOf(results[0]?.record) ?? 0) + 1;
    assert.ok(value > known, `${name} was read as ${value - 1} after ${known} was acknowledged`);
    const records = [{ key, value: Buffer.from(`${value}`) }];
    const condition = { unchangedKeys: [key], unchangedSince: readOffset, topicId };
    await this.#log.produce({ topic: TOPIC, records, ...condition }, CALL);
    this.#acknowledged.set(name, Math.max(value, this.#acknowledged.get(name) ?? 0));
    this.counts.increments += 1;
  }

  /** A tail gets every value once. It moves to another server after a few records. */
  #tailOf(name: string): () => Promise<void> {
    let offset = 0n;
    return async () => {
      const start = { case: "offset", value: offset } as const;
      const moving = new AbortController();
      const signal = AbortSignal.any([moving.signal, this.#stopping.signal]);
      const request = { topic: TOPIC, key: Buffer.from(name), start };
      let count = 0;
      for await (const { records, resumeOffset } of this.#log.consumeStream(request, { signal })) {
        for (const record of records) {
          const value = (this.#tailed.get(name) ?? 0) + 1;
          assert.equal(textOf(record), `${value}`, `The tail of ${name}`);
          this.#tailed.set(name, value);
        }
        this.counts.tailed += records.length;
        count += records.length;
        offset = resumeOffset;
        if (count >= 10) moving.abort();
      }
    };
  }
}
