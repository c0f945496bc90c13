import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { BufferPool, POISON } from "../../../src/base/buffer-pool.ts";
import type { RecordSpans } from "../../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import {
  LogService,
  ProduceRequestSchema,
  ProduceStreamRequestSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import type { BodyReader, CloseListener, HttpStream } from "../../../src/http/stream.ts";
import { CallServer } from "../../../src/rpc/call-server.ts";
import { ErrorMap } from "../../../src/rpc/calls/error-map.ts";
import type { ForwardingClient } from "../../../src/rpc/forward/forwarding-client.ts";
import { logService } from "../../../src/rpc/log/log-service.ts";
import { MethodServer } from "../../../src/rpc/method-server.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { REQUEST_LIMITS, type RequestLimits } from "../../../src/service/limits.ts";
import { NodeSource } from "../../../src/service/node-source.ts";
import { Service } from "../../../src/service/service.ts";
import { ServingState } from "../../../src/service/serving-state.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";
import type { Acknowledgement, Partition } from "../../../src/topics/topics.ts";
import { FakeCluster } from "../../support/fake-cluster.ts";
import { FakeTopics } from "../../support/fake-topics.ts";
import { envelope } from "../../support/raw-calls.ts";
import { encode } from "../log/handler-fixture.ts";

const PIECE_BYTES = 16 * KIB;
/** Of the buffer of a message with one {@link VALUE}. */
const CAPACITY = 112 * KIB;
const VALUE = Uint8Array.from({ length: 100_000 }, (_, at) => at % 199);
const BATCH = { topic: "default", records: [{ value: VALUE }] };
const UNARY = encode(ProduceRequestSchema, BATCH);
const ACKNOWLEDGEMENT: Acknowledgement = {
  firstOffset: 0,
  lastOffset: 0,
  appendTimeUs: 1,
  durability: "synced-one",
  duplicate: false,
};

/** Counts the buffers that are taken. */
class CountingPool extends BufferPool {
  takenCount = 0;

  override take(byteCount: number) {
    this.takenCount += 1;
    return super.take(byteCount);
  }
}

/** The log service over a topic whose appends the test decides, with requests that the test sends piece by piece. */
function setUp(limits: Partial<RequestLimits> = {}) {
  const clock = new SimClock();
  const buffers = new CountingPool(32 * MIB, true);
  const cluster = new FakeCluster("one");
  const node = new NodeSource({ topics: new FakeTopics(), cluster }, clock, 0);
  const appends: (PromiseWithResolvers<Acknowledgement> & { isIntact(): boolean })[] = [];
  const produce = ({ records }: { records: RecordSpans }) => {
    const isIntact = () => endsWithValue(records.bytes.subarray(0, records.ends[0]));
    const append = { ...Promise.withResolvers<Acknowledgement>(), isIntact };
    appends.push(append);
    return append.promise;
  };
  node.topicOf = () => ({ produce }) as unknown as Partition;
  const forwarded: Uint8Array[] = [];
  const unary: ForwardingClient["unary"] = async (_address, _context, _method, body) => {
    forwarded.push(body);
    return new Uint8Array();
  };
  const server = new MethodServer(new Service(node), { unary } as ForwardingClient);
  const methods = server.all(logService(REQUEST_LIMITS));
  const contexts: RequestContext[] = [];
  const calls = new CallServer([{ desc: LogService, endsWithDrain: true, methods }], {
    clock,
    buffers,
    logger: SILENT_LOGGER,
    state: new ServingState(),
    errors: new ErrorMap(SILENT_LOGGER, "test", assert.ifError),
    limits: { ...REQUEST_LIMITS, ...limits },
    hook: (context) => contexts.push(context),
  });
  const call = (method: string, headers: object = { "content-type": "application/grpc" }) => {
    let reader: BodyReader | undefined;
    let listener: CloseListener | undefined;
    const ignore = () => {};
    const target = `/${LogService.typeName}/${method}`;
    const stream = {
      target,
      isHttp2: true,
      isOpen: true,
      method: "POST",
      headers,
      connection: new Socket(),
      pause: ignore,
      resume: ignore,
      whenDrained: ignore,
      write: () => true,
      end: ignore,
      respond: ignore,
      respondOnly: ignore,
      respondWhole: ignore,
      pendingBytes: 0,
      read: (next: BodyReader | undefined) => {
        reader = next;
      },
      whenClosed: (next: CloseListener) => {
        listener = next;
      },
    };
    calls.handle(stream as unknown as HttpStream, target);
    const send = (bytes: Uint8Array, pieceBytes = PIECE_BYTES) => {
      for (let at = 0; at < bytes.length; at += pieceBytes) {
        const piece = new Uint8Array(bytes.subarray(at, at + pieceBytes));
        reader?.onData(piece);
        if (reader?.hasCopied === true) piece.fill(POISON);
      }
      return settle();
    };
    const end = () => {
      reader?.onEnd();
      return settle();
    };
    return { send, end, close: () => listener?.onClosed(), context: contexts.at(-1) };
  };
  return { appends, buffers, call, clock, cluster, forwarded };
}

function endsWithValue(bytes: Uint8Array | undefined): boolean {
  return Buffer.from(VALUE).equals(bytes?.subarray(-VALUE.length) ?? new Uint8Array());
}

/** What the budget for requests counts, found by exceeding it. */
function countedBytes(context: RequestContext | undefined): number {
  const excess = 2 ** 40;
  const error = context?.budgets.body?.add(excess);
  context?.budgets.body?.release(excess);
  return Number(error?.metadata["bodyBytes"]) - excess;
}

const BARE = { "content-type": "application/proto", "content-length": `${UNARY.length}` };

for (const [name, headers, body] of [
  ["with an envelope", undefined, envelope(UNARY)],
  ["without an envelope", BARE, UNARY],
] as const) {
  test(`the buffer of an append ${name} is counted, and reused after the acknowledgement`, async () => {
    const { appends, buffers, call } = setUp();
    const { send, end, close, context } = call("Produce", headers);
    await send(body);
    assert.equal(buffers.takenCount, 1);
    assert.ok(countedBytes(context) >= CAPACITY);
    await end();
    assert.ok(appends[0]?.isIntact());
    appends[0]?.resolve(ACKNOWLEDGEMENT);
    await settle();
    assert.deepEqual([buffers.takenCount, buffers.freeBytes], [1, CAPACITY]);
    close();
    assert.equal(countedBytes(context), 0);
  });
}

test("a call that keeps a view of a piece does not let the connection free it", async () => {
  for (const [method, headers, body] of [
    ["Produce", undefined, envelope(UNARY)],
    ["Produce", BARE, UNARY],
    [
      "ProduceStream",
      undefined,
      envelope(encode(ProduceStreamRequestSchema, { batches: [BATCH] })),
    ],
  ] as const) {
    const { appends, call } = setUp();
    const { send, end } = call(method, headers);
    await send(body, body.length);
    await end();
    assert.ok(appends[0]?.isIntact(), method);
  }
});

test("the records of a canceled append stay valid, because its command may still be queued", async () => {
  const { appends, call } = setUp();
  const { send, end, close } = call("Produce");
  await send(envelope(UNARY));
  await end();
  close();
  appends[0]?.reject(new ProglogError("CANCELED", "The client canceled the call"));
  await settle();
  assert.ok(appends[0]?.isIntact());
});

test("a forwarded request stays valid after its response", async () => {
  const { call, cluster, forwarded } = setUp();
  cluster.lead("default", { kind: "there", leader: { nodeId: "two", address: "two:1", term: 1 } });
  const { send, end, close, context } = call("Produce");
  await send(envelope(UNARY));
  await end();
  assert.deepEqual([context?.isAnswered, context?.outcome], [true, undefined]);
  close();
  assert.ok(endsWithValue(forwarded[0]));
});

test("the message of a stream is reused when all its batches are acknowledged", async () => {
  const { appends, buffers, call } = setUp();
  const message = envelope(encode(ProduceStreamRequestSchema, { batches: [BATCH, BATCH] }));
  await call("ProduceStream").send(Buffer.concat([message, message]));
  assert.deepEqual([appends.length, buffers.takenCount], [4, 2]);
  for (const [at, freeCount] of [0, 1, 1, 2].entries()) {
    assert.ok(appends[at]?.isIntact());
    appends[at]?.resolve(ACKNOWLEDGEMENT);
    await settle();
    assert.equal(buffers.freeBytes, freeCount * 2 * CAPACITY);
  }
});

for (const [method, body] of [
  ["Produce", envelope(UNARY)],
  ["ProduceStream", envelope(encode(ProduceStreamRequestSchema, { batches: [BATCH] }))],
] as const) {
  const begun = body.subarray(0, 2 * PIECE_BYTES);

  test(`${method}: a client that stalls loses the buffer with its reservation, and may continue`, async () => {
    const { appends, buffers, call, clock } = setUp();
    const { send, end, context } = call(method);
    await send(begun);
    assert.deepEqual([buffers.takenCount, buffers.freeBytes], [1, 0]);
    await clock.advance(300);
    assert.deepEqual([buffers.freeBytes, countedBytes(context)], [CAPACITY, begun.length]);
    await send(body.subarray(begun.length));
    assert.equal(
      buffers.takenCount,
      method === "Produce" ? 1 : 2,
      "only the copy of a poisoning pool",
    );
    await end();
    assert.ok(appends[0]?.isIntact());
  });

  test(`${method}: the buffer of an abandoned message is reused`, async () => {
    const { buffers, call } = setUp();
    const { send, close, context } = call(method);
    await send(begun);
    close();
    assert.deepEqual([buffers.freeBytes, countedBytes(context)], [CAPACITY, 0]);
  });

  test(`${method}: no buffer is allocated before the budgets count it`, async () => {
    const waiting = setUp({ intakeBytesMax: CAPACITY });
    await waiting.call(method).send(begun.subarray(0, 10));
    await waiting.call(method).send(begun);
    assert.equal(waiting.buffers.takenCount, 0, "the intake has no room");

    const sentBytes = PIECE_BYTES + 1;
    const tight = setUp({ bodyBytesMax: 3 * sentBytes });
    const { send, context } = tight.call(method);
    await send(begun.subarray(0, sentBytes));
    assert.equal(tight.buffers.takenCount, 0, "the budget for requests has no room");
    assert.deepEqual([context?.outcome, countedBytes(context)], [undefined, sentBytes]);
  });

  test(`${method}: announcing a large message allocates no buffer`, async () => {
    const { buffers, call } = setUp();
    await call(method).send(envelope(new Uint8Array(4 * MIB)).subarray(0, 8 * PIECE_BYTES));
    assert.equal(buffers.takenCount, 0);
  });
}

test("an aborted call releases its incomplete message before it ends", async () => {
  const { buffers, call } = setUp();
  const { send, context } = call("Produce");
  await send(envelope(UNARY).subarray(0, 2 * PIECE_BYTES));
  context?.abort(new ProglogError("RATE_LIMITED", "Too many requests wait"));
  assert.deepEqual([buffers.freeBytes, countedBytes(context)], [CAPACITY, 0]);
});
