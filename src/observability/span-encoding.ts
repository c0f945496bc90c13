import { ByteWriter } from "../base/bytes.ts";
import type { SpanAttributes } from "../base/environment.ts";
import type { RecordedSpan, SpanContext } from "./tracing.ts";

/** `SpanKind` and `StatusCode` of OTLP. */
const KINDS = { internal: 1, server: 2, client: 3 } as const;
const STATUS_ERROR = 2;

/** `SpanFlags`: the trace is sampled, and it is known whether the parent is remote. */
const FLAGS = 0x101;
const FLAG_REMOTE = 0x200;

const SCOPE_NAME = "proglog";

/** Texts whose encoding is kept: names, keys and most values are always the same. */
const KNOWN_TEXTS_MAX = 1_000;

/** Encodes spans as an `ExportTraceServiceRequest` of OTLP, in protobuf. */
export function encodeSpans(
  spans: readonly RecordedSpan[],
  resource: SpanAttributes,
): Uint8Array<ArrayBuffer> {
  const scopeSpans = new ByteWriter(spans.length * 256);
  scopeSpans.u8(0x0a).sized(new ByteWriter().u8(0x0a).text(SCOPE_NAME).bytes);
  const one = new ByteWriter();
  for (const span of spans) {
    putSpan(one.reset(), span);
    scopeSpans.u8(0x12).sized(one.bytes);
  }
  const shared = new ByteWriter();
  putAttributes(shared, 0x0a, resource);
  const resourceSpans = new ByteWriter(scopeSpans.bytes.length + 1_024);
  resourceSpans.u8(0x0a).sized(shared.bytes).u8(0x12).sized(scopeSpans.bytes);
  const request = new ByteWriter(resourceSpans.bytes.length + 16);
  return request.u8(0x0a).sized(resourceSpans.bytes).finish() as Uint8Array<ArrayBuffer>;
}

function putSpan(to: ByteWriter, span: RecordedSpan): void {
  const { parentId, traceId, traceState } = span.place;
  putId(to, 0x0a, traceId);
  putId(to, 0x12, span.spanId);
  if (traceState !== "") putText(to, 0x1a, traceState);
  if (parentId !== "") putId(to, 0x22, parentId);
  putText(to, 0x2a, span.name);
  to.u8(0x30).u8(KINDS[span.kind]);
  putTime(to, 0x39, span.startUs);
  putTime(to, 0x41, span.endUs);
  putAttributes(to, 0x4a, attributesOf(span));
  for (const link of span.links) to.u8(0x6a).sized(encodeLink(link));
  if (span.failure !== undefined) to.u8(0x7a).u8(2).u8(0x18).u8(STATUS_ERROR);
  to.u8(0x85).u8(0x01).u32(flagsOf(span));
}

function encodeLink({ spanId, traceId }: SpanContext): Uint8Array {
  const link = new ByteWriter(32);
  putId(link, 0x0a, traceId);
  putId(link, 0x12, spanId);
  return link.bytes;
}

/** Shared by all calls, which are synchronous. */
const pair = new ByteWriter();
const value = new ByteWriter();

function putAttributes(to: ByteWriter, tag: number, attributes: SpanAttributes): void {
  for (const key in attributes) {
    const given = attributes[key];
    if (given === undefined) continue;
    value.reset();
    if (typeof given === "string") putText(value, 0x0a, given);
    else if (typeof given === "boolean") value.u8(0x10).u8(given ? 1 : 0);
    else value.u8(0x18).varint(given);
    putText(pair.reset(), 0x0a, key);
    pair.u8(0x12).sized(value.bytes);
    to.u8(tag).sized(pair.bytes);
  }
}

const texts = new Map<string, Uint8Array>();

function putText(to: ByteWriter, tag: number, text: string): void {
  let known = texts.get(text);
  if (known === undefined) {
    known = new TextEncoder().encode(text); // half a surrogate pair becomes a question mark
    if (texts.size >= KNOWN_TEXTS_MAX) texts.clear();
    texts.set(text, known);
  }
  to.u8(tag).sized(known);
}

function putId(to: ByteWriter, tag: number, id: string): void {
  to.u8(tag).sized(Buffer.from(id, "hex"));
}

/** In nanoseconds, which no number holds exactly. */
function putTime(to: ByteWriter, tag: number, timeUs: number): void {
  const low = (timeUs % 2 ** 32) * 1_000;
  const high = Math.floor(timeUs / 2 ** 32) * 1_000 + Math.floor(low / 2 ** 32);
  to.u8(tag)
    .u32(low % 2 ** 32)
    .u32(high);
}

/** The same as {@link encodeSpans} in JSON. */
export function spansToJson(spans: readonly RecordedSpan[], resource: SpanAttributes): string {
  const scopeSpans = [{ scope: { name: SCOPE_NAME }, spans: spans.map(toJson) }];
  const attributes = attributesToJson(resource);
  return JSON.stringify({ resourceSpans: [{ resource: { attributes }, scopeSpans }] });
}

function toJson(span: RecordedSpan): object {
  const { failure, kind, links, name, spanId } = span;
  const { parentId, traceId, traceState } = span.place;
  return {
    traceId,
    spanId,
    name,
    kind: KINDS[kind],
    flags: flagsOf(span),
    ...(traceState !== "" && { traceState }),
    ...(parentId !== "" && { parentSpanId: parentId }),
    startTimeUnixNano: `${span.startUs}000`,
    endTimeUnixNano: `${span.endUs}000`,
    attributes: attributesToJson(attributesOf(span)),
    ...(links.length > 0 && { links }),
    status: { code: failure === undefined ? 0 : STATUS_ERROR },
  };
}

function attributesToJson(attributes: SpanAttributes): readonly object[] {
  return Object.entries(attributes).map(([key, given]) => {
    if (typeof given === "string") return { key, value: { stringValue: given } };
    if (typeof given === "boolean") return { key, value: { boolValue: given } };
    return { key, value: { intValue: given } };
  });
}

function attributesOf({ attributes, failure }: RecordedSpan): SpanAttributes {
  return failure === undefined ? attributes : { ...attributes, "error.type": failure };
}

function flagsOf({ place }: RecordedSpan): number {
  return place.isParentRemote ? FLAGS | FLAG_REMOTE : FLAGS;
}
