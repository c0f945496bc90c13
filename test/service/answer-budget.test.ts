// @runtimes bun

import assert from "node:assert/strict";
import { once } from "node:events";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { type ClientHttp2Session, type ClientHttp2Stream, constants } from "node:http2";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { Budget } from "../../src/base/budget.ts";
import { KIB, MIB } from "../../src/base/units.ts";
import {
  FollowRequestSchema,
  SubscriptionSchema,
} from "../../src/gen/proglog/v1/follow_service_pb.ts";
import { ConsumeStreamRequestSchema } from "../../src/gen/proglog/v1/log_service_pb.ts";
import type { Call } from "../../src/rpc/calls/call.ts";
import { encodedOf } from "../../src/rpc/calls/envelope.ts";
import type { OpenTail } from "../../src/rpc/services/follow-stream.ts";
import { FollowStream } from "../../src/rpc/services/follow-stream.ts";
import { DeadlineWatch } from "../../src/service/admission/deadlines.ts";
import { ResponseBudget, type ResponseShare } from "../../src/service/admission/response-budget.ts";
import type { Entrance } from "../../src/service/context.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { recordOfValue } from "../../src/topics/records/record.ts";
import { eventually } from "../support/eventually.ts";
import {
  clientsOf,
  collect,
  failsWith,
  HAS_FAST_PATH,
  startApi,
  WAYS,
} from "../support/in-process/api.ts";
import { connect2 } from "../support/in-process/ports.ts";
import { envelope } from "../support/raw-calls.ts";
import { ignoreStalls } from "../support/stalls.ts";

const PATH = "/proglog.v1.LogService/ConsumeStream";
const REQUEST = toBinary(
  ConsumeStreamRequestSchema,
  create(ConsumeStreamRequestSchema, { topic: "default" }),
);

/** Every record is to be read from disk, where reading is what is counted. */
const ON_DISK = Number.MAX_SAFE_INTEGER;

/** A tail of which nobody reads. */
function openUnread(
  session: ClientHttp2Session,
  path = PATH,
  request = REQUEST,
): ClientHttp2Stream {
  const stream = session.request({
    ":method": "POST",
    ":path": path,
    "content-type": "application/grpc",
    te: "trailers",
  });
  stream.on("error", () => {});
  stream.end(envelope(request));
  return stream;
}

/** The same with three subscriptions. */
function openUnreadFollow(session: ClientHttp2Session): ClientHttp2Stream {
  const subscriptions = [1n, 2n, 3n].map((id) => ({ id, read: { topic: "default" } }));
  const request = toBinary(FollowRequestSchema, create(FollowRequestSchema, { subscriptions }));
  return openUnread(session, "/proglog.v1.FollowService/Follow", request);
}

test("a stream waits while others hold all the bytes, and goes on when one is taken", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const evicted: string[] = [];
  const open = (name: string) => budget.open(() => evicted.push(name));
  const [a, b, c] = [open("a"), open("b"), open("c")];
  await a.take(100);
  a.hold(60);
  a.wait();
  let admitted = "";
  const rest = [b.take(50).then(() => (admitted += "b")), c.take(10).then(() => (admitted += "c"))];
  await clock.advance(9);
  assert.equal(admitted, "", "c does not overtake b");
  assert.deepEqual(evicted, []);
  a.giveBack();
  await Promise.all(rest);
  assert.equal(admitted, "bc");
  b.close();
  c.close();
  assert.equal(budget.bytes, 0);
});

test("who is stuck is ended when others need its bytes, not before, the longest first", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const evicted: string[] = [];
  const stick = async (name: string) => {
    const share = budget.open(() => {
      evicted.push(name);
      share.close();
    });
    await share.take(50);
    share.wait();
  };
  await stick("a");
  await clock.advance(5);
  await stick("b");
  await clock.advance(1000);
  assert.deepEqual(evicted, []);
  await stick("c");
  assert.deepEqual(evicted, ["a"]);
  const waiting = stick("d");
  assert.deepEqual(evicted, ["a", "b"]);
  await waiting;
  const last = stick("e");
  await clock.advance(9);
  assert.deepEqual(evicted, ["a", "b"]);
  await clock.advance(1);
  await last;
  assert.deepEqual(evicted, ["a", "b", "c"]);
  assert.equal(budget.bytes, 100);
});

test("what many streams send at once is counted once, until the last of them has it", () => {
  const budget = new ResponseBudget(new Budget(100), 10, new SimClock());
  const shares = [1, 2, 3].map(() => budget.open(() => {}));
  const batch = {};
  for (const share of shares) assert.ok(share.tryHold(80, batch));
  assert.equal(budget.bytes, 80);
  const [first, second, third] = shares;
  first?.giveBack();
  second?.close();
  assert.equal(budget.bytes, 80);
  assert.ok(third?.tryHold(30, {}));
  assert.equal(budget.bytes, 30);
  assert.ok(first?.tryHold(70), "what is not shared counts for itself");
  assert.equal(budget.bytes, 100);
  assert.equal(second?.tryHold(80, batch), true, "a closed share counts nothing");
  assert.equal(budget.bytes, 100);
});

test("who has its records in memory does not wait behind those who read, nor lets them starve", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const [reader, other, tail] = [1, 2, 3].map(() => budget.open(() => {}));
  assert.ok(reader && other && tail);
  assert.ok(reader.tryTake(90));
  let isAdmitted = false;
  void other.take(50).then(() => {
    isAdmitted = true;
  });
  assert.equal(tail.tryTake(5), false, "who reads too waits its turn");
  assert.ok(tail.tryHold(10));
  assert.equal(tail.tryHold(11), false, "there is no room for it");
  reader.giveBack();
  await clock.advance(0);
  assert.ok(isAdmitted);
  assert.equal(budget.bytes, 50);
});

test("stuck streams that share a message are ended until there is room", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const evicted: number[] = [];
  const batch = {};
  const shares = [0, 1, 2].map((number) => {
    const share = budget.open(() => {
      evicted.push(number);
      share.close();
    });
    return share;
  });
  for (const share of shares) {
    share.tryHold(80, batch);
    share.wait();
  }
  const waiting = budget.open(() => {});
  const taken = waiting.take(50);
  await clock.advance(9);
  assert.deepEqual(evicted, []);
  await clock.advance(1);
  await taken;
  assert.deepEqual(evicted, [0, 1, 2]);
  assert.equal(budget.bytes, 50);
});

test("copies that wait for the client count beside its message, and make it stuck until it has all", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const evicted: string[] = [];
  const slow = budget.open(() => {
    evicted.push("slow");
    slow.close();
  });
  slow.pend(50);
  await clock.advance(6);
  assert.ok(slow.tryHold(20));
  slow.pend(60);
  slow.wait();
  slow.giveBack();
  assert.equal(budget.bytes, 60);
  const other = budget.open(() => {});
  const taken = other.take(90);
  await clock.advance(3);
  assert.deepEqual(evicted, []);
  await clock.advance(1);
  await taken;
  assert.deepEqual(evicted, ["slow"], "since the first byte waited");
  assert.equal(budget.bytes, 90);
  other.pend(50);
  other.pend(0);
  other.giveBack();
  const last = budget.open(() => {});
  await last.take(100);
  assert.equal(budget.bytes, 100);
});

test("slow clients leave one half to the others, though none of them is stuck for long", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const holding = new Set<ResponseShare>();
  const send = async (share: ResponseShare) => {
    holding.delete(share);
    if (!share.tryHold(25)) await share.take(25);
    share.wait();
    holding.add(share);
  };
  const turns = async (count: number) => {
    for (let turn = 0; turn < count; turn += 1) {
      await clock.advance(5);
      for (const share of [...holding]) void send(share);
      await clock.advance(0);
    }
  };
  const slow = [1, 2, 3, 4].map(() => budget.open(() => assert.fail("none is stuck")));
  for (const share of slow) await send(share);
  const reader = budget.open(() => {});
  let isAdmitted = false;
  void reader.take(50).then(() => {
    isAdmitted = true;
  });
  await turns(4);
  assert.ok(isAdmitted);
  assert.equal(holding.size, 1, "they get half of what the reader leaves");
  for (let message = 0; message < 3; message += 1) {
    await turns(1);
    assert.ok(reader.tryTake(50), "it need not wait any more");
  }
  for (const share of [...slow, reader]) share.close();
  assert.equal(budget.bytes, 0);
});

test("a client that has paused is not ended for slow ones that wait for their half", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const evicted: string[] = [];
  const open = (name: string) => {
    const share = budget.open(() => {
      evicted.push(name);
      share.close();
    });
    return share;
  };
  const [paused, slow, other] = [open("paused"), open("slow"), open("other")];
  for (const share of [paused, slow, other]) {
    assert.ok(share.tryHold(20));
    share.wait();
  }
  await clock.advance(2);
  assert.ok(slow.tryHold(40));
  slow.wait();
  assert.equal(other.tryHold(20), false);
  const waiting = other.take(20);
  await clock.advance(10);
  await waiting;
  assert.deepEqual(evicted, ["slow"]);
  for (const share of [paused, other]) share.close();
  assert.equal(budget.bytes, 0);
});

test("a client that was slow once may use all again after a while", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(100), 10, clock);
  const [once, other] = [budget.open(() => {}), budget.open(() => {})];
  for (const share of [once, other]) {
    share.tryHold(30);
    share.wait();
  }
  await clock.advance(2);
  other.giveBack();
  assert.ok(once.tryHold(30));
  assert.equal(other.tryHold(30), false);
  await clock.advance(10);
  assert.ok(once.tryHold(30));
  assert.ok(other.tryHold(30));
  for (const share of [once, other]) share.close();
  assert.equal(budget.bytes, 0);
});

// Goal: of small messages a client that does not read has 16 KiB and one more waiting, not as many
// as come: the rest stays where all read it, and is there when they do read. Nobody must be ended.
// Method: as many as would be far over the budget, and one client that reads all.
test("small messages that nobody takes fill no memory", { skip: !HAS_FAST_PATH }, async (t) => {
  ignoreStalls(t);
  const limits = { answerBytesMax: 768 * KIB, stuckMs: 20 };
  const { port, topics } = await startApi(t, { limits });
  const topic = topics.topic("default");
  const session = await connect2(t, port, { settings: { initialWindowSize: 1024 } });
  let endCount = 0;
  const unread = Array.from({ length: 20 }, () => {
    const stream = openUnread(session);
    stream.on("close", () => (endCount += 1));
    return stream;
  });
  await eventually("the readers to wait", () => topic.openWaits, { is: 20 });
  const { log } = clientsOf(port);
  const reading = collect(log.consumeStream({ topic: "default", endOffset: 100n }));
  for (let n = 0; n < 100; n += 1) {
    topic.append(recordOfValue(new Uint8Array(KIB)));
    if (n % 4 === 0) await new Promise((resolve) => setTimeout(resolve, 2));
  }
  const taken = (await reading).reduce((sum, { records }) => sum + records.length, 0);
  assert.equal(taken, 100);
  await new Promise((resolve) => setTimeout(resolve, 2 * limits.stuckMs));
  assert.equal(endCount, 0);
  await Promise.all(
    unread.map(async (stream) => {
      let bytes = 0;
      stream.on("data", (chunk: Buffer) => (bytes += chunk.length));
      await eventually("more bytes to arrive", () => bytes > 100 * KIB);
    }),
  );
});

test("clients that never read neither fill the memory nor stop one that reads", async (t) => {
  ignoreStalls(t);
  const limits = { answerBytesMax: 4 * MIB, stuckMs: 50 };
  const { port, topics } = await startApi(t, { limits });
  const topic = topics.topic("default");
  const record = recordOfValue(new Uint8Array(900 * KIB));
  for (let n = 0; n < 4; n += 1) topic.append(record);
  topic.tailFrom = ON_DISK;
  const session = await connect2(t, port);
  const ends: number[] = [];
  for (let n = 0; n < 20; n += 1) {
    const stream = openUnread(session);
    stream.on("close", () => ends.push(stream.rstCode));
  }
  await eventually("the reads of the topic", () => topic.readCount >= 4);
  let seen = 0;
  const { log } = clientsOf(port);
  for await (const { records } of log.consumeStream({ topic: "default", endOffset: 4n })) {
    seen += records.length;
  }
  assert.equal(seen, 4);
  await eventually("the calls to end", () => ends.length >= 16);
  assert.deepEqual([...new Set(ends)], [constants.NGHTTP2_ENHANCE_YOUR_CALM]);
});

// Method: count the records of 900 KiB that are read for 30 subscriptions of 10 clients. Each stream may have two of them,
// and all together four.
test("subscriptions of clients that never read share the memory with all streams", async (t) => {
  const limits = { answerBytesMax: 4 * MIB, stuckMs: 3_600_000 };
  const { port, topics } = await startApi(t, { limits });
  const topic = topics.topic("default");
  topic.append(recordOfValue(new Uint8Array(900 * KIB)));
  topic.tailFrom = ON_DISK;
  const session = await connect2(t, port);
  for (let n = 0; n < 10; n += 1) openUnreadFollow(session);
  await eventually("the reads of the topic", () => topic.readCount >= 4);
  const { log } = clientsOf(port);
  const late = collect(log.consumeStream({ topic: "default" }, { timeoutMs: 200 }));
  await assert.rejects(late, { code: Code.DeadlineExceeded });
  assert.equal(topic.readCount, 4);
});

test("a client that does not read its subscriptions is ended when others need the memory", async (t) => {
  ignoreStalls(t);
  const limits = { answerBytesMax: 2 * MIB, stuckMs: 50 };
  const { port, topics } = await startApi(t, { limits });
  const topic = topics.topic("default");
  for (let n = 0; n < 4; n += 1) topic.append(recordOfValue(new Uint8Array(900 * KIB)));
  topic.tailFrom = ON_DISK;
  const unread = openUnreadFollow(await connect2(t, port));
  const closed = new Promise((resolve) => unread.on("close", resolve));
  await eventually("the reads of the topic", () => topic.readCount >= 2);
  const { log } = clientsOf(port);
  const messages = await collect(log.consumeStream({ topic: "default", endOffset: 4n }));
  assert.equal(messages.flatMap(({ records }) => records).length, 4);
  await closed;
  assert.equal(unread.rstCode, constants.NGHTTP2_ENHANCE_YOUR_CALM);
});

test("a client that reads its subscriptions slowly is not stuck", async () => {
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(300), 1_000, clock);
  let evictedCount = 0;
  const whole = {
    origin: {},
    giveUpMs: Number.POSITIVE_INFINITY,
    server: {
      clock,
      deadlines: new DeadlineWatch(clock),
      limits: { stuckMs: 1_000 },
      draining: new AbortController().signal,
    },
    share: budget.open(() => {
      evictedCount += 1;
    }),
    budgets: {},
    retain: () => undefined,
    free: () => {},
    whenAborted: () => () => {},
    cancelIfClientEnds: () => {},
  };
  const open: OpenTail = async (_read, { share }) => ({
    next: async () => {
      await share?.take(100);
      return encodedOf(new Uint8Array(100));
    },
    close: () => {},
  });
  const entrance = { stats: { activeCount: 0, ended: () => {} } };
  const stream = new FollowStream(
    "id",
    { entrance: entrance as unknown as Entrance, open },
    60_000,
    whole as unknown as Call,
    () => {},
  );
  for (const id of [1n, 2n, 3n]) {
    stream.add([create(SubscriptionSchema, { id, read: { topic: "default" } })]);
  }
  await clock.advance(0);
  assert.equal(budget.bytes, 300);
  let admittedCount = 0;
  for (const other of [budget.open(() => {}), budget.open(() => {})]) {
    void other.take(100).then(() => {
      admittedCount += 1;
    });
  }
  // It gets a message every 400 ms, and so the last one after more than a second.
  for (let n = 0; n < 5; n += 1) {
    await stream.next();
    await clock.advance(400);
  }
  assert.deepEqual({ admittedCount, evictedCount }, { admittedCount: 2, evictedCount: 0 });
  stream.close();
});

test("streams that are at the end of their topic hold nothing", async (t) => {
  const limits = { answerBytesMax: 2 * KIB, stuckMs: 3_600_000 };
  const { port, topics } = await startApi(t, { limits });
  const topic = topics.topic("default");
  topic.append(recordOfValue(new Uint8Array(KIB)));
  const { log } = clientsOf(port);
  const tails = Array.from({ length: 8 }, () =>
    log.consumeStream({ topic: "default" })[Symbol.asyncIterator](),
  );
  for (const tail of tails) assert.equal((await tail.next()).value?.records.length, 1);
  for (const tail of tails) tail.return?.().catch(() => {});
});

test("a stream that waits for its turn ends with a drain and at its deadline", async (t) => {
  const limits = { answerBytesMax: MIB, stuckMs: 3_600_000 };
  const { port, topics, state } = await startApi(t, { limits });
  const topic = topics.topic("default");
  topic.tailFrom = ON_DISK;
  for (let n = 0; n < 4; n += 1) topic.append(recordOfValue(new Uint8Array(900 * KIB)));
  const session = await connect2(t, port);
  openUnread(session);
  await eventually("the reads of the topic", () => topic.readCount, { is: 1 });
  const { log } = clientsOf(port);
  const late = collect(log.consumeStream({ topic: "default" }, { timeoutMs: 100 }));
  await assert.rejects(late, { code: Code.DeadlineExceeded });
  const waiting = collect(log.consumeStream({ topic: "default" }));
  waiting.catch(() => {});
  assert.equal((await log.consume({ topic: "default" })).highWatermark, 4n);
  assert.equal(topic.readCount, 2, "one by each: the stream waits");
  state.drain();
  await failsWith(waiting, "DRAINING");
});

// Method: a tail that finds no room for a recent record waits for its turn, and then reads as from disk.
for (const way of WAYS.filter(({ isBinary }) => isBinary)) {
  test(`a recent record counts once only where tails send it without a copy (${way.name})`, async (t) => {
    const { port, topics } = await startApi(t, { limits: { answerBytesMax: 4 * MIB } });
    const topic = topics.topic("default");
    const { log } = clientsOf(port, way);
    const tails = Array.from({ length: 10 }, () =>
      collect(log.consumeStream({ topic: "default", endOffset: 1n })),
    );
    await eventually("the readers to wait", () => topic.openWaits, { is: tails.length });
    topic.append(recordOfValue(new Uint8Array(900 * KIB)));
    for (const messages of await Promise.all(tails))
      assert.equal(messages.flatMap(({ records }) => records).length, 1);
    assert.equal(topic.readCount === 0, way.isHttp2 && HAS_FAST_PATH);
  });
}

// Method: one message exceeds the budget, so the reader always waits while the other stream holds one. With any room
// left, both streams would be served once the kernel has accepted a message late, and neither would have to end.
test("over HTTP/1.1 the connection of a client that never reads is closed", async (t) => {
  ignoreStalls(t);
  const limits = { answerBytesMax: 512 * KIB, stuckMs: 50 };
  const { port, topics } = await startApi(t, { limits });
  const topic = topics.topic("default");
  topic.tailFrom = ON_DISK;
  // More than the sockets' own buffers take.
  for (let n = 0; n < 16; n += 1) topic.append(recordOfValue(new Uint8Array(900 * KIB)));
  const request = httpRequest({
    port,
    host: "127.0.0.1",
    method: "POST",
    path: PATH,
    headers: { "content-type": "application/connect+proto", "connect-protocol-version": "1" },
  });
  request.on("error", () => {});
  const all = create(ConsumeStreamRequestSchema, { topic: "default", endOffset: 16n });
  request.end(envelope(toBinary(ConsumeStreamRequestSchema, all)));
  const [response] = (await once(request, "response")) as [IncomingMessage];
  response.on("error", () => {});
  response.pause();
  await eventually("the reads of the topic", () => topic.readCount > 1);
  const { log } = clientsOf(port);
  await collect(log.consumeStream(all));
  const closed = new Promise((resolve) => response.once("close", resolve));
  response.resume();
  await closed;
  assert.equal(response.complete, false);
});

test("a subscription that the server's budget refuses holds nothing of its stream's budget", () => {
  const clock = new SimClock();
  const ofStream = new ResponseBudget(new Budget(100), 10, clock);
  const ofServer = new ResponseBudget(new Budget(100), 10, clock);
  const other = ofServer.open(() => {});
  other.hold(100);
  const share = ofStream.open(undefined, other.another());
  assert.deepEqual([share.tryTake(50), ofStream.bytes], [false, 0]);
  assert.deepEqual([share.tryHold(50), ofStream.bytes], [false, 0]);
  other.close();
  assert.deepEqual([share.tryTake(50), ofStream.bytes], [true, 50]);
});
