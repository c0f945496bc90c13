// Generated from src/sdk/opentelemetry.ts by "npm run generate -- code". Do not edit.
/** Traces appends and handlers. It needs the package `@opentelemetry/api`. See docs/guides/jobs.md. */
import { type TracerProvider } from "@opentelemetry/api";
import type { Middleware } from "./middleware-types.js";
/**
 * Returns middleware for `addMiddleware`. Each append gets a producer span, whose context is stored in the headers of its
 * records. Each call of a handler starts a trace with a consumer span, which is linked to the spans of its records.
 *
 * @param options `tracerProvider` defaults to the global one
 */
export declare function tracing(options?: {
    readonly tracerProvider?: TracerProvider;
}): Middleware;
