import assert from "node:assert/strict";
import { test } from "node:test";
import { PeerProcesses } from "../../../src/rpc/peer/identity.ts";
import { SimClock, SimLifeClock } from "../../../src/testing/sim-clock.ts";

const SILENT_MS = 3_000;
const DOUBT_MS = 500;
const IN_USE = { reason: "SERVER_ID_IN_USE", metadata: { serverId: "a" } };

function setUp() {
  const world = new SimClock();
  const clock = new SimLifeClock(world, { offsetUs: 0 });
  return {
    world,
    processes: new PeerProcesses(clock, SILENT_MS, DOUBT_MS),
  };
}

test("a second process of a server is refused while the first one is there", async () => {
  const { world, processes } = setUp();
  const first = processes.entered("a", 1n);
  processes.entered("a", 1n);
  assert.throws(() => processes.entered("a", 2n), IN_USE);
  assert.throws(() => processes.check("a", 2n), IN_USE);
  processes.check("a", 1n);
  processes.check("b", 2n);
  await world.advance(SILENT_MS - 1);
  processes.heard(first);
  await world.advance(SILENT_MS);
  assert.throws(() => processes.entered("a", 2n), IN_USE);
});

test("what takes the place of a process that ended is let in at once", () => {
  const { processes } = setUp();
  const process = processes.entered("a", 1n);
  assert.equal(processes.entered("a", 1n), process);
  processes.left(process);
  assert.throws(() => processes.entered("a", 2n), IN_USE, "one of its streams is open");
  processes.left(process);
  processes.check("a", 2n);
  processes.entered("a", 2n);
});

test("a process that went without a word is replaced, and takes its place back from nobody", async () => {
  const { world, processes } = setUp();
  const first = processes.entered("a", 1n);
  await world.advance(SILENT_MS + 1);
  assert.throws(() => processes.check("a", 2n), IN_USE);
  await world.advance(DOUBT_MS);
  const second = processes.entered("a", 2n);
  assert.throws(() => processes.heard(first), IN_USE);
  processes.left(first);
  processes.heard(second);
  assert.throws(() => processes.entered("a", 1n), IN_USE);
  processes.left(second);
  processes.entered("a", 1n);
});

test("a process whose words lay unread, since this one stood still, keeps its place", async () => {
  const { world, processes } = setUp();
  const first = processes.entered("a", 1n);
  await world.advance(10 * SILENT_MS);
  assert.throws(() => processes.entered("a", 2n), IN_USE);
  processes.heard(first);
  await world.advance(DOUBT_MS);
  assert.throws(() => processes.entered("a", 2n), IN_USE);
});
