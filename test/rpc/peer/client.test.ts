import assert from "node:assert/strict";
import type { ServerHttp2Stream } from "node:http2";
import { type TestContext, test } from "node:test";
import { Code } from "@connectrpc/connect";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { KIB } from "../../../src/base/units.ts";
import { HttpClient } from "../../../src/http/client.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { ForwardedError } from "../../../src/rpc/calls/forwarded-error.ts";
import { type GrpcStream, openGrpc, toCallError } from "../../../src/rpc/peer/client.ts";
import { AttemptError } from "../../../src/service/routing/errors.ts";
import { eventually } from "../../support/eventually.ts";
import { GRPC_HEADER, startStub } from "../../support/in-process/fake-cluster-api.ts";
import { envelope } from "../../support/raw-calls.ts";

const MESSAGE = Uint8Array.of(1, 2, 3);

/** A call to a server that does with it what `onStream` says. */
async function callTo(
  t: TestContext,
  onStream: (stream: ServerHttp2Stream) => void,
  caller = new AbortSource(),
): Promise<GrpcStream> {
  const stub = await startStub(t, onStream);
  const client = new HttpClient(new SystemClock());
  t.after(() => client.close());
  const { address } = stub.leader;
  return await openGrpc(client, { address, method: "a.B/C", messageBytesMax: 64 * KIB, caller });
}

function respond(
  stream: ServerHttp2Stream,
  status: Record<string, string>,
  ...pieces: Uint8Array[]
) {
  stream.respond(GRPC_HEADER, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers(status));
  for (const piece of pieces) stream.write(piece);
  stream.end();
}

async function failureOf(call: GrpcStream): Promise<unknown> {
  try {
    while ((await call.next()) !== undefined);
  } catch (thrown) {
    return thrown;
  }
  return undefined;
}

test("messages go both ways, wherever they are cut", async (t) => {
  const received: Buffer[] = [];
  const call = await callTo(t, (stream) => {
    stream.on("data", (bytes: Buffer) => received.push(bytes));
    stream.on("end", () => {
      const bytes = envelope(MESSAGE);
      respond(stream, { "grpc-status": "0" }, bytes.subarray(0, 2), bytes.subarray(2), bytes);
    });
  });
  call.send([MESSAGE, new Uint8Array(0)]);
  call.end();
  assert.deepEqual([...((await call.next()) ?? [])], [1, 2, 3]);
  assert.deepEqual([...((await call.next()) ?? [])], [1, 2, 3]);
  assert.equal(await call.next(), undefined);
  assert.deepEqual(
    [...Buffer.concat(received)],
    [...envelope(MESSAGE), ...envelope(new Uint8Array(0))],
  );
});

test("another server's error comes after the messages before it", async (t) => {
  const status = { "grpc-status": `${Code.Aborted}`, "grpc-message": "no%20more" };
  const call = await callTo(t, (stream) => respond(stream, status, envelope(MESSAGE)));
  assert.deepEqual([...((await call.next()) ?? [])], [1, 2, 3]);
  const failure = await failureOf(call);
  assert.ok(failure instanceof ForwardedError);
  assert.deepEqual([failure.encoded.code, failure.encoded.rawMessage], [Code.Aborted, "no more"]);
  assert.equal(toCallError(failure, "there").reason, "INTERNAL");
});

// Goal: a write that may have been done is never told as undone. Each of these is a way to get no response; `true`: the
// other server may have done what was asked.
const LOST: readonly (readonly [string, boolean, (stream: ServerHttp2Stream) => void])[] = [
  ["the connection breaks", true, (stream) => stream.session?.destroy()],
  ["the stream is reset", true, (stream) => stream.close(2)],
  ["the stream is refused", false, (stream) => stream.close(7)],
  ["a proxy does not know the path", false, (stream) => stream.respond({ ":status": 404 })],
  ["a proxy has lost the server", true, (stream) => stream.respond({ ":status": 502 })],
  ["the response has no status", true, (stream) => respond(stream, {})],
  ["it ends inside a message", true, (stream) => respond(stream, { "grpc-status": "0" }, MESSAGE)],
];

for (const [name, isSent, onStream] of LOST) {
  test(`no response, since ${name}: ${isSent ? "it may be done" : "nothing was done"}`, async (t) => {
    const call = await callTo(t, (stream) => {
      onStream(stream);
      if (stream.headersSent && !stream.writableEnded) stream.end();
    });
    call.send([MESSAGE]);
    const failure = await failureOf(call);
    assert.ok(failure instanceof AttemptError, `${failure}`);
    assert.equal(failure.isSent, isSent);
  });
}

test("nobody there: nothing was done, and the platform says why", async () => {
  const client = new HttpClient(new SystemClock());
  const caller = new AbortSource();
  const address = "127.0.0.1:1";
  const opening = openGrpc(client, { address, method: "a.B/C", messageBytesMax: 1, caller });
  await assert.rejects(opening, (thrown) => {
    assert.ok(thrown instanceof AttemptError && !thrown.isSent);
    const { message, reason } = toCallError(thrown, address);
    assert.deepEqual(
      [reason, message],
      [
        "SERVER_UNREACHABLE",
        "Cannot reach the server at 127.0.0.1:1: ECONNREFUSED. Nothing listens there. If that server is running, compare its --listen with this address in --join or --advertise",
      ],
    );
    return true;
  });
});

test("a call ends with its caller, whose reason it tells", async (t) => {
  const caller = new AbortSource();
  let isClosed = false;
  const call = await callTo(
    t,
    (stream) => {
      stream.respond(GRPC_HEADER);
      stream.write(envelope(MESSAGE));
      stream.on("close", () => {
        isClosed = true;
      });
    },
    caller,
  );
  await call.next();
  const failing = failureOf(call);
  caller.abort(new ProglogError("DEADLINE_EXCEEDED", "too late"));
  const failure = await failing;
  assert.ok(failure instanceof AttemptError && failure.isSent);
  assert.equal(toCallError(failure, "there").reason, "DEADLINE_EXCEEDED");
  assert.equal(call.send([MESSAGE]), true, "nobody has to wait");
  await eventually("the close", () => isClosed);
});

test("a response that cannot be read is a defect, and is not held", async (t) => {
  const tooLong = Uint8Array.of(0, 255, 255, 255, 255);
  const compressed = envelope(MESSAGE, 1);
  for (const bytes of [tooLong, compressed]) {
    const call = await callTo(t, (stream) => {
      stream.respond(GRPC_HEADER);
      stream.write(bytes);
    });
    const failure = await failureOf(call);
    assert.ok(failure instanceof ProglogError, `${failure}`);
    assert.deepEqual([failure.reason, failure.metadata["outcome"]], ["INTERNAL", "unknown"]);
  }
});
