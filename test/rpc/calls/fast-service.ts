import type { TestContext } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { ErrorInfoSchema } from "../../../src/gen/google/rpc/error_details_pb.ts";
import {
  type ConsumeStreamRequest,
  ConsumeStreamRequestSchema,
  ConsumeStreamResponseSchema,
  LogService,
  type ProduceRequest,
  ProduceRequestSchema,
  ProduceResponseSchema,
  ProduceStreamRequestSchema,
  ProduceStreamResponseSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import type { Port, PortOptions } from "../../../src/http/port.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { CallServer, type CallServerOptions } from "../../../src/rpc/call-server.ts";
import type { Call } from "../../../src/rpc/calls/call.ts";
import { encodedOf } from "../../../src/rpc/calls/envelope.ts";
import { ErrorMap } from "../../../src/rpc/calls/error-map.ts";
import { generated } from "../../../src/rpc/message-method.ts";
import type { Messages, ServedMethod, ServedService } from "../../../src/rpc/method.ts";
import { decodeRequest } from "../../../src/rpc/protobuf.ts";
import { REQUEST_LIMITS, type RequestLimits } from "../../../src/service/limits.ts";
import { ServingState } from "../../../src/service/serving-state.ts";
import { openPort } from "../../support/in-process/ports.ts";

export const UNARY = "/proglog.v1.LogService/Produce";
export const SERVER_STREAM = "/proglog.v1.LogService/ConsumeStream";
export const BIDI = "/proglog.v1.LogService/ProduceStream";

/** Does what `topic` of a request says, and answers how many bytes its records have. */
async function obey(topic: string, call: Call): Promise<void> {
  const [verb, word = ""] = topic.split(" ");
  if (verb === "fields") setFields(call);
  if (verb === "refuse" || word === "refuse") {
    throw new ProglogError("TOPIC_NOT_FOUND", 'There is no topic "50% \u00e4"', {
      metadata: { topic: "50% \u00e4" },
    });
  }
  if (verb === "defect") throw new Error("secret");
  if (verb === "own" || word === "own") throw ownError([]);
  if (verb === "detailed") throw ownError([{ desc: ErrorInfoSchema, value: { reason: "OWN" } }]);
  if (verb === "deaf") await new Promise(() => {});
  if (verb === "heed") await aborted(call.signal);
}

function ownError(details: ConstructorParameters<typeof ConnectError>[3]): ConnectError {
  const metadata = { "x-error": "why", "x-error-bin": "AQI" };
  return new ConnectError("own 50% \u00e4", Code.OutOfRange, metadata, details);
}

function setFields({ requestHeader, responseHeader, responseTrailer }: Call): void {
  responseHeader.set("x-header", requestHeader.get("x-sent") ?? "nothing");
  responseHeader.append("set-cookie", "a=1");
  responseTrailer.set("x-trailer", "last");
  responseTrailer.set("x-trailer-bin", "AQI");
}

function aborted(signal: AbortSignal): Promise<never> {
  return new Promise((_resolve, reject) => {
    signal.addEventListener("abort", () =>
      reject(new ProglogError("CANCELED", "Gave up", { metadata: { outcome: "unknown" } })),
    );
  });
}

const bytesOf = ({ records }: ProduceRequest) =>
  records.reduce((sum, { value }) => sum + value.length, 0);
const answerTo = (request: ProduceRequest) => ({ firstOffset: BigInt(bytesOf(request)) });
const heartbeats = (count: bigint) =>
  Array.from({ length: Number(count) }, (_, number) => ({ resumeOffset: BigInt(number) }));

/** Requests that came by each way. */
export interface Counts {
  fast: number;
  library: number;
}

/** A service that does the same on both ways: the topic of a request says what. */
function bothWays(counts: Counts): ServedService {
  const count = ({ isOfLibrary }: Call) => {
    counts[isOfLibrary ? "library" : "fast"] += 1;
  };
  async function* beats(request: ConsumeStreamRequest, call: Call) {
    const { topic, topicId } = request;
    if (topic.startsWith("late")) yield* heartbeats(topicId);
    await obey(topic, call);
    if (!topic.startsWith("late")) yield* heartbeats(topicId);
  }
  async function* acknowledgements(input: AsyncIterable<Messages>, call: Call) {
    for await (const some of input) {
      for (const body of some) {
        const { batches } = decodeRequest(ProduceStreamRequestSchema, body);
        for (const batch of batches) await obey(batch.topic, call);
        yield { acknowledgements: batches.map(answerTo) };
      }
    }
  }
  return {
    desc: LogService,
    endsWithDrain: true,
    methods: {
      produce: {
        kind: "unary",
        isWrite: true,
        async serve(body, call) {
          count(call);
          const request = decodeRequest(ProduceRequestSchema, body);
          await obey(request.topic, call);
          const answer = create(ProduceResponseSchema, answerTo(request));
          return encodedOf(toBinary(ProduceResponseSchema, answer));
        },
      },
      consumeStream: {
        kind: "server_streaming",
        isWrite: false,
        async serve(body, call) {
          count(call);
          const request = decodeRequest(ConsumeStreamRequestSchema, body);
          return generated(ConsumeStreamResponseSchema, beats(request, call));
        },
      },
      produceStream: {
        kind: "bidi_streaming",
        isWrite: true,
        async serve(input, call) {
          count(call);
          return generated(ProduceStreamResponseSchema, acknowledgements(input, call));
        },
      },
    },
  };
}

export interface Served {
  readonly port: number;
  readonly listener: Port;
  readonly state: ServingState;
  readonly counts: Counts;
}

export interface ServeOptions extends Partial<Omit<CallServerOptions, "limits">> {
  readonly limits?: Partial<RequestLimits>;
  /** Instead of {@link bothWays}. */
  readonly fast?: boolean;
  readonly methods?: Record<string, ServedMethod>;
  readonly listen?: Partial<PortOptions>;
}

/** Serves {@link bothWays}, or with `methods` others of the same names, on a port. */
export async function serveBothWays(t: TestContext, options: ServeOptions = {}): Promise<Served> {
  const { listen = {}, methods, ...rest } = options;
  const counts = { fast: 0, library: 0 };
  const logger = options.logger ?? SILENT_LOGGER;
  const state = options.state ?? new ServingState();
  const errors = new ErrorMap(logger, "test", (error) => {
    throw error;
  });
  const service = bothWays(counts);
  const calls = new CallServer(
    [methods === undefined ? service : { ...service, methods: { ...service.methods, ...methods } }],
    {
      clock: new SystemClock(),
      logger,
      errors,
      ...rest,
      state,
      limits: { ...REQUEST_LIMITS, ...options.limits },
    },
  );
  const listener = await openPort(t, (stream) => void calls.handle(stream, stream.target), listen);
  return { port: listener.port, listener, state, counts };
}

export function unaryRequest(topic: string, ...values: Uint8Array[]): Uint8Array {
  const records = values.map((value) => ({ value }));
  return toBinary(ProduceRequestSchema, create(ProduceRequestSchema, { topic, records }));
}

export function serverStreamRequest(topic: string, count: number): Uint8Array {
  const request = create(ConsumeStreamRequestSchema, { topic, topicId: BigInt(count) });
  return toBinary(ConsumeStreamRequestSchema, request);
}

export function bidiRequest(topic: string, ...values: Uint8Array[]): Uint8Array {
  const batches = [{ topic, records: values.map((value) => ({ value })) }];
  return toBinary(ProduceStreamRequestSchema, create(ProduceStreamRequestSchema, { batches }));
}
