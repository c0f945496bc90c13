// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { ProglogError } from "../../../src/base/errors.ts";
import { GroupService } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { ProduceStreamResponseSchema } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { recordOfValue } from "../../../src/topics/records/record.ts";
import { eventually } from "../../support/eventually.ts";
import { startRelay } from "../../support/held-relay.ts";
import {
  clientsOf,
  collect,
  failsWith,
  serverDeadline,
  text,
  WAYS,
} from "../../support/in-process/api.ts";
import {
  GRPC_HEADER,
  startClusterApi,
  startPair,
  startStub,
} from "../../support/in-process/fake-cluster-api.ts";
import { envelope } from "../../support/raw-calls.ts";

const RECORDS = [{ value: text("x") }];
const UNKNOWN = { kind: "unknown" } as const;

test("while nobody leads, a call is told so before its deadline, and nothing was done", async (t) => {
  const { other } = await startPair(t);
  const deadline = serverDeadline(450);
  const clients = WAYS.map((way) => other.clients(way).log);
  for (const log of clients) await log.consume({ topic: "default" }); // connections are open
  other.cluster.lead("default", UNKNOWN);
  for (const log of clients) {
    const produced = log.produce({ topic: "default", records: RECORDS }, deadline);
    const read = collect(log.consumeStream({ topic: "default" }, deadline));
    const [metadata] = await Promise.all([
      failsWith(produced, "NO_QUORUM"),
      failsWith(read, "NO_QUORUM"),
    ]);
    assert.equal(metadata["outcome"], "none");
  }
  assert.equal(other.cluster.waiterCount, 0);
});

test("a call that waits for a leader is served when there is one", async (t) => {
  const { leader, other } = await startPair(t);
  other.cluster.lead("default", UNKNOWN);
  const produced = other.clients().log.produce({ topic: "default", records: RECORDS });
  await eventually("the calls to wait for a leader", () => other.cluster.waiterCount, { is: 1 });
  other.cluster.lead("default", leader.route());
  assert.equal((await produced).firstOffset, 0n);
  assert.equal(leader.topics.topic("default").nextOffset, 1);
});

test("who gives up waiting for a leader leaves nothing behind", async (t) => {
  const { other } = await startPair(t);
  other.cluster.lead("default", UNKNOWN);
  const gone = new AbortController();
  const { log } = other.clients();
  const produced = log.produce({ topic: "default", records: RECORDS }, { signal: gone.signal });
  const tail = collect(log.consumeStream({ topic: "default" }, { signal: gone.signal }));
  await eventually("the calls to wait for a leader", () => other.cluster.waiterCount, { is: 2 });
  gone.abort();
  await assert.rejects(produced);
  await assert.rejects(tail);
  await eventually("no call to wait for a leader", () => other.cluster.waiterCount, { is: 0 });
});

test("a call is not forwarded twice, although two servers each think that the other leads", async (t) => {
  const one = await startClusterApi(t, "one");
  const two = await startClusterApi(t, "two");
  one.cluster.lead("default", two.route(3));
  two.cluster.lead("default", one.route(2));
  let oneCalls = 0;
  one.topics.topic("default").onConfirm = () => {
    oneCalls += 1;
  };
  const { log } = one.clients();
  const metadata = await failsWith(
    log.produce({ topic: "default", records: RECORDS }, serverDeadline(300)),
    "NO_QUORUM",
  );
  assert.equal(metadata["outcome"], "none");
  assert.equal(oneCalls, 0);
  const told = await failsWith(
    log.produce(
      { topic: "default", records: RECORDS },
      { headers: { "proglog-forwarded-by": "someone" } },
    ),
    "NOT_LEADER",
  );
  assert.deepEqual(told, {
    topic: "default",
    leaderId: "two",
    leaderAddress: two.address,
    leaderTerm: "3",
    outcome: "none",
  });
  one.cluster.lead("default", UNKNOWN);
  assert.deepEqual(
    await failsWith(
      log.consume(
        { topic: "default", start: { case: "lastRecords", value: 1n } },
        { headers: { "proglog-forwarded-by": "someone" } },
      ),
      "NOT_LEADER",
    ),
    { topic: "default", outcome: "none" },
  );
});

test("a server that has lost its leadership names the new leader, who is asked at once", async (t) => {
  const { leader, other } = await startPair(t);
  const next = await startClusterApi(t, "next");
  leader.cluster.lead("default", next.route(2));
  const { log } = other.clients();
  const answer = await log.produce({ topic: "default", records: RECORDS });
  assert.equal(answer.leaderHint?.serverId, "next");
  assert.equal(next.topics.topic("default").nextOffset, 1);
  assert.equal(leader.topics.topic("default").nextOffset, 0);
});

test("leadership that is lost between routing and proposing costs a call nothing", async (t) => {
  const { leader, other } = await startPair(t);
  const lost = () => new ProglogError("NOT_LEADER", "Lost it", { metadata: { outcome: "none" } });
  for (const way of WAYS) {
    const server = leader.topics.topic("default");
    server.refuseNext = lost();
    const { log } = leader.clients(way);
    await log.produce({ topic: "default", records: RECORDS });
    server.refuseNext = lost();
    await other.clients(way).log.produce({ topic: "default", records: RECORDS });
  }
  assert.equal(leader.topics.topic("default").nextOffset, 2 * WAYS.length);
});

test("a write whose outcome is not known is not made again", async (t) => {
  const { leader, other } = await startPair(t);
  const topic = leader.topics.topic("default");
  for (const server of [leader, other]) {
    const before = topic.batches.length;
    topic.refuseNext = new ProglogError("NOT_LEADER", "Lost it", {
      metadata: { outcome: "unknown" },
    });
    const { log } = server.clients();
    const metadata = await failsWith(
      log.produce({ topic: "default", records: RECORDS }),
      "NOT_LEADER",
    );
    assert.equal(metadata["outcome"], "unknown");
    assert.equal(topic.batches.length, before + 1);
  }
});

test("a deadline that comes while the leader is silent is told as that", async (t) => {
  const { leader, other } = await startPair(t);
  const relay = await startRelay(t, leader.address);
  const behind = { nodeId: "leader", address: relay.address, term: 1 };
  other.cluster.lead("default", { kind: "there", leader: behind });
  const { log } = other.clients();
  await log.produce({ topic: "default", records: RECORDS });
  relay.hold();
  const [written, read] = await Promise.all([
    failsWith(
      log.produce({ topic: "default", records: RECORDS }, serverDeadline(1_800)),
      "NO_QUORUM",
    ),
    failsWith(collect(log.consumeStream({ topic: "default" }, serverDeadline(1_800))), "NO_QUORUM"),
  ]);
  assert.equal(written["outcome"], "unknown");
  assert.equal(written["leaderId"], "leader");
  assert.equal(read["outcome"], undefined);
});

test("a write that was sent to the leader is never reported as not done", async (t) => {
  const outcomes: unknown[] = [];
  const { other } = await startPair(t, {
    hook: (call) => call.whenOver(() => outcomes.push(call.outcome?.metadata["outcome"])),
  });
  const stub = await startStub(t, (stream) => stream.resume());
  other.cluster.lead("default", stub.route);
  for (const way of WAYS) {
    const { log } = other.clients(way);
    const request = { topic: "default", records: RECORDS };
    const written = await failsWith(log.produce(request, serverDeadline(150)), "DEADLINE_EXCEEDED");
    assert.equal(written["outcome"], "unknown", way.name);
    await eventually("the outcomes of the calls", () => outcomes.length, { is: 1 });
    // Over HTTP/1.1, a client that has left looks like one that has only closed its side, so its write continues.
    if (!way.isHttp2) {
      assert.deepEqual(outcomes.splice(0), ["unknown"], way.name);
      continue;
    }
    const gone = new AbortController();
    const { callCount } = stub;
    const left = log.produce(request, { signal: gone.signal });
    await eventually("more calls to the stub", () => stub.callCount > callCount);
    gone.abort();
    await assert.rejects(left);
    await eventually("the outcomes of the calls", () => outcomes.length, { is: 2 });
    assert.deepEqual(outcomes.splice(0), ["unknown", undefined], way.name);
  }
});

test("batches of a stream that the leader does not answer any more have an unknown outcome", async (t) => {
  const { other } = await startPair(t);
  const acknowledgement = create(ProduceStreamResponseSchema, { acknowledgements: [{}] });
  const answer = envelope(toBinary(ProduceStreamResponseSchema, acknowledgement));
  for (const reason of ["DEADLINE_EXCEEDED", "NO_QUORUM"] as const) {
    const stub = await startStub(t, (stream) => {
      stream.respond(GRPC_HEADER);
      stream.write(answer);
      stream.resume();
    });
    other.cluster.lead("default", stub.route);
    async function* requests() {
      yield { batches: [{ topic: "default", records: RECORDS }, { records: RECORDS }] };
      await new Promise(() => {});
    }
    let answeredCount = 0;
    const options = reason === "DEADLINE_EXCEEDED" ? serverDeadline(300) : {};
    const producing = async () => {
      const responses = other.clients().log.produceStream(requests(), options);
      for await (const { acknowledgements } of responses) {
        answeredCount += acknowledgements.length;
        if (reason === "NO_QUORUM") stub.destroy();
      }
    };
    const metadata = await failsWith(producing(), reason);
    assert.equal(metadata["outcome"], "unknown", reason);
    assert.equal(answeredCount, 1);
  }
});

test("when the connection to the leader breaks, the outcome of a write is unknown, and a read is repeated", async (t) => {
  const { leader, other } = await startPair(t);
  const stub = await startStub(t, (stream) => {
    stream.once("data", () => stream.session?.destroy());
  });
  other.cluster.lead("default", stub.route);
  const { log, topics } = other.clients();
  const metadata = await failsWith(
    log.produce({ topic: "default", records: RECORDS }),
    "NO_QUORUM",
  );
  assert.equal(metadata["outcome"], "unknown");
  assert.equal(metadata["leaderId"], "stub");
  assert.equal(stub.callCount, 1);
  const status = topics.getTopic({ topic: "default" });
  await eventually("more calls to the stub", () => stub.callCount >= 3);
  other.cluster.lead("default", leader.route());
  assert.equal((await status).status?.nextOffset, 0n);
});

test("a server that cannot be reached is asked until the deadline, and nothing was done", async (t) => {
  const { other } = await startPair(t);
  const gone = { nodeId: "gone", address: "127.0.0.1:1", term: 1 };
  other.cluster.lead("default", { kind: "there", leader: gone });
  const metadata = await failsWith(
    other.clients().log.produce({ topic: "default", records: RECORDS }, serverDeadline(400)),
    "NO_QUORUM",
  );
  assert.equal(metadata["outcome"], "none");
});

test("when the connection to the leader breaks in the middle of a stream, the client keeps what it has received and can continue", async (t) => {
  const { leader, other } = await startPair(t);
  leader.topics.topic("default").append(recordOfValue(text("a")));
  for (const way of WAYS) {
    const { log } = other.clients(way);
    const offsets: bigint[] = [];
    const reading = (async () => {
      for await (const { records } of log.consumeStream({ topic: "default" })) {
        for (const { offset } of records) offsets.push(offset);
        leader.cut();
      }
    })();
    await assert.rejects(reading, (thrown) => ConnectError.from(thrown).code === Code.Unavailable);
    assert.deepEqual(offsets, [0n], way.name);
  }
});

test("an answer beyond all limits is refused before it is held", async (t) => {
  const { other } = await startPair(t);
  const stub = await startStub(t, (stream) => {
    stream.respond(GRPC_HEADER);
    const huge = envelope(new Uint8Array(0));
    new DataView(huge.buffer).setUint32(1, 2 ** 31);
    stream.write(huge);
  });
  other.cluster.lead("default", stub.route);
  const { log, topics } = other.clients();
  await failsWith(topics.getTopic({ topic: "default" }), "INTERNAL");
  await failsWith(log.produce({ topic: "default", records: RECORDS }), "INTERNAL");
  await failsWith(collect(log.consumeStream({ topic: "default" })), "INTERNAL");
  assert.equal(stub.callCount, 3);
});

test("a proxy that has no such path has done nothing; of one with a fault nobody knows", async (t) => {
  const { other } = await startPair(t);
  const answers = [
    [{ ":status": 404, "content-type": "text/html" }, "none"],
    [{ ":status": 503 }, "unknown"],
  ] as const;
  for (const [fields, outcome] of answers) {
    const stub = await startStub(t, (stream) => stream.respond(fields, { endStream: true }));
    other.cluster.lead("default", stub.route);
    const metadata = await failsWith(
      other.clients().log.produce({ topic: "default", records: RECORDS }, serverDeadline(300)),
      "NO_QUORUM",
    );
    assert.equal(metadata["outcome"], outcome);
  }
});

test("a status that cannot be read is an unknown outcome", async (t) => {
  const { other } = await startPair(t);
  for (const status of ["", "x", "99"]) {
    const stub = await startStub(t, (stream) => {
      stream.respond(
        { ...GRPC_HEADER, "grpc-status": status, "grpc-message": "%zz" },
        { endStream: true },
      );
    });
    other.cluster.lead("default", stub.route);
    const { log } = other.clients();
    await assert.rejects(log.produce({ topic: "default", records: RECORDS }), (thrown) => {
      assert.ok(
        [Code.Internal, Code.Unavailable].includes(ConnectError.from(thrown).code),
        `${thrown}`,
      );
      return true;
    });
    assert.equal(stub.callCount, 1);
  }
});

test("a server that stops hands its clients on, and those who wait are told", async (t) => {
  const { leader, other } = await startPair(t);
  other.cluster.lead("default", UNKNOWN);
  const { log } = other.clients();
  const waiting = log.produce({ topic: "default", records: RECORDS });
  await eventually("the calls to wait for a leader", () => other.cluster.waiterCount, { is: 1 });
  other.state.drain();
  const metadata = await failsWith(waiting, "DRAINING");
  assert.equal(metadata["outcome"], "none");
  // The leader stops: others ask again until there is another one.
  const third = await startClusterApi(t, "third");
  third.cluster.lead("default", leader.route());
  leader.state.drain();
  const produced = clientsOf(third.port).log.produce({ topic: "default", records: RECORDS });
  await eventually("the calls to wait for a leader", () => third.cluster.waiterCount, { is: 1 });
  third.cluster.lead("default", { kind: "here" });
  assert.equal((await produced).firstOffset, 0n);
  assert.equal(third.topics.topic("default").nextOffset, 1);
});

test("a server that stops does not wait for records that a member waits for at another one", async (t) => {
  const { other } = await startPair(t);
  let callCount = 0;
  const stub = await startStub(t, () => {
    callCount += 1; // and nothing comes
  });
  other.cluster.lead("default", stub.route);
  const groups = createClient(GroupService, other.clients().transport);
  const wait = { seconds: 60n, nanos: 0 };
  const call = { topic: "default", group: "billing", member: "m", sequence: 1n, wait };
  const waiting = groups.receive(call, { timeoutMs: 90_000 });
  await eventually("the calls to arrive", () => callCount, { is: 1 });
  other.state.drain();
  const metadata = await failsWith(waiting, "DRAINING");
  assert.equal(metadata["outcome"], "unknown", "the same call again gets what it had got");
});
