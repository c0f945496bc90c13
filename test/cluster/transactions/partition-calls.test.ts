import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import type { CallKind } from "../../../src/cluster/transactions/messages.ts";
import {
  type Handlers,
  PartitionCalls,
} from "../../../src/cluster/transactions/partition-calls.ts";
import { watchAllocations } from "../../../src/platform/allocations.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { hex, RELEASED_BYTES, TRANSACTION_SAMPLES } from "../peers/samples.ts";

type Parts = ConstructorParameters<typeof PartitionCalls>;

/** The calls of one server to another, which leads every partition and has these handlers. */
function begin(handlers: Partial<Handlers>) {
  const clock = new SimClock();
  const raft = { isLeaderReady: true };
  const send = mock.fn(
    (_nodeId: string, bytes: Uint8Array): Promise<Uint8Array> => leader.serve(bytes),
  );
  const callsOf = (nodeId: string) => {
    const node = {
      clock,
      server: { nodeId },
      catalogue: { state: { wasDeleted: () => false, byId: () => ({ name: "t" }) } },
      directory: { isUp: () => true },
      replicas: { get: () => ({ raft }) },
      peers: { callTransactions: send },
      hasLevel: () => true,
    };
    const leaders = { refresh: async () => {}, of: () => "leader" };
    return new PartitionCalls(...([node, leaders, handlers] as unknown as Parts));
  };
  const [leader, calls] = [callsOf("leader"), callsOf("caller")];
  const run = async <T>(work: Promise<T>) => {
    await Promise.allSettled([work, clock.advance(10_000)]);
    return await work;
  };
  return {
    calls,
    leader,
    raft,
    run,
    send,
    /** The bytes of the first call, and of its response. */
    exchanged: async () =>
      [send.mock.calls[0]?.arguments[1], await send.mock.calls[0]?.result].map(hex),
    ask: (number = 1) => calls.call(1, "isLive", { number }),
  };
}

test("the requests of one turn share a call, and each gets its own result or refusal", async () => {
  const refusal = new ProglogError("KEY_CHANGED", "It changed", { metadata: { topic: "t" } });
  const { ask, exchanged, run, send } = begin({
    isLive: async (_, { number }) => (number === 2 ? Promise.reject(refusal) : number === 1),
  });
  const results = [1, 2, 3].map((number) =>
    ask(number).catch(({ reason, metadata }: ProglogError) => [reason, metadata]),
  );
  assert.deepEqual(await run(Promise.all(results)), [true, ["KEY_CHANGED", { topic: "t" }], false]);
  assert.equal(send.mock.callCount(), 1);
  assert.deepEqual(await exchanged(), RELEASED_BYTES.batchWithRefusal);
});

test("every kind of call has the bytes of the released versions", async () => {
  for (const [kind, [request, response]] of Object.entries(TRANSACTION_SAMPLES)) {
    const handle = async (_: unknown, received: unknown) => {
      assert.deepEqual(received, request);
      return response;
    };
    const { calls, exchanged, run } = begin({ [kind]: handle });
    assert.deepEqual(await run(calls.call(1, kind as CallKind, request)), response);
    assert.deepEqual(await exchanged(), RELEASED_BYTES.transactions[kind], kind);
  }
});

test("a commit with a malformed response is pending, because it may have taken effect", async () => {
  const { calls, run, send } = begin({});
  send.mock.mockImplementation(async () => Uint8Array.of(1, 0, 0));
  const [request] = TRANSACTION_SAMPLES.commit;
  await assert.rejects(run(calls.call(1, "commit", request)), { reason: "TRANSACTION_PENDING" });
});

test("a truncated batch of requests is refused", async () => {
  await assert.rejects(begin({}).leader.serve(Uint8Array.of(1)), { reason: "FIELD_INVALID" });
});

test("a question is repeated after a lost response, but an append is not", async () => {
  const { ask, calls, run, send } = begin({
    isLive: async () => true,
    append: async () => ({ firstOffset: 0, lastOffset: 0 }),
  });
  const lose = () => Promise.reject(new ProglogError("INTERNAL", "The connection broke"));
  send.mock.mockImplementationOnce(lose);
  assert.equal(await run(ask()), true);
  send.mock.mockImplementationOnce(lose);
  const request = {
    key: { coordinatorId: 1, number: 1 },
    writer: undefined,
    conditions: [],
    records: [],
  };
  await assert.rejects(run(calls.call(1, "append", request)), { reason: "TRANSACTION_PENDING" });
});

test("a server that no longer leads the partition serves no request", async () => {
  const { ask, raft, run } = begin({ isLive: async () => false });
  raft.isLeaderReady = false;
  await assert.rejects(run(ask()), /is unavailable. It has no leader/);
});

test("unknown requests, and missing or truncated responses, are operating errors", async () => {
  const { ask, leader, run, send } = begin({});
  for (const [response, message] of [
    [await leader.serve(Uint8Array.of(1, 1, 99, 0)), /Its kind is unknown/],
    [Uint8Array.of(0), /A response is missing/],
    [Uint8Array.of(1), /Cannot read the response of another server/],
  ] as const) {
    send.mock.mockImplementation(async () => response);
    await assert.rejects(run(ask()), { name: "ProglogError", message });
  }
});

test("a bug in a handler is neither retried nor reported as a refusal", async () => {
  const bug = new Error("A bug");
  const { ask, run } = begin({ isLive: () => Promise.reject(bug) });
  await assert.rejects(run(ask()), bug);
});

test("a large append does not share a call, which could exceed the receiver's limit", async () => {
  const { calls, run, send } = begin({ append: async () => ({ firstOffset: 0, lastOffset: 0 }) });
  const request = { key: { coordinatorId: 1, number: 1 }, writer: undefined, conditions: [] };
  const append = (bytes: number) =>
    calls.call(1, "append", { ...request, records: [new Uint8Array(bytes)] });
  await run(Promise.all([500_000, 2_000_000].map(append)));
  assert.equal(send.mock.callCount(), 2);
});

test("the receiver does not copy the records of an append, and both ends report their memory", async (t) => {
  let received: readonly Uint8Array[] = [];
  const { calls, run, send } = begin({
    async append(_, { records }) {
      received = records;
      return { firstOffset: 0, lastOffset: 1 };
    },
  });
  const reported = mock.fn();
  t.after(watchAllocations(reported));
  const records = [1, 2].map((byte) => new Uint8Array(1_000_000).fill(byte));
  const request = { key: { coordinatorId: 1, number: 1 }, writer: undefined, conditions: [] };
  await run(calls.call(1, "append", { ...request, records }));
  assert.deepEqual(received, records);
  assert.ok(received.every(({ buffer }) => buffer === send.mock.calls[0]?.arguments[1].buffer));
  assert.ok(reported.mock.callCount() >= 3);
});
