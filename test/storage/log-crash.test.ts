// @tiers fast release
// @runtimes bun node

// Goal: after a power cut at any moment a log holds what its last checkpoint says is synced, dense, in
// order and unchanged, and nothing else. Method: lives of random appends, rolls, syncs, trims and reads on
// the simulated disk, each ended by a power cut or by `kill -9` at a random step; then the log is opened
// and compared with what was done to it.
// Replay one run: SEED=17 node --test test/storage/log-crash.test.ts
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesEqual, spansOf } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { type Offset, toOffset } from "../../src/base/units.ts";
import { encodeBatch } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import type { LogExtent } from "../../src/storage/log-types.ts";
import { extentEnd, extentFrom } from "../../src/storage/log-types.ts";
import { settle } from "../../src/testing/sim-clock.ts";
import { SimCrash, SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { shareOfTier } from "../support/tier.ts";
import { checkedOptions, type Format, randomFormat } from "./fixture.ts";

const LIVES_MAX = 4;
const OPS_MAX = 40;

/** What the log must hold. */
class Model {
  /** Data of each record, by offset; those that were trimmed stay. */
  data: Uint8Array[] = [];
  /** What an owner would have in its checkpoint. */
  extent: LogExtent = { segments: [] };
  /** Up to here it has trimmed the log. */
  start = 0;
}

class Run {
  readonly #random: () => number;
  readonly #model = new Model();
  /** Records of one size lie where lost ones lay: cut ones could come back behind them. */
  readonly #isUniform: boolean;
  readonly #format: Format;
  #fs: SimFileSystem;
  #made = 0;

  constructor(seed: number) {
    this.#random = makeRandom(seed);
    this.#isUniform = this.#random() < 0.5;
    this.#format = randomFormat(this.#random);
    this.#fs = new SimFileSystem(this.#random);
  }

  async lives(): Promise<ReadonlyMap<string, Uint8Array>> {
    for (let life = this.#integer(1, LIVES_MAX); life > 0; life -= 1) {
      await this.#life();
      // Whatever is under way ends here, in part or not at all; what has ended is told.
      this.#fs.onStep(() => {
        throw new SimCrash();
      });
      await settle();
      // Otherwise the process was killed.
      if (this.#random() < 0.8) this.#fs.crash();
      this.#fs = this.#fs.reopen();
    }
    const log = await this.#open();
    await this.#verify(log);
    await log.close();
    return this.#fs.dump();
  }

  /** One life: until the power goes, while opening or later. */
  async #life(): Promise<void> {
    const end = this.#integer(1, 250);
    this.#fs.onStep((step) => {
      if (step === end) throw new SimCrash();
    });
    try {
      const log = await this.#open();
      await this.#verify(log);
      for (let op = this.#integer(0, OPS_MAX); op > 0; op -= 1) await this.#act(log);
    } catch (error) {
      if (!this.#fs.isStopped) throw error;
    }
  }

  #extent(): LogExtent {
    const { extent, start } = this.#model;
    return extentFrom(extent, toOffset(start));
  }

  async #open(): Promise<Log> {
    const fs = this.#fs;
    const options = checkedOptions(fs, {
      segmentRecordsMax: this.#integer(1, 8),
      segmentBytesMax: this.#integer(1, 2000),
      onFailure: (error) => assert.ok(fs.isStopped, `failed though nothing was broken: ${error}`),
    });
    return await Log.openAt(options, this.#extent());
  }

  async #verify(log: Log): Promise<void> {
    const model = this.#model;
    const { firstOffset, nextOffset } = log;
    const extent = this.#extent();
    assert.equal(nextOffset, extentEnd(extent));
    assert.equal(firstOffset, extent.segments[0]?.base ?? 0);
    let next: number = firstOffset;
    for await (const { offset, data } of log.scan(firstOffset)) {
      assert.equal(offset, next);
      const wanted = model.data[offset];
      assert.ok(wanted !== undefined && bytesEqual(data, wanted), `another record at ${offset}`);
      next += 1;
    }
    assert.equal(next, nextOffset);
  }

  /** Does one thing; half of the time without waiting for its end. */
  async #act(log: Log): Promise<void> {
    const way = this.#random();
    const done = this.#begin(log, way);
    // When it is not waited for, a crash or the end of the log tells somebody else.
    done.catch((error) => {
      if (!(error instanceof ProglogError || error instanceof SimCrash)) throw error;
    });
    if (this.#random() < 0.5) await done;
    for (let turns = this.#integer(0, 12); turns > 0; turns -= 1) await undefined;
  }

  async #begin(log: Log, way: number): Promise<void> {
    if (way < 0.5) this.#append(log);
    else if (way < 0.6) log.roll();
    else if (way < 0.75) await this.#sync(log);
    else if (way < 0.85) await this.#trim(log);
    else if (way < 0.9) await log.written();
    else await this.#read(log);
  }

  #append(log: Log): void {
    const bodies = Array.from({ length: this.#integer(1, 4) }, () => this.#body());
    const firstOffset = log.nextOffset;
    const records = spansOf(bodies);
    const batch = encodeBatch({ firstOffset, raftIndex: this.#made, appendTimeUs: 1, records });
    let start = 0;
    this.#model.data.length = firstOffset;
    for (const end of batch.ends) {
      this.#model.data.push(batch.bytes.slice(start + 8, end));
      start = end;
    }
    assert.equal(log.append(this.#format(batch)), firstOffset);
  }

  /** Never the same twice, so that a record of an earlier life is told apart; sometimes over a sector. */
  #body(): Uint8Array {
    this.#made += 1;
    const isLarge = !this.#isUniform && this.#random() < 0.2;
    const size = isLarge ? this.#integer(500, 1500) : this.#isUniform ? 16 : this.#integer(0, 20);
    return new TextEncoder().encode(`${this.#made};`.padEnd(size, "x"));
  }

  async #sync(log: Log): Promise<void> {
    const model = this.#model;
    const end = log.nextOffset;
    const extent = await log.sync();
    assert.ok(extentEnd(extent) >= end);
    // Two syncs may end in any order for us; the owner keeps the one that reaches further.
    if (extentEnd(extent) >= extentEnd(model.extent)) model.extent = extent;
  }

  /** An owner trims only what a durable checkpoint has left behind. */
  async #trim(log: Log): Promise<void> {
    const model = this.#model;
    const isAll = this.#random() < 0.3;
    if (isAll) log.roll();
    const below = Math.max(log.firstOffset, extentEnd(model.extent));
    const offset = isAll ? below : this.#integer(log.firstOffset, below);
    model.start = Math.max(model.start, offset);
    await log.trimBefore(toOffset(offset));
  }

  async #read(log: Log): Promise<void> {
    const offset = this.#integer(log.firstOffset, log.nextOffset) as Offset;
    if (offset === log.nextOffset) return;
    const wanted = this.#model.data[offset];
    const limits = { bytesMax: this.#integer(1, 3000), recordsMax: this.#integer(1, 10) };
    const { bytes, ends } = await log.readFrames(offset, limits);
    const data = bytes.subarray(8, ends[0]);
    assert.ok(wanted !== undefined && bytesEqual(data, wanted), `another record at ${offset}`);
  }

  #integer(min: number, max: number): number {
    return integerFrom(this.#random, min, max);
  }
}

for (const seed of shareOfTier(seedsFromEnv(200), 40)) {
  test(`what was synced is there after a power cut (seed ${seed})`, async () => {
    await new Run(seed).lives();
  });
}

test("the same seed gives the same run", async () => {
  assert.deepEqual(await new Run(7).lives(), await new Run(7).lives());
});
