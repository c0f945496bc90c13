import { ByteWriter, readVarint, type Varint } from "../../base/bytes.ts";
import { HEARTBEAT_MS } from "../../client-core/address-health.ts";
import type { EncodedField } from "../../client-core/wire.ts";
import { encodeDuration, encodePacked, FieldCursor } from "../../client-core/wire.ts";
import {
  CHANGE_SUBSCRIPTIONS_REQUEST_ADDED_TAG,
  CHANGE_SUBSCRIPTIONS_REQUEST_ENDED_IDS_TAG,
  CHANGE_SUBSCRIPTIONS_REQUEST_STREAM_ID_TAG,
  FOLLOW_REQUEST_HEARTBEAT_INTERVAL_TAG,
  FOLLOW_REQUEST_SUBSCRIPTIONS_TAG,
  FOLLOW_RESPONSE_END_NUMBER,
  FOLLOW_RESPONSE_READ_NUMBER,
  FOLLOW_RESPONSE_STREAM_ID_NUMBER,
  FOLLOW_RESPONSE_SUBSCRIPTION_ID_NUMBER,
  SUBSCRIPTION_END_REASON_TAG,
  SUBSCRIPTION_ID_TAG,
  SUBSCRIPTION_READ_TAG,
  SUBSCRIPTION_TOKEN_TAG,
} from "../../gen/fields.ts";
import { LogError, withMore } from "../log-error.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";

export interface Subscriber {
  /** @param bytes a ConsumeStreamResponse */
  message(bytes: Uint8Array): void;
  /** Nothing more comes. Without an error: too much waits for the subscriber, who has to catch up by other calls. */
  end(error?: LogError): void;
}

export interface Subscription {
  /** It is done with a message of so many bytes. */
  take(byteCount: number): void;
  leave(): void;
}

const ANSWER_SILENCE_MS = 10_000;
const SUBSCRIPTIONS_MAX = 1_000;

/** What may wait for a subscriber. One that takes nothing for long is a tab that was closed, or stands still. */
const WAITING_BYTES_MAX = 2 ** 20;
const WAITING_MS_MAX = 60_000;
/** Also a message without bytes waits. */
const MESSAGE_COST = 64;

interface Open {
  readonly subscriber: Subscriber;
  waitingBytes: number;
  /** Since when its oldest message waits. */
  sinceMs: number;
}

/** One stream of FollowService for all subscriptions, open as long as there are any. */
export class SharedStream {
  readonly #calls: FetchCalls;
  readonly #open = new Map<number, Open>();
  /** What the server is to be told. */
  readonly #added = new Map<number, Uint8Array>();
  #ended: number[] = [];
  #lastId = 0;
  /** Ends the stream; undefined: there is none. */
  #stream: AbortController | undefined;
  #streamId: Uint8Array | undefined;
  #isChanging = false;
  /** The server of the stream. */
  #server = "";
  /** That server could not serve a subscription. The others stay, because it may be stale for only one partition. */
  #hasFailed = false;
  /** For subscriptions beyond those that one stream may have, and for those that need another server. */
  #more: SharedStream | undefined;

  constructor(calls: FetchCalls) {
    this.#calls = calls;
  }

  /**
   * @param request a ConsumeStreamRequest
   * @param token of who reads. Default: that of the stream
   */
  subscribe(request: Uint8Array, subscriber: Subscriber, token = ""): Subscription {
    const isLeft = this.#hasFailed && this.#server !== this.#calls.servers.current;
    if (isLeft || this.#open.size >= SUBSCRIPTIONS_MAX) {
      this.#more ??= new SharedStream(this.#calls);
      return this.#more.subscribe(request, subscriber, token);
    }
    this.#lastId += 1;
    const id = this.#lastId;
    const open: Open = { subscriber, waitingBytes: 0, sinceMs: 0 };
    this.#open.set(id, open);
    const writer = new ByteWriter()
      .u8(SUBSCRIPTION_ID_TAG)
      .varint(id)
      .u8(SUBSCRIPTION_READ_TAG)
      .sized(request);
    if (token !== "") writer.u8(SUBSCRIPTION_TOKEN_TAG).text(token);
    this.#added.set(id, writer.finish());
    this.#advance();
    return {
      take: (byteCount) => {
        open.waitingBytes -= byteCount + MESSAGE_COST;
        open.sinceMs = this.#calls.clock.monotonicMs();
      },
      leave: () => this.#leave(id),
    };
  }

  #leave(id: number): void {
    if (!this.#open.delete(id)) return;
    if (!this.#added.delete(id)) this.#ended.push(id);
    this.#advance();
  }

  #advance(): void {
    if (this.#open.size === 0) this.#close();
    else if (this.#stream === undefined) void this.#run();
    else if (this.#streamId !== undefined && !this.#isChanging) {
      if (this.#added.size > 0 || this.#ended.length > 0) void this.#change(this.#streamId);
    }
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock } = this.#calls;
    const stream = new AbortController();
    this.#stream = stream;
    // What begins in the same turn goes together.
    await undefined;
    const request = this.#takeAdded(new ByteWriter(), FOLLOW_REQUEST_SUBSCRIPTIONS_TAG);
    const heartbeatMs = this.#calls.urls.length > 1 ? HEARTBEAT_MS : ANSWER_SILENCE_MS / 2;
    request.u8(FOLLOW_REQUEST_HEARTBEAT_INTERVAL_TAG).sized(encodeDuration(heartbeatMs));
    const onSilence = () => {
      stream.abort(this.#calls.timeoutError("the server stopped responding"));
    };
    let cancel = clock.schedule(ANSWER_SILENCE_MS, onSilence);
    let error = ended();
    try {
      const method = "FollowService/Follow";
      for await (const fields of this.#calls.consumeStream(
        request.finish(),
        stream.signal,
        method,
        (server) => {
          this.#server = server;
        },
      )) {
        cancel();
        cancel = clock.schedule(ANSWER_SILENCE_MS, onSilence);
        this.#receive(fields);
      }
    } catch (thrown) {
      error = this.#calls.failureOf(stream.signal.aborted ? stream.signal.reason : thrown);
    }
    cancel();
    if (this.#stream !== stream) return;
    // Such as expired credentials: the next call has others.
    const isRetryable = this.#streamId !== undefined || error.isRetryable;
    const open = [...this.#open.values()];
    this.#close();
    for (const { subscriber } of open) subscriber.end(withMore(error, { isRetryable }));
  }

  #close(): void {
    const stream = this.#stream;
    this.#stream = undefined;
    this.#streamId = undefined;
    this.#hasFailed = false;
    this.#open.clear();
    this.#added.clear();
    this.#ended = [];
    stream?.abort();
  }

  /** Tells the server what has changed. Never rejects. */
  async #change(streamId: Uint8Array): Promise<void> {
    const stream = this.#stream;
    this.#isChanging = true;
    const added = [...this.#added.keys()];
    const endedIds = this.#ended.splice(0, SUBSCRIPTIONS_MAX);
    const request = new ByteWriter().u8(CHANGE_SUBSCRIPTIONS_REQUEST_STREAM_ID_TAG).sized(streamId);
    if (endedIds.length > 0) {
      request.u8(CHANGE_SUBSCRIPTIONS_REQUEST_ENDED_IDS_TAG).sized(encodePacked(endedIds));
    }
    this.#takeAdded(request, CHANGE_SUBSCRIPTIONS_REQUEST_ADDED_TAG);
    try {
      const method = "FollowService/ChangeSubscriptions";
      await this.#calls.call(method, request.finish(), stream?.signal);
    } catch (thrown) {
      const error = this.#calls.failureOf(thrown);
      if (this.#stream === stream) {
        const isRefused = error.reason === "RATE_LIMITED" && endedIds.length === 0;
        if (isRefused) for (const id of added) this.#end(id, error);
        // It is not known what the stream has now: another one begins with all subscriptions.
        else stream?.abort(error);
      }
    }
    this.#isChanging = false;
    this.#advance();
  }

  #takeAdded(writer: ByteWriter, tag: number): ByteWriter {
    for (const subscription of this.#added.values()) writer.u8(tag).sized(subscription);
    this.#added.clear();
    return writer;
  }

  #receive(fields: readonly EncodedField[]): void {
    const size: Varint = { value: 0, next: 0 };
    let id = 0;
    for (const { no, data } of fields) {
      readVarint(data, 0, size);
      const content = data.subarray(size.next);
      if (no === FOLLOW_RESPONSE_SUBSCRIPTION_ID_NUMBER) id = size.value;
      else if (no === FOLLOW_RESPONSE_READ_NUMBER) this.#pass(id, content);
      else if (no === FOLLOW_RESPONSE_END_NUMBER) this.#end(id, ended(content));
      else if (no === FOLLOW_RESPONSE_STREAM_ID_NUMBER) {
        this.#streamId = content;
        this.#advance();
      }
    }
  }

  #pass(id: number, message: Uint8Array): void {
    const open = this.#open.get(id);
    if (open === undefined) return;
    const nowMs = this.#calls.clock.monotonicMs();
    if (open.waitingBytes === 0) open.sinceMs = nowMs;
    open.waitingBytes += message.length + MESSAGE_COST;
    open.subscriber.message(message);
    if (open.waitingBytes <= WAITING_BYTES_MAX && nowMs - open.sinceMs <= WAITING_MS_MAX) return;
    this.#leave(id);
    open.subscriber.end();
  }

  #end(id: number, error: LogError): void {
    const open = this.#open.get(id);
    this.#open.delete(id);
    if (open && error.reason && this.#calls.servers.leave(this.#server, error))
      this.#hasFailed = true;
    open?.subscriber.end(error);
    this.#advance();
  }
}

/**
 * Whatever the reason: readers go on by other calls, and learn there whether that is still possible.
 * @param end the server's SubscriptionEnd
 */
function ended(end: Uint8Array = new Uint8Array()): LogError {
  let reason: string | undefined;
  const field = new FieldCursor();
  field.reset(end);
  while (field.next()) {
    if (field.tag === SUBSCRIPTION_END_REASON_TAG)
      reason = new TextDecoder().decode(end.subarray(field.start, field.end));
  }
  return new LogError("the stream was closed", { code: "unavailable", reason, isRetryable: true });
}
