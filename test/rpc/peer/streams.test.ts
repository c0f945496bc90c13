import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { BufferPool, POISON } from "../../../src/base/buffer-pool.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { messageIndex } from "../../../src/raft/core-messages.ts";
import type { RaftEnvelope } from "../../../src/raft/state-machine.ts";
import { eventually } from "../../support/eventually.ts";
import fc from "../../support/fast-check.ts";
import { FOR_EVER_MS } from "../../support/for-ever.ts";
import { startRelay } from "../../support/held-relay.ts";
import { append, heartbeat, PeerWorld, QUICK, type TestNode } from "./peer-world.ts";

async function pair(t: TestContext): Promise<readonly [TestNode, TestNode]> {
  const world = new PeerWorld(t);
  return [await world.start("one"), await world.start("two")];
}

const nextTurn = () => new Promise<void>((resolve) => setImmediate(resolve));

test("a peer that nobody had anything to say to is looked at by who asks", async (t) => {
  const [one] = await pair(t);
  assert.equal(one.network.isUp("two"), undefined);
  await eventually("the peer to be up", () => one.network.isUp("two") === true);
});

test("a node is up for itself, and does not dial itself", async (t) => {
  const [one] = await pair(t);
  one.host.admits = () => assert.fail("it has greeted itself");
  assert.equal(one.network.isUp("one"), true);
  for (let turn = 0; turn < 20; turn += 1) await nextTurn();
  assert.equal(one.network.clockOffsetUs("one"), undefined);
});

test("messages come in the order in which they were sent, of each stream", async (t) => {
  const [one, two] = await pair(t);
  const count = 2_000;
  for (let index = 0; index < count; index += 1) {
    assert.ok(one.network.send("two", heartbeat(index)));
    assert.ok(one.network.send("two", append(index, Uint8Array.of(index))));
    if (index % 100 === 0) await nextTurn();
  }
  await two.host.until(() => two.host.received.length === 2 * count);
  const indexes = (hasPayloads: boolean) =>
    two.host.received
      .filter(({ envelope }) => (envelope.payloads !== undefined) === hasPayloads)
      .map(({ envelope }) => messageIndex(envelope.message));
  const wanted = Array.from({ length: count }, (_, index) => index);
  assert.deepEqual(indexes(false), wanted);
  assert.deepEqual(indexes(true), wanted);
  assert.ok(two.host.received.every(({ from }) => from === "one"));
});

test("an append without entries does not overtake those with entries before it", async (t) => {
  const [one, two] = await pair(t);
  one.network.send("two", append(1, new Uint8Array(3 * MIB)));
  one.network.send("two", append(2));
  one.network.send("two", append(3, new Uint8Array(MIB)));
  await two.host.until(() => two.host.received.length === 3);
  const indexes = two.host.received.map(({ envelope }) => messageIndex(envelope.message));
  assert.deepEqual(indexes, [1, 2, 3]);
});

test("payloads come byte for byte, from none to 5 MiB", async (t) => {
  const [one, two] = await pair(t);
  const size = fc.oneof(
    fc.nat(2 * KIB),
    fc.integer({ min: 16 * KIB - 2, max: 16 * KIB + 2 }),
    fc.nat(300 * KIB),
    fc.nat(5 * MIB),
  );
  await fc.assert(
    fc.asyncProperty(
      fc.array(size, { minLength: 1, maxLength: 6 }),
      fc.nat(),
      async (sizes, seed) => {
        two.host.received.length = 0;
        const sent = sizes.map((length, number) => patterned(length, seed + number));
        // One by itself, and then all of them in one message.
        for (const payload of sent) await sendAll(one, append(1, payload));
        await sendAll(one, append(2, ...sent));
        await two.host.until(() => two.host.received.length === sent.length + 1);
        const came = two.host.received.map(({ envelope }) => envelope.payloads ?? []);
        for (const [number, payload] of sent.entries()) {
          for (const found of [came[number]?.[0], came[sent.length]?.[number]]) {
            assert.ok(found !== undefined && Buffer.compare(found, payload) === 0);
          }
        }
      },
    ),
    { numRuns: 25 },
  );
});

test("a leader's last heartbeat before it rests says so", async (t) => {
  const [one, two] = await pair(t);
  one.network.send("two", { ...heartbeat(1), isQuiesce: true });
  one.network.send("two", heartbeat(2));
  await two.host.until(() => two.host.received.length === 2);
  assert.deepEqual(
    two.host.received.map(({ envelope }) => envelope.isQuiesce),
    [true, undefined],
  );
});

test("a flood of small messages comes whole, and what the queue does not take is told", async (t) => {
  const [one, two] = await pair(t);
  let sent = 0;
  for (let index = 0; sent < 40_000; index += 1) {
    if (one.network.send("two", heartbeat(index))) sent += 1;
    else await nextTurn();
  }
  await two.host.until(() => two.host.received.length === sent);
  let last = -1;
  for (const { envelope } of two.host.received) {
    const index = messageIndex(envelope.message);
    assert.ok(index > last);
    last = index;
  }
});

test("a large batch under way does not hold a heartbeat up", async (t) => {
  const [one, two] = await pair(t);
  one.network.send("two", heartbeat(0));
  one.network.send("two", append(0, Uint8Array.of(1)));
  await two.host.until(() => two.host.received.length === 2);
  for (let index = 0; index < 3; index += 1) {
    one.network.send("two", append(index, new Uint8Array(4 * MIB)));
  }
  one.network.send("two", heartbeat(9));
  await two.host.until(() => two.host.received.length === 6);
  const order = two.host.received.slice(2).map(({ envelope }) => envelope.payloads !== undefined);
  assert.ok(order.indexOf(false) <= 1, `the heartbeat was number ${order.indexOf(false)}`);
});

test("who is not at home is told back, and the stream goes on", async (t) => {
  const lines: string[] = [];
  const world = new PeerWorld(t);
  const one = await world.start("one", {
    logger: {
      debug: (message, fields) => lines.push(`${message} ${fields?.["replicaId"]}`),
      info() {},
      warn() {},
      error() {},
    },
  });
  const two = await world.start("two");
  two.host.has = ({ toReplica }) => toReplica !== 77;
  one.network.send("two", { ...heartbeat(), toReplica: 77 });
  one.network.send("two", heartbeat());
  await two.host.until(() => two.host.received.length === 1);
  await eventually("the log entry", () => lines.length !== 0);
  assert.deepEqual(lines, ["A peer does not have a replica 77"]);
});

test("nothing is sent to who is no member, and nothing by who has no cluster", async (t) => {
  const [one, two] = await pair(t);
  assert.equal(one.network.send("three", heartbeat()), false);
  assert.equal(one.network.isUp("three"), undefined);
  one.host.clusterId = "";
  assert.equal(one.network.send("two", heartbeat()), false);
  assert.equal(two.host.received.length, 0);
});

test("health and clock of a peer are known when something came of it", async (t) => {
  const [one, two] = await pair(t);
  assert.equal(one.network.isUp("two"), undefined);
  one.network.send("two", heartbeat());
  await two.host.until(() => two.host.received.length === 1);
  await eventually(
    "the clock offset of the peer",
    () => one.network.clockOffsetUs("two") !== undefined,
  );
  await eventually("the peer to be up", () => one.network.isUp("two") === true);
  assert.ok(Math.abs(one.network.clockOffsetUs("two") ?? 1e9) < 1e6);
  assert.ok((one.network.roundTripMs("two") ?? -1) >= 0);
});

test("a peer gets megabytes of entries within one round trip", async (t) => {
  const world = new PeerWorld(t);
  const limits = { pingTimeoutMs: FOR_EVER_MS };
  const [one, two] = [await world.start("one", { limits }), await world.start("two", { limits })];
  const relay = await startRelay(t, two.address, "responses");
  world.places.set("two", relay.address);
  const send = async (index: number, bytes: number) => {
    one.network.send("two", append(index, new Uint8Array(bytes)));
    await eventually(`entry ${index}`, () => two.host.received.length === index);
  };
  await send(1, 1);
  // More than the first window, so the stream's own has arrived.
  await send(2, 1.25 * MIB);
  relay.hold();
  await send(3, 2 * MIB);
});

test("a peer that is idle stays up: it answers when it is asked", async (t) => {
  const [one, two] = await pair(t);
  one.network.send("two", heartbeat());
  one.network.send("two", append(1));
  await two.host.until(() => two.host.received.length === 2);
  await eventually("the peer to be up", () => one.network.isUp("two") === true);
  const { pingIntervalMs = 0, pingTimeoutMs = 0 } = QUICK;
  // Longer than a peer may be silent.
  const silentMs = 2 * (pingIntervalMs + pingTimeoutMs);
  await new Promise((resolve) => setTimeout(resolve, silentMs));
  await eventually("the peer to be up", () => one.network.isUp("two") === true);
  assert.deepEqual(one.host.lost, []);
});

test("pings carry the vitals of their sender", async (t) => {
  const [one, two] = await pair(t);
  one.network.send("two", heartbeat());
  await eventually("a ping", () => two.host.peerVitals.has("one"));
  assert.deepEqual(two.host.peerVitals.get("one"), one.host.fitness.vitals);
});

async function sendAll(node: TestNode, envelope: ReturnType<typeof append>): Promise<void> {
  await eventually("room in the send queue", () => node.network.send("two", envelope));
}

/** So long that no frame begins where another one of the same bytes does. */
const PATTERN = Uint8Array.from({ length: 65_521 }, (_, at) => at * 31 + (at >>> 8));

function patterned(length: number, seed: number): Uint8Array {
  return Buffer.alloc(length, PATTERN.subarray(seed % KIB));
}

test("a peer that answers and cannot reach this server is down, and the log says so once", async (t) => {
  const lines: string[] = [];
  const world = new PeerWorld(t);
  const note = (message: string) => void lines.push(message);
  const logger = { debug() {}, info: note, warn: note, error: note };
  const one = await world.start("one", { logger });
  const isOpen = { forOne: false };
  const two = await world.start("two", {
    addressOf: (id) => (isOpen.forOne ? world.places.get(id) : undefined),
  });
  one.network.send("two", heartbeat());
  await two.host.until(() => two.host.received.length === 1);
  await eventually("the peer to be down", () => one.network.isUp("two") === false);
  one.network.isUp("two");
  const said = () => lines.filter((line) => line.includes("reach"));
  assert.equal(said().length, 1);
  assert.match(
    said()[0] ?? "",
    /^A peer is reachable but cannot connect to this server, so it is considered down/,
  );
  isOpen.forOne = true;
  await eventually("the peer to be up", () => one.network.isUp("two") === true);
  one.network.isUp("two");
  assert.deepEqual(said().slice(1), ["A peer can reach this server again"]);
});

test("a delay of this process does not make a peer count as down", async (t) => {
  const world = new PeerWorld(t);
  const limits = { ...QUICK, pingIntervalMs: 100, pingTimeoutMs: 400 };
  const one = await world.start("one", { limits });
  await world.start("two", { limits });
  await eventually("the peer to be up", () => one.network.isUp("two") === true);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * limits.pingTimeoutMs);
  assert.equal(one.network.isUp("two"), true);
});

test("a server that is too slow to accept connections does not blame its peer", async (t) => {
  const world = new PeerWorld(t);
  const limits = { ...QUICK, pingIntervalMs: 100, pingTimeoutMs: 400, dialTimeoutMs: 2_000 };
  const one = await world.start("one", { limits });
  const two = await world.start("two", { addressOf: () => undefined });
  one.network.send("two", heartbeat());
  await two.host.until(() => two.host.received.length === 1);
  await eventually("the peer to be down", () => one.network.isUp("two") === false);
  await eventually("the verdict to be withdrawn", async () => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, limits.dialTimeoutMs / 3);
    await new Promise((resolve) => setTimeout(resolve, 1));
    return one.network.isUp("two") === undefined;
  });
});

/** No pause between two dials ends within a test. */
const PATIENT = { ...QUICK, backoffMsMin: 3_600_000, backoffMsMax: 3_600_000 };

test("a peer that starts anew is dialled at once, whatever pause was due", async (t) => {
  const world = new PeerWorld(t);
  const one = await world.start("one", { limits: PATIENT });
  for (let start = 0; start < 3; start += 1) {
    const two = await world.start("two");
    await eventually(
      "the peers to connect",
      () => two.network.isUp("one") === true && one.network.isUp("two") === true,
    );
    assert.equal(one.network.send("two", append(start)), true);
    await two.host.until(() => two.host.received.length === 1);
    const losses = one.host.lost.length;
    await two.network.close();
    await one.host.until(() => one.host.lost.length === losses + 2);
    assert.equal(one.network.send("two", heartbeat()), false);
  }
});

test("a peer that is heard and cannot be reached is not dialled for each message", async (t) => {
  const world = new PeerWorld(t);
  const other = await world.start("three");
  const one = await world.start("one", { limits: PATIENT, addressOf: () => other.address });
  const two = await world.start("two");
  for (let index = 1; index <= 50; index += 1) {
    two.network.send("one", heartbeat(index));
    await one.host.until(() => one.host.received.length === index && one.host.lost.length > 0);
  }
  assert.deepEqual(one.host.lost, ["two"]);
});

test("pooled payloads are held until they are sent, and received ones only during their delivery", async (t) => {
  const [one, two] = await pair(t);
  const delivered: RaftEnvelope[] = [];
  two.host.has = (envelope) => delivered.push(envelope) > 0;
  const pool = new BufferPool(8 * MIB, true);
  // Together they exceed the stream's window, so some wait in the queue, and some in the connection.
  const [count, size] = [8, 768 * KIB];
  for (let index = 0; index < count; index += 1) {
    const buffer = pool.take(size);
    assert.ok(buffer !== undefined);
    one.network.send("two", { ...append(index, buffer.bytes.fill(index)), sources: [{ buffer }] });
    buffer.release();
  }
  await two.host.until(() => two.host.received.length === count);
  assert.equal(pool.freeBytes, count * size);
  for (const [index, { envelope }] of two.host.received.entries()) {
    assert.deepEqual(envelope.payloads, [new Uint8Array(size).fill(index)]);
  }
  for (const [index, { message, payloads }] of delivered.entries()) {
    assert.deepEqual([messageIndex(message), payloads?.[0]?.[0]], [index, POISON]);
  }
});
