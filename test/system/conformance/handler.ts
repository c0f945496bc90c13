import type { Clock, Logger } from "../../../src/base/environment.ts";
import { FieldSection, type HttpHeaders, type StreamHandler } from "../../../src/http/stream.ts";
import { CallServer } from "../../../src/rpc/call-server.ts";
import { ErrorMap } from "../../../src/rpc/calls/error-map.ts";
import { answerUnknownMethod } from "../../../src/rpc/connect/connect-server.ts";
import { REQUEST_LIMITS, REQUEST_SLACK_BYTES } from "../../../src/service/limits.ts";
import { ServingState } from "../../../src/service/serving-state.ts";
import type { Protos } from "./messages.ts";
import { ConformanceMethods, type PathCounts } from "./methods.ts";
import { ConformanceHandlers } from "./service.ts";

export interface HandlerSetup {
  /** True to serve by the fast path what it can serve. */
  readonly isFast: boolean;
  /** Most bytes of a message; 0: as the server has it. */
  readonly receiveBytesMax: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Counts the calls. */
  readonly counts: PathCounts;
}

/** Serves the suite's service as `server/api-server.ts` serves ours: the same call server, the same answers beside it. */
export function makeHandler(
  protos: Protos,
  { isFast, receiveBytesMax, clock, logger, counts }: HandlerSetup,
): StreamHandler {
  const onFatal = (error: unknown) => {
    throw error;
  };
  const errors = new ErrorMap(logger, "conformance", onFatal, { hasDetails: false });
  const queries = new WeakMap<HttpHeaders, URLSearchParams>();
  const handlers = new ConformanceHandlers(protos);
  const queryOf = (headers: HttpHeaders) => queries.get(headers);
  const methods = new ConformanceMethods(handlers, protos, queryOf, counts);
  const limits =
    receiveBytesMax === 0
      ? REQUEST_LIMITS
      : { ...REQUEST_LIMITS, requestBytesMax: receiveBytesMax - REQUEST_SLACK_BYTES };
  const calls = new CallServer(
    [
      {
        desc: protos.service,
        methods: methods.all(),
        jsonRegistry: protos.registry,
        endsWithDrain: true,
        hasNoFieldLimits: true,
      },
    ],
    { state: new ServingState(), clock: early(clock), logger, limits, errors, fast: isFast },
  );
  return (stream) => {
    const [path = "", query = ""] = stream.target.split("?");
    if (stream.method === "GET") queries.set(stream.headers, new URLSearchParams(query));
    if (calls.handle(stream, path)) return;
    if (answerUnknownMethod(stream, path, () => calls.adviceFor(path), errors, undefined)) return;
    stream.respondOnly(new FieldSection(404, {}));
  };
}

/** How much sooner a deadline comes to the server than to the suite's client. */
const EARLY_MS = 50;

/**
 * The client has the same deadlines by its own clock, and stops reading when they come. An
 * answer of that very moment the suite then finds broken; so the server is to be first.
 */
function early(clock: Clock): Clock {
  return {
    monotonicMs: () => clock.monotonicMs(),
    wallUs: () => clock.wallUs(),
    schedule: (delayMs, callback) => clock.schedule(Math.max(0, delayMs - EARLY_MS), callback),
  };
}
