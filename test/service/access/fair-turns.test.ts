import assert from "node:assert/strict";
import { test } from "node:test";
import { AccessControl } from "../../../src/access/access-control.ts";
import { NO_LIMITS, newSecret } from "../../../src/access/access-state.ts";
import type { Caller } from "../../../src/access/caller.ts";
import { actionsOf, GrantSet } from "../../../src/access/grants.ts";
import { SystemRandom } from "../../../src/platform/runtime.ts";
import { FairTurns } from "../../../src/service/access/fair-turns.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { FakeCluster } from "../../support/fake-cluster.ts";
import { clientsOf } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

class FakeCall {
  isOver = false;
  readonly #endings: (() => void)[] = [];

  whenOver(ending: () => void): void {
    this.#endings.push(ending);
  }

  end(): void {
    this.isOver = true;
    for (const ending of this.#endings) ending();
  }
}

/** Calls of one caller, and which of them were begun. */
class Calls {
  readonly all: FakeCall[] = [];
  readonly begun: number[] = [];
  readonly #turns: FairTurns;
  readonly caller: Caller;

  constructor(turns: FairTurns, name: string) {
    this.#turns = turns;
    this.caller = {
      kind: "token",
      name,
      groups: [],
      limits: NO_LIMITS,
      expireTimeUs: 0,
      isOfCluster: true,
      grants: new GrantSet([{ actions: actionsOf(["produce"]), topic: "*" }]),
    };
  }

  make(count: number): void {
    for (let at = 0; at < count; at += 1) {
      const call = new FakeCall();
      const number = this.all.push(call) - 1;
      const turn = this.#turns.enter(call, this.caller);
      if (turn === undefined) this.begun.push(number);
      else turn.then(() => this.begun.push(number));
    }
  }

  end(...numbers: readonly number[]): Promise<void> {
    for (const number of numbers) this.all[number]?.end();
    return new Promise((resolve) => setImmediate(resolve));
  }
}

function makeCallers() {
  const clock = new SimClock();
  const turns = new FairTurns(clock);
  return { clock, turns, many: new Calls(turns, "many"), few: new Calls(turns, "few") };
}

test("a caller that is alone is never held up", () => {
  const { many } = makeCallers();
  many.make(1_000);
  assert.equal(many.begun.length, 1_000);
});

test("while others call, many calls wait for each other, in their order, and few do not", async () => {
  const { many, few } = makeCallers();
  few.make(1);
  many.make(20);
  few.make(10);
  assert.equal(many.begun.length, 16);
  assert.equal(few.begun.length, 11);
  await many.end(17); // its client has given it up
  await many.end(3, 5);
  assert.deepEqual(many.begun.slice(16), [16, 18]);
  await many.end(0);
  assert.deepEqual(many.begun.slice(16), [16, 18, 19]);
});

test("a caller is throttled while another one waits for an append, and not between its appends", async () => {
  const { clock, turns, many, few } = makeCallers();
  const release = turns.occupy(many.caller);
  assert.equal(turns.isContended(many.caller), false);
  few.make(1);
  await clock.advance(500);
  assert.equal(turns.isContended(many.caller), true);
  assert.equal(turns.isContended(few.caller), true);
  await few.end(0);
  await clock.advance(5);
  assert.equal(turns.isContended(many.caller), true, "its next append may be on the way");
  await clock.advance(20);
  assert.equal(turns.isContended(many.caller), false);
  release();
  assert.equal(turns.isContended(many.caller), false, "a caller does not compete with itself");
  assert.equal(turns.isContended(few.caller), true);
  assert.equal(clock.timerCount, 0);
});

test("the whole queue begins when the other caller has gone", async () => {
  const { clock, many, few } = makeCallers();
  few.make(1);
  many.make(100);
  await few.end(0);
  await clock.advance(25);
  await many.end(0);
  assert.deepEqual(
    many.begun,
    Array.from({ length: 100 }, (_, at) => at),
  );
});

test("calls that are stuck hold others up for a second, and nobody when the others have gone", async () => {
  const { clock, many, few } = makeCallers();
  few.make(1);
  many.make(18);
  await clock.advance(900);
  assert.equal(many.begun.length, 16);
  await clock.advance(300);
  assert.equal(many.begun.length, 18);
  await few.end(0);
  await clock.advance(1_200);
  many.make(5);
  assert.equal(many.begun.length, 23);
});

test("an append comes before the rest of another caller's flood, of calls and of a stream", async (t) => {
  const cluster = new FakeCluster("n1");
  const [clock, random] = [new SimClock(), new SystemRandom()]; // nobody is forgotten
  const control = new AccessControl({
    clock,
    cluster: () => cluster.access,
    administrator: () => undefined,
  });
  const trust = {
    isConfigured: true,
    refusalOf: () => undefined,
    isProven: () => false,
    introduce: async () => {},
  };
  const { port } = await startNodeApi(t, { clock, cluster, access: { control, trust, random } });
  const callerOf = async (name: string) => {
    const { secret, hash } = newSecret(random);
    const grants = [{ actions: actionsOf(["produce"]), topic: "*" }];
    const token = { name, hash, expireTimeUs: 0, limits: NO_LIMITS, grants };
    await cluster.changeAccess({ kind: "createToken", ...token });
    return { log: clientsOf(port).log, by: { headers: { authorization: `Bearer ${secret}` } } };
  };
  const [calm, flooding] = [await callerOf("calm"), await callerOf("flooding")];
  const batch = { topic: "default", records: [{ value: new Uint8Array(1) }] };
  const append = async () => Number((await calm.log.produce(batch, calm.by)).firstOffset);

  const first = await append();
  const calls = Array.from({ length: 400 }, () => flooding.log.produce(batch, flooding.by));
  await Promise.race(calls);
  const amongCalls = (await append()) - first;
  assert.ok(amongCalls < 200, `${amongCalls - 1} of 400 calls came before it`);
  await Promise.all(calls);

  const before = await append();
  const requests = (async function* () {
    yield { batches: Array.from({ length: 2_000 }, () => batch) };
  })();
  let amongBatches: number | undefined;
  for await (const _ of flooding.log.produceStream(requests, flooding.by)) {
    amongBatches ??= (await append()) - before;
  }
  assert.ok(Number(amongBatches) < 1_000, `${amongBatches} of 2,000 batches came before it`);
});
