// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { Clock } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { Pacer } from "../../../src/service/admission/pacer.ts";

test("work beyond one turn's cost begins in later turns, in order", async () => {
  const turns: (() => void)[] = [];
  const schedule = (_delayMs: number, turn: () => void) => void turns.push(turn);
  const pacer = new Pacer({ schedule } as unknown as Clock, 10);
  const begun: number[] = [];
  for (const cost of [6, 7, 50, 1, 2]) {
    const waiting = pacer.take(cost);
    if (waiting === undefined) begun.push(cost);
    else void waiting.then(() => begun.push(cost));
  }
  const seen = [];
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    seen.push(begun.splice(0));
    turn();
    await undefined;
  }
  assert.deepEqual(seen, [[6, 7], [50], [1, 2]]);
  assert.equal(pacer.take(100), undefined);
});

test("work of unknown cost ends the turn by what it has cost, also if it fails", async () => {
  const turns: (() => void)[] = [];
  const schedule = (_delayMs: number, turn: () => void) => void turns.push(turn);
  const pacer = new Pacer({ schedule } as unknown as Clock, 10);
  const begun: number[] = [];
  const results = [0, 6, 7, 50, 1, 2].map((cost) => {
    const work = () => {
      begun.push(cost);
      if (cost === 50) throw new Error("too large");
      return cost;
    };
    return pacer.run(() => begun.at(-1) ?? 0, work).catch(() => "failed");
  });
  const seen = [];
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    seen.push(begun.splice(0));
    turn();
  }
  assert.deepEqual(seen, [[0, 6, 7], [50], [1, 2]]);
  assert.deepEqual(await Promise.all(results), [0, 6, 7, "failed", 1, 2]);
});

test("the work of an aborted caller leaves the queue at once, and takes no turn", async () => {
  const turns: (() => void)[] = [];
  const schedule = (_delayMs: number, turn: () => void) => void turns.push(turn);
  const pacer = new Pacer({ schedule } as unknown as Clock, 10);
  const [earlier, later] = [new AbortSource(), new AbortSource()];
  const reason = new ProglogError("CANCELED", "The client has left");
  earlier.abort(reason);
  assert.equal(pacer.take(10), undefined);
  const results = Promise.allSettled([
    pacer.take(10, earlier),
    pacer.take(10, later),
    pacer.take(10),
  ]);
  later.abort(reason);
  turns.shift()?.();
  const dropped = { status: "rejected", reason };
  assert.deepEqual(await results, [dropped, dropped, { status: "fulfilled", value: undefined }]);
});
