import type { Clock, Span, SpanAttributes, SpanKind, Tracer } from "../base/environment.ts";
import { waitFor } from "../base/wait.ts";
import { SystemClock } from "../platform/runtime.ts";

/** As in W3C Trace Context. Later versions may append fields; ids are not all zeros. */
const TRACEPARENT =
  /^(?!ff)[0-9a-f]{2}-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(?:-|$)/;

/** A `traceparent` without the sampled flag, as most are on a busy server. */
const UNSAMPLED = /^00-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f][02468ace]$/;

/** A longer `tracestate` may be dropped. */
const TRACESTATE_LENGTH_MAX = 512;

const NO_ATTRIBUTES: SpanAttributes = {};

export interface Sampling {
  /** Part of the traces that start here, 0 to 1. */
  readonly ratio: number;
  /** Whether the caller's sampling decision counts for its traces; else the ratio holds for them too. */
  readonly followsCaller: boolean;
}

/** Identifies a span. Ids are hexadecimal. */
export interface SpanContext {
  readonly traceId: string;
  readonly spanId: string;
}

interface Place {
  readonly traceId: string;
  /** Empty for the first span of a trace. */
  readonly parentId: string;
  /** The parent is a span of another process. */
  readonly isParentRemote: boolean;
  /** The header `tracestate` of the request. */
  readonly traceState: string;
}

interface SpanReceiver {
  add(span: RecordedSpan): void;
}

/** Decides about sampling before it makes anything for a trace. */
export function recordingTracer(clock: Clock, receiver: SpanReceiver, sampling: Sampling): Tracer {
  const { followsCaller, ratio } = sampling;
  return {
    begin(name, { traceparent, tracestate = "" }, attributes = NO_ATTRIBUTES) {
      if (followsCaller && traceparent !== undefined && UNSAMPLED.test(traceparent))
        return undefined;
      const [, traceId, parentId, flags = ""] =
        traceparent === undefined ? [] : (TRACEPARENT.exec(traceparent) ?? []);
      let place: Place;
      if (traceId === undefined || parentId === undefined) {
        if (Math.random() >= ratio) return undefined;
        place = { traceId: randomId(32), parentId: "", isParentRemote: false, traceState: "" };
      } else {
        const isSampled = (Number.parseInt(flags, 16) & 1) !== 0;
        if (followsCaller ? !isSampled : partOf(traceId) >= ratio) return undefined;
        const traceState = tracestate.length > TRACESTATE_LENGTH_MAX ? "" : tracestate;
        place = { traceId, parentId, isParentRemote: true, traceState };
      }
      return new RecordedSpan(clock, receiver, place, name, "server", attributes);
    },
  };
}

export class RecordedSpan implements Span {
  readonly #clock: Clock;
  readonly #receiver: SpanReceiver;
  readonly place: Place;
  readonly spanId = randomId(16);
  readonly name: string;
  readonly kind: SpanKind;
  readonly startUs: number;
  /** 0: it has not ended. */
  endUs = 0;
  attributes: SpanAttributes;
  links: readonly SpanContext[] = [];
  /** Why it has failed; undefined: it has not. */
  failure: string | undefined;

  constructor(
    clock: Clock,
    receiver: SpanReceiver,
    place: Place,
    name: string,
    kind: SpanKind,
    attributes: SpanAttributes,
  ) {
    this.#clock = clock;
    this.#receiver = receiver;
    this.place = place;
    this.name = name;
    this.kind = kind;
    this.attributes = attributes;
    this.startUs = clock.wallUs();
  }

  get traceparent(): string {
    return `00-${this.place.traceId}-${this.spanId}-01`;
  }

  child(name: string, attributes = NO_ATTRIBUTES, kind: SpanKind = "internal"): Span {
    const { traceId, traceState } = this.place;
    const place = { traceId, parentId: this.spanId, isParentRemote: false, traceState };
    return new RecordedSpan(this.#clock, this.#receiver, place, name, kind, attributes);
  }

  link(traceparents: readonly string[]): void {
    const added = traceparents.flatMap((traceparent) => {
      const [, traceId, spanId] = TRACEPARENT.exec(traceparent) ?? [];
      return traceId === undefined || spanId === undefined ? [] : [{ traceId, spanId }];
    });
    this.links = [...this.links, ...added];
  }

  end(attributes = NO_ATTRIBUTES, failure?: string): void {
    if (this.endUs !== 0) return;
    if (attributes !== NO_ATTRIBUTES) this.attributes = { ...this.attributes, ...attributes };
    this.failure = failure;
    this.endUs = Math.max(this.startUs, this.#clock.wallUs());
    this.#receiver.add(this);
  }
}

/** An id with so many hexadecimal digits, a multiple of 8. Ids need not be secret. */
function randomId(digits: number): string {
  let id = "";
  while (id.length < digits) {
    id += Math.floor(1 + Math.random() * (2 ** 32 - 1))
      .toString(16)
      .padStart(8, "0");
  }
  return id;
}

/** A number from 0 to 1 out of the trace's id, whose end is random: all services come to the same decision. */
function partOf(traceId: string): number {
  return Number.parseInt(traceId.slice(-8), 16) / 2 ** 32;
}

interface SpanQueueLimits {
  readonly delayMs: number;
  /** Longest time for an export, before the next one starts. */
  readonly sendMsMax: number;
  /** Most spans that wait; more are dropped. */
  readonly spansMax: number;
  readonly batchMax: number;
}

/**
 * Exports ended spans in batches.
 * @param send calls `done` at the end, with or without success
 */
export function spanQueue(
  send: (spans: readonly RecordedSpan[], done: () => void) => void,
  { delayMs, sendMsMax, spansMax, batchMax }: SpanQueueLimits,
) {
  const spans: RecordedSpan[] = [];
  let timer: NodeJS.Timeout | undefined;
  let isSending = false;

  const schedule = () => {
    if (timer !== undefined) return;
    timer = setTimeout(() => void sendNext(), delayMs);
    timer.unref();
  };
  const sendNext = async () => {
    clearTimeout(timer);
    timer = undefined;
    isSending = true;
    const batch = spans.splice(0, batchMax);
    const sent = new Promise<void>((resolve) => send(batch, () => resolve()));
    await waitFor(new SystemClock(), sendMsMax, sent);
    isSending = false;
    if (spans.length >= batchMax) void sendNext();
    else if (spans.length > 0) schedule();
  };
  return {
    add(span: RecordedSpan): void {
      if (spans.length >= spansMax) return;
      spans.push(span);
      if (isSending) return;
      if (spans.length >= batchMax) void sendNext();
      else schedule();
    },
    /** Resolves when all waiting spans were exported, or could not be. */
    async flush(): Promise<void> {
      while (spans.length > 0) await sendNext();
    },
  };
}
