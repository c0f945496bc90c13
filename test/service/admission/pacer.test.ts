// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../src/base/environment.ts";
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
