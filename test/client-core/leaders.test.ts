import assert from "node:assert/strict";
import { test } from "node:test";
import { type Attempt, Leaders } from "../../src/client-core/leaders.ts";
import type { CallFailure } from "../../src/client-core/servers.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";

const SEED = "http://seed:1";
const LEADER = "http://leader:1";

/** A client whose usual server forwards every call to the server `b`. */
function routed({ urls = [SEED], isTrusted = true } = {}) {
  const clock = new SimClock();
  const world = {
    hint: "b@leader:1" as string | null,
    /** The ID of the server at each URL. The others never respond. */
    ids: new Map([[LEADER, "b"]]),
    probes: [] as { url: string; signal: AbortSignal }[],
    /** Where calls went. */
    sent: [] as string[],
  };
  const leaders = new Leaders({
    urls,
    clock,
    random: new SeededRandom(1),
    trusts: () => isTrusted,
    identify(url, signal) {
      world.probes.push({ url, signal });
      const id = world.ids.get(url);
      return id === undefined ? new Promise(() => {}) : Promise.resolve(id);
    },
    failureOf: (thrown) => thrown as CallFailure,
  });
  /** @param failure of a call to the leader */
  const call = async (partition = "t", failure?: Partial<CallFailure>) => {
    await leaders.call(partition, async (attempt: Attempt) => {
      const url = attempt.leader?.url ?? SEED;
      world.sent.push(url);
      if (failure !== undefined && url !== SEED) throw failure;
      attempt.answered(url, url === SEED ? world.hint : null);
    });
    await settle();
  };
  const warm = async () => {
    for (let count = 0; count < 4; count += 1) await call();
    world.sent.length = 0;
  };
  const pass = async (ms: number) => {
    for (let left = ms; left > 0; left -= 100) {
      await clock.advance(100);
      await settle();
    }
  };
  return { clock, world, leaders, call, warm, pass };
}

test("the leader is sought after four forwarded calls, once for all of its partitions", async () => {
  const { world, call } = routed();
  for (const partition of ["t", "t", "t", "t", "t", "u", "u"]) await call(partition);
  assert.deepEqual(world.sent, [SEED, SEED, SEED, SEED, LEADER, SEED, LEADER]);
  assert.equal(world.probes.length, 1);
});

test("an address that is not trusted is not even probed, and a listed alias is found", async () => {
  const { world, leaders, warm } = routed({ urls: [SEED, "http://tunnel:2"], isTrusted: false });
  world.ids.set("http://tunnel:2", "b");
  await warm();
  assert.deepEqual(leaders.leaderOf("t"), { id: "b", url: "http://tunnel:2" });
  assert.deepEqual(
    world.probes.map(({ url }) => url),
    ["http://tunnel:2"],
  );
});

test("an advertised address keeps TLS if any listed URL has it", async () => {
  const { world, warm } = routed({ urls: [SEED, "https://other:1"] });
  await warm();
  assert.deepEqual(
    world.probes.map(({ url }) => url),
    ["https://other:1", "https://leader:1"],
  );
});

test("a hint that is not an ID and an address is ignored", async () => {
  for (const hint of [
    "",
    "b",
    "b@leader",
    "b@x@leader:1",
    "b@leader:1/x",
    "b@a:1, b@c:1",
    "b@a:99999",
  ]) {
    const { world, warm } = routed();
    world.hint = hint;
    await warm();
    assert.deepEqual(world.probes, [], hint);
  }
});

test("a different server at the address gets no call, and probes back off", async () => {
  const { world, call, pass } = routed();
  world.ids.set(LEADER, "stranger");
  for (let count = 0; count < 100; count += 1) {
    await call();
    await pass(200);
  }
  assert.deepEqual([...new Set(world.sent)], [SEED]);
  assert.ok(world.probes.length >= 3 && world.probes.length <= 5, `${world.probes.length}`);
});

test("a probe without a response delays no call, and ends when the client is idle", async () => {
  const { world, call, warm, pass } = routed();
  world.ids.clear();
  await warm();
  await call();
  assert.deepEqual([world.sent, world.probes[0]?.signal.aborted], [[SEED], false]);
  await pass(100);
  assert.equal(world.probes[0]?.signal.aborted, true);
});

test("a failed call takes the usual route only if it had no effect", async () => {
  const cases: [Partial<CallFailure>, isRepeated: boolean, isKept: boolean][] = [
    [{ reason: undefined, mayBeDone: false }, true, false],
    [{ reason: "WRONG_SERVER", mayBeDone: false }, true, false],
    [{ reason: "CREDENTIALS_MISSING", mayBeDone: false }, true, false],
    [{ reason: "ACCESS_UNKNOWN", mayBeDone: false }, true, false],
    [{ reason: undefined, mayBeDone: true }, false, false],
    [{ reason: "DRAINING", mayBeDone: true }, false, false],
    [{ reason: "NO_QUORUM", mayBeDone: false }, false, false],
    [{ reason: "TOPIC_NOT_FOUND", mayBeDone: false }, false, true],
  ];
  for (const [failure, isRepeated, isKept] of cases) {
    const { world, leaders, call, warm } = routed();
    await warm();
    const thrown = await call("t", failure).catch((error) => error);
    assert.deepEqual(
      [world.sent, thrown, leaders.leaderOf("t") !== undefined],
      isRepeated ? [[LEADER, SEED], undefined, isKept] : [[LEADER], failure, isKept],
      JSON.stringify(failure),
    );
  }
});

test("a server that was not used for a minute must be found again", async () => {
  const { clock, world, call, warm } = routed();
  await warm();
  await clock.advance(61_000);
  await call();
  await call();
  assert.deepEqual([world.sent, world.probes.length], [[SEED, LEADER], 2]);
});

test("the oldest of many partitions are forgotten", async () => {
  const { leaders, warm } = routed();
  await warm();
  for (let count = 0; count < 10_000; count += 1) {
    const attempt = leaders.begin(`p${count}`, undefined);
    attempt.answered(SEED, "b@leader:1");
    attempt.end();
  }
  assert.deepEqual([leaders.leaderOf("t"), leaders.leaderOf("p0")?.url], [undefined, LEADER]);
});
