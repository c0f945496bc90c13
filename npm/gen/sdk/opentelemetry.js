// Generated from src/sdk/opentelemetry.ts by "npm run generate -- code". Do not edit.
/** Traces appends and handlers. It needs the package `@opentelemetry/api`. See docs/guides/jobs.md. */
import { createTraceState, isSpanContextValid, SpanKind, SpanStatusCode, trace, } from "@opentelemetry/api";
import { having } from "../base/option-names.js";
import { failureReason } from "./groups/failure-reason.js";
import { checkKnown } from "./input.js";
import { jobIdentity } from "./jobs/job-id.js";
/** The headers are always those of W3C Trace Context, whatever the global propagator is, because all libraries read them. */
const TRACEPARENT = /^(?!ff)[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(?:-|$)/;
const UTF8 = new TextDecoder();
/**
 * Returns middleware for `addMiddleware`. Each append gets a producer span, whose context is stored in the headers of its
 * records. Each call of a handler starts a trace with a consumer span, which is linked to the spans of its records.
 *
 * @param options `tracerProvider` defaults to the global one
 */
export function tracing(options = {}) {
    checkKnown(options, { tracerProvider: having("getTracer", "a TracerProvider") });
    const tracer = (options.tracerProvider ?? trace).getTracer("proglog");
    function inSpan(operation, topic, more, work) {
        const attributes = {
            "messaging.system.name": "proglog",
            "messaging.operation.name": operation,
            "messaging.operation.type": operation,
            "messaging.destination.name": topic,
            ...more.attributes,
        };
        const name = `${operation} ${topic}`;
        return tracer.startActiveSpan(name, { ...more, attributes }, async (span) => {
            try {
                return await work(span);
            }
            catch (error) {
                span.setStatus({ code: SpanStatusCode.ERROR, message: failureReason(error) });
                span.setAttribute("error.type", error instanceof Error ? error.name : "_OTHER");
                throw error;
            }
            finally {
                span.end();
            }
        });
    }
    return {
        append: ({ topic }, next) => inSpan("send", topic, { kind: SpanKind.PRODUCER }, (span) => next(injector(span))),
        handle({ topic, group, jobs }, next) {
            const [{ record, attempt, idempotencyKey }] = jobs;
            const attributes = {
                "messaging.consumer.group.name": group,
                "messaging.destination.partition.id": `${record.partition ?? 0}`,
                ...(jobs.length > 1
                    ? {
                        "messaging.batch.message_count": jobs.length,
                        "proglog.jobs": jobs.map((job) => jobIdentity(job.record)),
                    }
                    : {
                        "messaging.message.id": idempotencyKey,
                        "proglog.job": jobIdentity(record),
                        "proglog.attempt": attempt,
                    }),
            };
            const span = { kind: SpanKind.CONSUMER, root: true, links: jobs.flatMap(linksOf) };
            return inSpan("process", topic, { ...span, attributes }, next);
        },
    };
}
/** @returns undefined if no tracer provider is registered */
function injector(span) {
    const context = span.spanContext();
    if (!isSpanContextValid(context))
        return undefined;
    const flags = context.traceFlags.toString(16).padStart(2, "0");
    const state = context.traceState?.serialize();
    return (record) => {
        // The conventions let a record keep the context in which it was created.
        if (record.headers.some(([name]) => name === "traceparent"))
            return record;
        const headers = record.headers.filter(([name]) => name !== "tracestate");
        headers.push(["traceparent", `00-${context.traceId}-${context.spanId}-${flags}`]);
        if (state)
            headers.push(["tracestate", state]);
        return { ...record, headers };
    };
}
function linksOf({ record: { headers } }) {
    const [, traceId = "", spanId = "", flags = ""] = TRACEPARENT.exec(UTF8.decode(headers["traceparent"])) ?? [];
    const traceState = createTraceState(UTF8.decode(headers["tracestate"]));
    const traceFlags = Number.parseInt(flags, 16);
    const context = { traceId, spanId, traceFlags, traceState, isRemote: true };
    return isSpanContextValid(context) ? [{ context }] : [];
}
