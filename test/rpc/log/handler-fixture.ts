import assert from "node:assert/strict";
import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { EmptySchema } from "@bufbuild/protobuf/wkt";
import { concat } from "../../../src/base/bytes.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import {
  ConsumeRequestSchema,
  ConsumeResponseSchema,
  ConsumeStreamRequestSchema,
  ConsumeStreamResponseSchema,
  ProduceRequestSchema,
  ProduceResponseSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { HttpClient } from "../../../src/http/client.ts";
import type { Call } from "../../../src/rpc/calls/call.ts";
import { sendAll } from "../../../src/rpc/calls/fast-call.ts";
import { ForwardingClient } from "../../../src/rpc/forward/forwarding-client.ts";
import { logService } from "../../../src/rpc/log/log-service.ts";
import type {
  Encoded,
  MessageSource,
  Messages,
  ResponseOutput,
  ServedBidiStreaming,
  ServedMethod,
  ServedServerStreaming,
  ServedUnary,
} from "../../../src/rpc/method.ts";
import { MethodServer } from "../../../src/rpc/method-server.ts";
import type { ResponseShare } from "../../../src/service/admission/response-budget.ts";
import { REQUEST_LIMITS, type RequestLimits } from "../../../src/service/limits.ts";
import { NodeSource } from "../../../src/service/node-source.ts";
import { Service } from "../../../src/service/service.ts";
import { ServingState } from "../../../src/service/serving-state.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";
import { FakeCall } from "../../support/fake-call.ts";
import { FakeCluster } from "../../support/fake-cluster.ts";
import { FakeTopics } from "../../support/fake-topics.ts";

export const TOPIC = { topic: "default" };

export const HEARTBEAT_MS = 4_000;

/** What a client gets, and does not take before the test says so when it is slow. */
export class FakeOutput implements ResponseOutput {
  readonly messages: Encoded[] = [];
  isSlow = false;
  isClosed = false;
  #resolve = () => {};

  write(message: Encoded): boolean {
    this.messages.push(message);
    return !this.isSlow;
  }

  async whenRoom(): Promise<void> {
    if (!this.isSlow) return;
    await new Promise<void>((resolve) => {
      this.#resolve = resolve;
    });
  }

  take(): Promise<void> {
    this.#resolve();
    return settle();
  }

  decoded<D extends DescMessage>(desc: D): MessageShape<D>[] {
    return this.messages.map((message) => decode(desc, message));
  }

  /** Offsets of each message of a ConsumeStream. */
  offsets(): number[][] {
    const found = this.decoded(ConsumeStreamResponseSchema);
    return found.map(({ records }) => records.map(({ offset }) => Number(offset)));
  }
}

function decode<D extends DescMessage>(desc: D, { parts, byteLength }: Encoded): MessageShape<D> {
  const bytes = concat(parts);
  assert.equal(bytes.length, byteLength);
  return fromBinary(desc, bytes);
}

export function encode<D extends DescMessage>(desc: D, message: MessageInitShape<D>): Uint8Array {
  return toBinary(desc, create(desc, message));
}

export class HotCall extends FakeCall {
  readonly headers = {};
  readonly route = { desc: { input: EmptySchema } };
  share: ResponseShare | undefined;
  deadlineMs: number | undefined;
  signalCount = 0;

  get signal(): AbortSignal {
    this.signalCount += 1;
    return new AbortController().signal;
  }

  responseBytesMax(bytesMax: number): number {
    return bytesMax;
  }

  get responseShare(): ResponseShare | undefined {
    return this.share;
  }

  holdResponse(): void {}

  checkResponseRoom(): void {}

  readonly isHttp2 = true;

  get served(): Call {
    return this as unknown as Call;
  }
}

/** The hot methods over topics in memory, on a clock that the test moves. */
export class Bench {
  readonly clock = new SimClock();
  readonly topics = new FakeTopics();
  readonly topic = this.topics.topic("default");
  readonly state = new ServingState();
  readonly call: HotCall;
  readonly output = new FakeOutput();
  readonly #methods: Readonly<Record<string, ServedMethod>>;
  /** How the last stream ended. */
  end: string | undefined;

  constructor(limits: Partial<RequestLimits> = {}) {
    const { topics, clock } = this;
    const source = new NodeSource({ topics, cluster: new FakeCluster("one") }, clock, 0);
    const service = new Service(source);
    const server = new MethodServer(service, new ForwardingClient(new HttpClient(clock), service));
    const allLimits = { ...REQUEST_LIMITS, ...limits };
    this.call = new HotCall(clock, this.state.draining, allLimits);
    const methods = logService(allLimits);
    this.#methods = server.all(methods);
  }

  #method(name: string): ServedMethod {
    const method = this.#methods[name];
    assert.ok(method);
    return method;
  }

  async produce(request: MessageInitShape<typeof ProduceRequestSchema>) {
    const method = this.#method("produce") as ServedUnary;
    const bytes = encode(ProduceRequestSchema, request);
    return decode(ProduceResponseSchema, await method.serve(bytes, this.call.served));
  }

  async consume(request: MessageInitShape<typeof ConsumeRequestSchema>) {
    const method = this.#method("consume") as ServedUnary;
    const bytes = encode(ConsumeRequestSchema, request);
    return decode(ConsumeResponseSchema, await method.serve(bytes, this.call.served));
  }

  tail(
    request: MessageInitShape<typeof ConsumeStreamRequestSchema> = TOPIC,
    output = this.output,
    call = this.call,
  ): Promise<void> {
    const method = this.#method("consumeStream") as ServedServerStreaming;
    const bytes = encode(ConsumeStreamRequestSchema, request);
    this.#follow(method.serve(bytes, call.served), output);
    return settle();
  }

  produceStream(input: AsyncIterable<Messages>): Promise<void> {
    const method = this.#method("produceStream") as ServedBidiStreaming;
    this.#follow(method.serve(input, this.call.served), this.output);
    return settle();
  }

  #follow(source: Promise<MessageSource>, output: ResponseOutput): void {
    const stream = source.then((found) => sendAll(output, found));
    stream.then(
      () => {
        this.end = "OK";
      },
      (thrown: unknown) => {
        assert.ok(thrown instanceof ProglogError, String(thrown));
        this.end = `${thrown.reason} ${thrown.metadata["batchNumber"] ?? ""}`.trim();
      },
    );
  }

  assertNothingLeft(): void {
    assert.equal(this.topic.openWaits, 0);
    assert.equal(this.clock.timerCount, 0);
    assert.equal(this.call.listenerCount, 0);
  }
}
