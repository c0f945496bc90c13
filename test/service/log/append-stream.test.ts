import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Caller } from "../../../src/access/caller.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import {
  ProduceStreamRequestSchema,
  ProduceStreamResponseSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import type { Call } from "../../../src/rpc/calls/call.ts";
import { bytesOf } from "../../../src/rpc/calls/envelope.ts";
import { logService } from "../../../src/rpc/log/log-service.ts";
import type { Encoded, MessageSource, Messages } from "../../../src/rpc/method.ts";
import { FairTurns } from "../../../src/service/access/fair-turns.ts";
import { REQUEST_LIMITS } from "../../../src/service/limits.ts";
import { AppendPipeline } from "../../../src/service/log/append-stream.ts";
import type { NodeSource } from "../../../src/service/node-source.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";
import type { Acknowledgement, ProduceBatch } from "../../../src/topics/topics.ts";
import { FakeCall } from "../../support/fake-call.ts";

/** Batches are numbers, in records of 10 bytes; each is answered, or refused, when the test says so. */
class Bench {
  readonly submitted: number[] = [];
  readonly draining = new AbortController();
  readonly call: FakeCall;
  readonly #settle = new Map<number, PromiseWithResolvers<Acknowledgement>>();
  readonly #open: (input: AsyncIterable<Messages>) => MessageSource;

  constructor({ batchesMax = 100, bytesMax = 1000 } = {}) {
    const limits = {
      ...REQUEST_LIMITS,
      pipelineBatchesMax: batchesMax,
      pipelineBytesMax: bytesMax,
    };
    const topic = { produce: (batch: ProduceBatch) => this.#submit(batch) };
    const node = { topicOf: () => topic } as unknown as NodeSource;
    const method = logService(limits).produceStream;
    this.call = new FakeCall(new SimClock(), this.draining.signal, limits);
    const call = this.call as unknown as Call;
    this.#open = (input) => {
      const request = method.decode(input, "default", call, []);
      return method.encode(new AppendPipeline(node, request, call), request) as MessageSource;
    };
  }

  run(input: AsyncIterable<Messages>): MessageSource {
    return this.#open(input);
  }

  answer(...batches: number[]): Promise<void> {
    for (const batch of batches) this.#settle.get(batch)?.resolve(acknowledgementOf(batch));
    return settle();
  }

  refuse(batch: number, error: unknown): Promise<void> {
    this.#settle.get(batch)?.reject(error);
    return settle();
  }

  #submit({ records }: ProduceBatch): Promise<Acknowledgement> {
    const { bytes, ends } = records as { bytes: Uint8Array; ends: ArrayLike<number> };
    const batch = bytes[(ends[0] ?? 0) - 1] ?? -1;
    this.submitted.push(batch);
    const settled = Promise.withResolvers<Acknowledgement>();
    this.#settle.set(batch, settled);
    return settled.promise;
  }
}

function acknowledgementOf(batch: number): Acknowledgement {
  return {
    firstOffset: batch,
    lastOffset: batch,
    appendTimeUs: 0,
    durability: "synced-one",
    duplicate: false,
  };
}

/** A request with these batches; those below 0 have no record. */
function requestOf(...numbers: number[]): Uint8Array {
  const batches = numbers.map((number) => {
    if (number < 0) return { topic: "default" };
    return { topic: "default", records: [{ value: Uint8Array.of(0, 0, 0, 0, 0, 0, 0, number) }] };
  });
  const request = create(ProduceStreamRequestSchema, { batches });
  return toBinary(ProduceStreamRequestSchema, request);
}

/** Messages that the test sends one by one. */
function source() {
  const messages: Uint8Array[] = [];
  let isEnded = false;
  let wake = () => {};
  let taken = 0;
  async function* read() {
    for (;;) {
      const message = messages.shift();
      if (message !== undefined) {
        taken += 1;
        yield [message];
      } else if (isEnded) return;
      else await new Promise<void>((resolve) => (wake = resolve));
    }
  }
  return {
    read: read(),
    get taken() {
      return taken;
    },
    send(...batches: number[]) {
      messages.push(requestOf(...batches));
      wake();
      return settle();
    },
    end() {
      isEnded = true;
      wake();
      return settle();
    },
  };
}

/** A stream whose client has asked for its first answers. */
function begin(limits = {}) {
  const bench = new Bench(limits);
  const input = source();
  const output = bench.run(input.read);
  return { bench, input, output, first: output.next() };
}

function offsets(found: Encoded | undefined): readonly number[] | "end" {
  if (found === undefined) return "end";
  const { acknowledgements } = fromBinary(ProduceStreamResponseSchema, bytesOf(found));
  return acknowledgements.map(({ firstOffset }) => Number(firstOffset));
}

test("batches are in flight together, and answered in order, as many as are due", async () => {
  const { bench, input, output, first } = begin();
  await input.send(0, 1);
  await input.send(2);
  assert.deepEqual(bench.submitted, [0, 1, 2]);
  await bench.answer(1);
  await bench.answer(0);
  assert.deepEqual(offsets(await first), [0, 1]);
  const second = output.next();
  await bench.answer(2);
  assert.deepEqual(offsets(await second), [2]);
  const last = output.next();
  await input.end();
  assert.equal(offsets(await last), "end");
});

test("what does not fit waits with the client, not with the server", async () => {
  const { bench, input, first } = begin({ batchesMax: 2 });
  for (let batch = 0; batch < 6; batch += 1) await input.send(batch);
  assert.deepEqual(bench.submitted, [0, 1]);
  assert.equal(input.taken, 3);
  await bench.answer(0, 1);
  assert.deepEqual(offsets(await first), [0, 1]);
  await settle();
  assert.deepEqual(bench.submitted, [0, 1, 2, 3]);
  const large = new Bench({ bytesMax: 15 });
  const more = source();
  void large.run(more.read).next();
  for (let batch = 0; batch < 6; batch += 1) await more.send(batch);
  assert.deepEqual(large.submitted, [0, 1]);
});

test("answers that nobody reads hold up the batches behind them", async () => {
  const { bench, input, first } = begin({ batchesMax: 2 });
  await input.send(0);
  await bench.answer(0);
  await first; // and then the client stops reading
  for (let batch = 1; batch < 9; batch += 1) await input.send(batch);
  await bench.answer(1, 2, 3, 4, 5, 6, 7, 8);
  assert.deepEqual(bench.submitted, [0, 1, 2]);
});

test("a refused batch ends the stream after the answers before it", async () => {
  const { bench, input, output, first } = begin();
  await input.send(0, 1, 2);
  await bench.refuse(1, new ProglogError("OFFSET_MISMATCH", "Not now", { metadata: { a: "b" } }));
  await input.send(3);
  assert.deepEqual(bench.submitted, [0, 1, 2], "nothing is begun after a refusal");
  await bench.answer(0);
  assert.deepEqual(offsets(await first), [0]);
  await assert.rejects(
    async () => output.next(),
    (thrown) => {
      assert.ok(thrown instanceof ProglogError);
      assert.deepEqual(thrown.metadata, { a: "b", batchNumber: "1" });
      return thrown.reason === "OFFSET_MISMATCH";
    },
  );
});

test("a batch that is wrong in itself ends the stream in the same way", async () => {
  const { bench, input, output, first } = begin();
  await input.send(0, -1, 2);
  assert.deepEqual(bench.submitted, [0]);
  await bench.answer(0);
  assert.deepEqual(offsets(await first), [0]);
  await assert.rejects(async () => output.next(), {
    reason: "BATCH_EMPTY",
    metadata: { batchNumber: "1" },
  });
});

/** The batches 0 and 1 of `input` are answered, then it ends with `broken`. */
async function answersThenRejects(
  bench: Bench,
  input: AsyncIterable<Messages>,
  broken: Error | { readonly reason: string },
): Promise<void> {
  const output = bench.run(input);
  const first = output.next();
  await settle();
  await bench.answer(0, 1);
  assert.deepEqual(offsets(await first), [0, 1]);
  await assert.rejects(async () => output.next(), broken);
}

test("an error of the client's side comes after the answers", async () => {
  const bench = new Bench();
  const broken = new Error("cut off");
  async function* input() {
    yield [requestOf(0, 1)];
    throw broken;
  }
  await answersThenRejects(bench, input(), broken);
});

test("a drain answers what is under way, then ends the stream", async () => {
  const { bench, input, output, first } = begin();
  await input.send(0, 1);
  bench.draining.abort(new ProglogError("DRAINING", "Stopping"));
  await input.send(2);
  assert.deepEqual(bench.submitted, [0, 1]);
  await bench.answer(0, 1);
  assert.deepEqual(offsets(await first), [0, 1]);
  await assert.rejects(async () => output.next(), {
    reason: "DRAINING",
    metadata: { batchNumber: "2" },
  });
});

test("a deadline ends the stream at once, and what was submitted may still be appended", async () => {
  const { bench, input, output, first } = begin();
  await input.send(0, 1, 2);
  await bench.answer(0);
  assert.deepEqual(offsets(await first), [0]);
  const refused = assert.rejects(async () => output.next(), {
    reason: "DEADLINE_EXCEEDED",
    metadata: { a: "b", outcome: "unknown", batchNumber: "1" },
  });
  bench.call.abort(new ProglogError("DEADLINE_EXCEEDED", "Too long", { metadata: { a: "b" } }));
  await input.send(3);
  await refused;
  output.close();
  assert.deepEqual(bench.submitted, [0, 1, 2], "nothing is begun after it");
  assert.equal(bench.call.listenerCount, 0);
});

test("an error in the middle of what came together ends the input after what was before it", async () => {
  async function* input() {
    yield [requestOf(0, 1), Uint8Array.of(0xff)];
  }
  await answersThenRejects(new Bench(), input(), { reason: "MESSAGE_INVALID" });
});

test("a refusal that is no operating error passes as it is", async () => {
  const { bench, input, first } = begin();
  await input.send(0);
  const defect = new Error("a defect");
  const failed = assert.rejects(async () => first, defect);
  await bench.refuse(0, defect);
  await failed;
});

test("a stream whose client reads no acknowledgements does not throttle other callers", async () => {
  const bench = new Bench();
  const clock = new SimClock();
  const turns = new FairTurns(clock);
  Object.assign(bench.call, { access: { caller: {} } });
  Object.assign(bench.call.server, { guard: { turns, allowDeletion() {} } });
  const other = {} as Caller;
  const input = source();
  const responses = bench.run(input.read);
  await input.send(1, 2);
  await bench.answer(1);
  await clock.advance(100);
  assert.equal(turns.isContended(other), true);
  await bench.answer(2);
  await clock.advance(100);
  assert.equal(turns.isContended(other), false);
  responses.close();
});
