import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import { connectionError, toConnectError } from "../../../src/cli/client/failure.ts";
import { PipelinedWriter, WriteError } from "../../../src/cli/client/pipelined-writer.ts";
import { ProduceStreamResponseSchema } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { SeededRandom } from "../../../src/testing/random.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { refusal } from "../support/stub-server.ts";

const BATCH = { bytes: new Uint8Array(10), recordCount: 2 };

/** Answers when it is told to, never by itself, and ends when its caller does. */
class SilentTransport {
  answer = () => {};
  openCount = 0;

  async stream(
    _method: unknown,
    signal: AbortSignal,
    _timeoutMs: unknown,
    _header: unknown,
    input: AsyncIterable<unknown>,
  ) {
    this.openCount += 1;
    const ended = (async () => {
      for await (const _ of input);
      return "ended" as const;
    })();
    return { message: this.#answers(signal, ended) };
  }

  async *#answers(signal: AbortSignal, ended: Promise<"ended">) {
    let next = 0n;
    for (;;) {
      const told = new Promise<void>((resolve, reject) => {
        this.answer = resolve;
        signal.addEventListener("abort", () => reject(new ConnectError("cut", Code.Canceled)));
      });
      if ((await Promise.race([told, ended])) === "ended") return;
      const acknowledgements = [{ firstOffset: next, lastOffset: next + 1n }];
      yield create(ProduceStreamResponseSchema, { acknowledgements });
      next += 2n;
    }
  }
}

function writing(producer?: { id: string; epoch: number; inFlightMax: number }) {
  const transport = new SilentTransport();
  const clock = new SimClock();
  const writer = new PipelinedWriter({
    transport: transport as unknown as Transport,
    clock,
    random: new SeededRandom(1),
    topic: "orders",
    topicId: 3,
    answerMs: 5_000,
    retryMs: 60_000,
    signal: new AbortController().signal,
    ...(producer === undefined ? {} : { producer }),
  });
  return { transport, clock, writer };
}

test("a server that does not answer a batch is given up after the wait, which each answer renews", async () => {
  const { transport, clock, writer } = writing();
  await writer.send(BATCH);
  await writer.send(BATCH);
  await clock.advance(4_000);
  transport.answer();
  await clock.advance(4_900);
  assert.equal(writer.inFlight, 1);
  await clock.advance(200);
  await assert.rejects(writer.finish(), (thrown: unknown) => {
    assert.ok(thrown instanceof WriteError);
    assert.equal(thrown.message, "the request timed out");
    assert.equal(thrown.failure.code, Code.DeadlineExceeded);
    assert.deepEqual(thrown.unknown, { first: 2, count: 2 });
    return true;
  });
  assert.equal(clock.timerCount, 0, "nothing is left behind");
});

test("with a producer the batch is sent again instead", async () => {
  const { transport, clock, writer } = writing({ id: "p", epoch: 1, inFlightMax: 5 });
  await writer.send(BATCH);
  await clock.advance(5_200);
  assert.equal(transport.openCount, 2);
  await clock.advance(1);
  transport.answer();
  assert.equal((await writer.finish()).records, 2);
});

test("who has nothing to send waits for nobody", async () => {
  const { transport, clock, writer } = writing();
  await writer.send(BATCH);
  await clock.advance(1);
  transport.answer();
  await clock.advance(60_000);
  await writer.send(BATCH);
  await clock.advance(4_000);
  transport.answer();
  await clock.advance(1);
  assert.equal(writer.summary.records, 4);
});

/**
 * Each stream ends with the next error. If there are several, the writer has a producer, and retries.
 * @param batchCounts how many batches each stream takes first; by default one
 */
function failing(
  errors: readonly unknown[],
  clock = new SimClock(),
  batchCounts: readonly number[] = [],
): PipelinedWriter {
  const left = [...errors];
  const transport = {
    async stream(...args: readonly unknown[]) {
      const input = args[4] as AsyncIterable<unknown>;
      let count = batchCounts[errors.length - left.length] ?? 1;
      for await (const _ of input) if (--count === 0) throw left.shift();
    },
  };
  return new PipelinedWriter({
    transport: transport as unknown as Transport,
    clock,
    random: new SeededRandom(1),
    topic: "orders",
    topicId: 3,
    answerMs: 0,
    retryMs: errors.length > 1 ? 60_000 : 0,
    ...(errors.length > 1 && { producer: { id: "p", epoch: 1, inFlightMax: 5 } }),
    signal: new AbortController().signal,
  });
}

async function failureWith(error: unknown): Promise<WriteError> {
  const writer = failing([error]);
  try {
    await writer.send(BATCH);
    await writer.finish();
  } catch (thrown) {
    assert.ok(thrown instanceof WriteError);
    return thrown;
  }
  assert.fail("nothing was thrown");
}

test("what a failed stream says of its batches is known: refused, not appended, or open", async () => {
  const all = { first: 0, count: 2 };
  const none = { refused: undefined, missing: undefined, unknown: undefined };
  const open = { outcome: "unknown" };
  const dial = Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
  for (const [error, expected] of [
    [refusal("REQUEST_TOO_LARGE", "", { requestBytesMax: "100" }), { missing: all }],
    [refusal("RATE_LIMITED", ""), { missing: all }],
    [refusal("DRAINING", "", { batchNumber: "0" }), { refused: all }],
    [refusal("DRAINING", "", { batchNumber: "0", ...open }), { unknown: all }],
    [refusal("NO_QUORUM", "", { topic: "a", ...open }), { unknown: all }],
    [refusal("INTERNAL", ""), { unknown: all }],
    [new ConnectError("cut", Code.Unavailable), { unknown: all }],
    [toConnectError(connectionError(dial, false)), { missing: all }],
  ] as const) {
    const { refused, missing, unknown } = await failureWith(error);
    assert.deepEqual({ refused, missing, unknown }, { ...none, ...expected }, error.message);
  }
});

test("a batch that may have been appended is never among those that were not", async () => {
  const clock = new SimClock();
  const refused = refusal("DRAINING", "", { batchNumber: "0" });
  const final = refusal("REQUEST_TOO_LARGE", "", { requestBytesMax: "1" });
  const writer = failing([refused, final], clock, [2, 4]);
  for (let count = 0; count < 4; count += 1) await writer.send(BATCH);
  const failed = writer.finish().catch((thrown: WriteError) => thrown);
  await clock.advance(5_000);
  const { missing, unknown } = (await failed) as WriteError;
  assert.deepEqual(unknown, { first: 2, count: 2 });
  assert.deepEqual(missing, { first: 0, count: 2 });
});

test("a batch whose response was lost stays unknown when its topic is gone at the retry", async () => {
  const clock = new SimClock();
  const lost = refusal("NO_QUORUM", "", { topic: "orders", outcome: "unknown" });
  const gone = refusal("TOPIC_NOT_FOUND", "", { topic: "orders", batchNumber: "0" });
  const writer = failing([lost, gone], clock);
  await writer.send(BATCH);
  await clock.advance(5_000);
  await assert.rejects(writer.finish(), { refused: undefined, unknown: { first: 0, count: 2 } });
});

test("a batch whose response was lost stays unknown when its producer is fenced at the retry", async () => {
  const clock = new SimClock();
  const fenced = refusal("PRODUCER_FENCED", "", { batchNumber: "0" });
  const writer = failing([new ConnectError("cut", Code.Unavailable), fenced], clock);
  await writer.send(BATCH);
  await clock.advance(5_000);
  await assert.rejects(writer.finish(), { refused: undefined, unknown: { first: 0, count: 2 } });
});
