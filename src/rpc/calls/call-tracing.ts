import type { TraceHeaders, Tracer } from "../../base/environment.ts";
import { REASONS } from "../../base/reasons.ts";
import { fieldText } from "../../http/stream.ts";
import { FORWARDED_HEADER } from "../forward/errors.ts";
import { traceparentOf } from "../log/records.ts";
import type { RecordSlice } from "../log/topic-tail.ts";
import type { Call } from "./call.ts";
import { SYSTEMS } from "./call-stats.ts";

/** Codes for faults of the server. Others are faults of the request. */
const FAULTS: ReadonlySet<string> = new Set([
  "deadline_exceeded",
  "unimplemented",
  "internal",
  "unavailable",
  "data_loss",
]);

/** For calls without a trace, as most are. */
const NO_TRACE: TraceHeaders = {};

/** One step links to the producers of so many records. */
const LINKS_MAX = 32;

/** Gives calls of clients and forwarded calls a step in the caller's trace. */
export function tracingHook(tracer: Tracer): (call: Call) => void {
  return (call) => {
    // Health is asked every few seconds, and calls between servers are part of other steps.
    if (call.route.isPeer || !call.route.endsWithDrain) return;
    const { headers } = call;
    const traceparent = fieldText(headers, "traceparent");
    // The server that has forwarded the call has decided not to record its trace.
    if (traceparent === undefined && headers[FORWARDED_HEADER] !== undefined) return;
    const trace =
      traceparent === undefined
        ? NO_TRACE
        : { traceparent, tracestate: fieldText(headers, "tracestate") };
    const span = tracer.begin(call.method, trace);
    if (span === undefined) return;
    call.span = span;
    call.whenOver(() => {
      const { outcome } = call;
      const code = outcome === undefined ? "ok" : REASONS[outcome.reason].code;
      const topic = call.resource && { "messaging.destination.name": call.resource.topic };
      const failure = FAULTS.has(code) ? outcome?.reason : undefined;
      const method = { "rpc.system.name": SYSTEMS[call.protocol], "rpc.method": call.method };
      const status = { "rpc.status_code": code.toUpperCase() };
      span.end({ ...method, ...topic, ...status }, failure);
    });
  };
}

/** Adds a step for records that a reader gets, linked to the steps that have produced them. */
export function traceDelivery({ span }: Call, slice: RecordSlice): void {
  if (span === undefined || slice.recordCount === 0) return;
  const producers: string[] = [];
  for (const { measure, run } of slice.runs) {
    for (let at = 0; at < measure.count && producers.length < LINKS_MAX; at += 1) {
      const traceparent = traceparentOf(run.bytes.subarray(run.starts[at], run.ends[at]));
      if (traceparent !== undefined) producers.push(traceparent);
    }
  }
  if (producers.length === 0) return;
  const count = slice.recordCount;
  const delivery = span.child("proglog.deliver", { "messaging.batch.message_count": count });
  delivery.link(producers);
  delivery.end();
}
