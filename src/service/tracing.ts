import type { Tracer } from "../base/environment.ts";
import { parsePartitionName, topicOfName } from "../base/partitions.ts";
import { REASONS } from "../base/reasons.ts";
import { traceparentOf } from "../topics/records/record.ts";
import type { RequestContext } from "./context.ts";
import type { RecordSlice } from "./log/slices.ts";

/** Codes for faults of the server. Others are faults of the request. */
const FAULTS: ReadonlySet<string> = new Set([
  "deadline_exceeded",
  "unimplemented",
  "internal",
  "unavailable",
  "data_loss",
]);

/** One step links to the producers of so many records. */
export const LINKS_MAX = 32;

/** Gives calls of clients and forwarded calls a step in the caller's trace. */
export function tracingHook(tracer: Tracer): (context: RequestContext) => void {
  return (context) => {
    // Health is asked every few seconds, and calls between servers are part of other steps.
    if (context.entrance.isPeer || !context.entrance.endsWithDrain) return;
    const { isForwarded, system, trace } = context.origin;
    // The server that has forwarded the call has decided not to record its trace.
    if (trace.traceparent === undefined && isForwarded) return;
    const span = tracer.begin(context.method, trace);
    if (span === undefined) return;
    context.span = span;
    context.whenOver(() => {
      const { outcome } = context;
      const code = outcome === undefined ? "ok" : REASONS[outcome.reason].code;
      const topic = destinationOf(context);
      const failure = FAULTS.has(code) ? outcome?.reason : undefined;
      const method = { "rpc.system.name": system, "rpc.method": context.method };
      const status = { "rpc.status_code": code.toUpperCase() };
      span.end({ ...method, ...topic, ...status }, failure);
    });
  };
}

function destinationOf({ access: { resource }, partition }: RequestContext) {
  if (resource === undefined) return undefined;
  const named = parsePartitionName(partition?.topic ?? resource.topic);
  return {
    "messaging.destination.name": topicOfName(resource.topic),
    ...(named && { "messaging.destination.partition.id": String(named.partition) }),
  };
}

/** Adds a step for records that a reader gets, linked to the steps that have produced them. */
export function traceDelivery({ span }: RequestContext, slice: RecordSlice): void {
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
