import { KIB, MIB } from "../base/units.ts";

/** Limits for one call, and for all calls together. The first four are settings of the server. */
export const REQUEST_LIMITS = {
  /** Bytes of one request message; {@link REQUEST_SLACK_BYTES} come on top of it. */
  requestBytesMax: 8 * MIB,
  batchRecordsMax: 10_000,
  batchBytesMax: 8 * MIB,
  /** Streaming calls open at once, of all connections. */
  streamsMax: 10_000,
  /** Calls open at once, streaming or not, of all connections. */
  callsMax: 20_000,
  /** Memory of all budgets for requests and responses together; see `REQUEST_BUDGETS`. */
  ceilingBytes: 1_536 * MIB,
  /** Memory of the open calls and their subscriptions; see `admission/call-account.ts`. */
  callBytesMax: 384 * MIB,
  /** Calls of other servers open at once, which are counted separately. */
  peerCallsMax: 1_000,
  /** Requests open at once that are not admitted calls: pages, refused calls, and calls whose caller is not known yet. */
  unadmittedMax: 5_000,
  /** Longest silence within a request. There is no limit between the messages of a stream. */
  bodyTimeoutMs: 60_000,
  /** Bytes of requests that were received and are not processed yet, of all calls. */
  bodyBytesMax: 256 * MIB,
  /** Bytes of large messages that are being read or processed. Further ones wait; see `admission/intake.ts`. */
  intakeBytesMax: 64 * MIB,
  /** How long a message waits for that. */
  intakeWaitMs: 30_000,
  /** Memory for the decoded items of requests, and as much again for waiting reads; see `admission/item-hold.ts`. */
  itemBytesMax: 128 * MIB,
  /** The calls of one connection may use this part of what is free, so that something is left for the next. */
  connectionBodyPart: 0.5,
  /** Bytes of messages that were read for streams and not yet by their clients. Each has a few copies in memory. */
  answerBytesMax: 64 * MIB,
  /** A stream whose client has read nothing for so long may be ended when others need its memory. */
  stuckMs: 10_000,
  /** How long a call without a deadline waits for a server that is starting. */
  startWaitMs: 5_000,
  /** Unanswered batches of one ProduceStream, and the bytes of their records. */
  pipelineBatchesMax: 256,
  pipelineBytesMax: 16 * MIB,
};
export type RequestLimits = Readonly<typeof REQUEST_LIMITS>;

/** The limits with changes. The limit for all requests has room for one of the largest size. */
export function toLimits(changed: Partial<RequestLimits>): RequestLimits {
  const limits = { ...REQUEST_LIMITS, ...changed };
  const bodyBytesMax = Math.max(limits.bodyBytesMax, bodyBytesMin(limits));
  return { ...limits, bodyBytesMax: changed.bodyBytesMax ?? bodyBytesMax };
}

/** The smallest budget for requests in which a connection can send one of the largest size. */
export function bodyBytesMin(limits: RequestLimits): number {
  // One connection may only use a part of what it leaves free itself.
  return Math.ceil(messageBytesMax(limits, true) * (1 + 1 / limits.connectionBodyPart));
}

/** Bytes of one request message, in JSON or binary. */
export function messageBytesMax({ requestBytesMax }: RequestLimits, isJson: boolean): number {
  const binaryBytes = requestBytesMax + REQUEST_SLACK_BYTES;
  return isJson ? Math.ceil(binaryBytes * JSON_GROWTH) : binaryBytes;
}

/** Enough for 1,000 keys or reasons of the greatest length, together with {@link REQUEST_SLACK_BYTES}. */
export const LIST_REQUEST_BYTES_MIN = MIB;

/** The limits for requests that list keys or outcomes. Clients fill them by count, so no setting may refuse a valid one. */
export function forLists(limits: RequestLimits): RequestLimits {
  return { ...limits, requestBytesMax: Math.max(limits.requestBytesMax, LIST_REQUEST_BYTES_MIN) };
}

/** The size limit of a request message. */
export interface SizeLimit {
  readonly bytesMax: number;
  /** The limit that an error names: the setting, without {@link REQUEST_SLACK_BYTES}. */
  readonly statedBytesMax: number;
  /** A sentence for that error, if a mistake is more likely than a large message. */
  readonly advice?: string;
}

/** The limit of messages that may hold `bytesMax` bytes of records. */
export function withSlack(bytesMax: number): SizeLimit {
  return { bytesMax: bytesMax + REQUEST_SLACK_BYTES, statedBytesMax: bytesMax };
}

/** While access control is enforced, anonymous callers may open this part of all calls and streams. */
export const ANONYMOUS_CALLS_PART = 0.75;

/**
 * A compressed message of an anonymous caller may grow by this factor, or to the size below: its cost must follow from
 * the bytes that were sent.
 */
export const ANONYMOUS_GROWTH_MAX = 100;
export const ANONYMOUS_GROWN_BYTES_MIN = 32 * KIB;

/** Fields and list items of any message that is decoded into objects. Most methods allow fewer. */
export const VALUES_MAX = 32_768;

/** JSON values that a record may add to that: enough for 20 headers on each record of the largest batch. */
export const VALUES_PER_RECORD = 64;

/** Bytes for everything except records, so that the largest batch fits into the largest request. */
export const REQUEST_SLACK_BYTES = 256 * KIB;

/** A connection gets this much memory even if a budget is full, because the number of connections is limited. */
export const SMALL_HOLD_BYTES = 8 * KIB;

/** Memory of a message of a stream in addition to its bytes, while it waits for its handler. */
export const MESSAGE_COST_BYTES = 128;

/*
 * The memory of objects, as the limits matrix measures it on Node.js.
 */

/** An open call on the fast path, and a subscription. */
export const CALL_BYTES = 6 * KIB;

/** A decoded field or list item that becomes an object: a message, a text, or a view of bytes. */
export const OBJECT_BYTES = 128;

/** A number in a decoded list, or the position of a record in a batch. */
export const NUMBER_BYTES = 16;

/** Messages in JSON may be larger by this factor: it has bytes in base64, and names and quotes. */
const JSON_GROWTH = 1.5;

export const UNCHANGED_KEYS_MAX = 1_000;

/** The partitions that one native transaction appends to or has conditions on. */
export const TRANSACTION_PARTITIONS_MAX = 256;

/** Records of one Consume response: default and maximum. */
export const CONSUME_RECORDS_DEFAULT = 1_000;
export const CONSUME_RECORDS_MAX = 100_000;

/** Bytes of records in one response: below the 4 MiB at which gRPC clients refuse a message by default. */
export const CONSUME_BYTES_MAX = 4_000_000;

/**
 * The same in JSON, as `sizesFor` measures it: with base64 and names a response must stay below 4 MiB, too, and
 * writing it blocks all other calls (Node 24: 0.4 ms a KB).
 */
export const CONSUME_JSON_BYTES_MAX = 1_300_000;

/**
 * The same when another server measures the records, in binary. JSON needs up to 12 times as much: an empty header
 * has 2 bytes in binary and 24 in JSON.
 */
export const FORWARDED_JSON_BYTES_MAX = 300_000;

export const CONSUME_WAIT_MS_MAX = 60_000;

/** Records of one Receive response: default and maximum. */
export const RECEIVE_RECORDS_DEFAULT = 100;
export const RECEIVE_RECORDS_MAX = 1_000;

/** Offsets that one call may settle, retry or skip. */
export const SETTLED_OFFSETS_MAX = 10_000;

/** Limits of one message of ConsumeStream: slow readers need little memory, and it is still fast. */
export const STREAM_RECORDS_MAX = 10_000;
export const STREAM_BYTES_MAX = 256 * KIB;

/** Memory that is reserved before a message is read: a record may be larger than the limits above. */
export const STREAM_RESERVE_BYTES = MIB;

/** A waiting stream may keep a message of this size that it has sent. The memory of its call covers that. */
export const KEPT_BYTES_MAX = 8 * KIB;

/** Below the default read timeouts of common HTTP clients: 5 s in HTTPX, and 10 s in OkHttp. */
export const HEARTBEAT_MS_DEFAULT = 4_000;
export const HEARTBEAT_MS_MIN = 1_000;
export const HEARTBEAT_MS_MAX = 60_000;

/** Subscriptions of one stream of Follow, and of all streams for each that may be open. */
export const SUBSCRIPTIONS_MAX = 1_000;
export const SUBSCRIPTIONS_PER_STREAM_MAX = 10;

/** Bytes of records that the subscriptions of one stream have read and its client has not. */
export const SUBSCRIPTIONS_BYTES_MAX = 2 * MIB;

export const PAGE_SIZE_DEFAULT = 100;
export const PAGE_SIZE_MAX = 1_000;

/** A count where 0 means `fallback` and more than `max` means `max`. */
export function toCount(
  value: number,
  { fallback, max }: { readonly fallback: number; readonly max: number },
): number {
  return value === 0 ? fallback : Math.min(value, max);
}
