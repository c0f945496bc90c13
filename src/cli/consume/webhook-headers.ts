import { isUtf8 } from "node:buffer";
import { plural } from "../results.ts";
import { printTime } from "../time.ts";
import type { Job } from "./handler.ts";
import { signatureHeaders } from "./webhook-signature.ts";

/** All names are in lower case. */
export interface HeaderOptions {
  /** Sent with every request. */
  readonly headers: Readonly<Record<string, string>>;
  /** The record's headers to pass on: names, or prefixes followed by `*`. */
  readonly recordHeaders: readonly string[];
  readonly signingKeys: readonly Uint8Array[];
}

/** Web servers limit the size of headers, so longer keys are omitted. */
const HEADER_KEY_BYTES_MAX = 1_024;
const PASSED_BYTES_MAX = 4_096;
const PASSED_COUNT_MAX = 50;

/** The headers that a record can never set. */
const PROTECTED = [
  // Those of the worker.
  /^(proglog-.*|webhook-.*|idempotency-key|user-agent|traceparent)$/,
  // Framing, and the connection.
  /^(content-(?!type$).*|transfer-encoding|te|trailer|connection|keep-alive|upgrade|expect|http2-settings|accept-encoding|range|if-.*)$/,
  // Credentials, and the identities that proxies assert.
  /^(.*authorization|(set-)?cookie2?|(x-)?api-?key|x-auth-.*|(x-)?remote-.*|origin|referer|sec-.*|.*-(real|client|connecting)-ip)$/,
  // Routing.
  /^(host|via|proxy(-.*)?|(x-)?forwarded(-.*)?|x-(original|rewrite|envoy|middleware)-.*|x-(http-)?method(-override)?)$/,
];

export const PASSED_NAME = /^[a-z\d][\w.-]*$/i;

const TRACEPARENT = /^[\da-f]{2}-[\da-f]{32}-[\da-f]{16}-[\da-f]{2}$/;

export function requestHeaders(job: Job, options: HeaderOptions): Record<string, string> {
  const { value } = job.record;
  return {
    "content-type": contentTypeOf(value),
    ...passedHeaders(job, options),
    ...ownHeaders(job),
    ...options.headers,
    ...signatureHeaders(options.signingKeys, job.idempotencyKey, value, Date.now()),
  };
}

export function isProtected(name: string): boolean {
  return PROTECTED.some((pattern) => pattern.test(canonical(name)));
}

/** Receivers that follow CGI do not distinguish the punctuation in a name. */
function canonical(name: string): string {
  return name.replaceAll(/[_.]/g, "-");
}

/** The selected headers of the record. Of several with one name, the last counts. */
function passedHeaders(job: Job, options: HeaderOptions): Record<string, string> {
  if (options.recordHeaders.length === 0) return {};
  const fixed = Object.keys(options.headers).map(canonical);
  const isSelected = (name: string) =>
    options.recordHeaders.some((one) =>
      one.endsWith("*") ? name.startsWith(one.slice(0, -1)) : name === one,
    );
  const all = new Map(job.record.headers().map(({ name, value }) => [name.toLowerCase(), value]));
  const passed: [name: string, value: string][] = [];
  let [bytes, omittedCount] = [0, 0];
  for (const [name, value] of all) {
    if (!isSelected(name) || isProtected(name) || fixed.includes(canonical(name))) continue;
    const text = Buffer.from(value).toString("latin1");
    const size = name.length + text.length;
    const fits = passed.length < PASSED_COUNT_MAX && bytes + size <= PASSED_BYTES_MAX;
    if (fits && PASSED_NAME.test(name) && isHeaderValue(text)) {
      passed.push([name, text]);
      bytes += size;
    } else {
      omittedCount += 1;
    }
  }
  if (omittedCount > 0) {
    job.say(
      `posting without ${plural(omittedCount, "header")} of the record, because of invalid characters or the limit of ${PASSED_COUNT_MAX} headers and ${PASSED_BYTES_MAX} bytes`,
    );
  }
  return Object.fromEntries(passed);
}

/** Only printable ASCII without spaces at its ends passes through a header unchanged. */
function isHeaderValue(text: string): boolean {
  return /^[ -~]*$/.test(text) && text === text.trim();
}

function ownHeaders(job: Job): Record<string, string> {
  const { record } = job;
  const trace = record.headers().findLast(({ name }) => name === "traceparent");
  const traceparent = Buffer.from(trace?.value ?? []).toString();
  return {
    "content-length": String(record.value.length),
    "user-agent": "proglog",
    "idempotency-key": job.idempotencyKey,
    "proglog-topic": job.topic,
    "proglog-job": job.id,
    "proglog-partition": String(job.partition),
    "proglog-offset": String(record.offset),
    "proglog-time": printTime(record.appendTimeUs),
    "proglog-attempt": String(job.attempt),
    "proglog-last-attempt": String(job.isLastAttempt),
    ...keyHeader(job),
    ...(record.isDeletion() && { "proglog-deletion": "1" }),
    ...(TRACEPARENT.test(traceparent) && { traceparent }),
  };
}

function keyHeader(job: Job): Record<string, string> {
  const key = Buffer.from(job.record.key);
  if (key.length === 0) return {};
  if (key.length > HEADER_KEY_BYTES_MAX) {
    job.say(
      `posting without the key, because it is ${key.length} bytes and the limit is ${HEADER_KEY_BYTES_MAX}`,
    );
    return {};
  }
  const text = key.toString("latin1");
  if (isHeaderValue(text)) return { "proglog-key": text };
  return { "proglog-key-base64": key.toString("base64") };
}

function contentTypeOf(value: Uint8Array): string {
  if (!isUtf8(value)) return "application/octet-stream";
  try {
    JSON.parse(Buffer.from(value).toString());
    return "application/json";
  } catch {
    return "text/plain; charset=utf-8";
  }
}
