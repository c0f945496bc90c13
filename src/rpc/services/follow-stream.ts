import { create, toBinary } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { onAbort } from "../../base/abortable.ts";
import { Alarm } from "../../base/alarm.ts";
import { Budget } from "../../base/budget.ts";
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import { REASONS } from "../../base/reasons.ts";
import {
  CONSUME_STREAM_RESPONSE_RECORDS_TAG,
  FOLLOW_RESPONSE_READ_TAG,
  FOLLOW_RESPONSE_SUBSCRIPTION_ID_TAG,
} from "../../gen/fields.ts";
import { ErrorInfoSchema, RetryInfoSchema } from "../../gen/google/rpc/error_details_pb.ts";
import type { Subscription } from "../../gen/proglog/v1/follow_service_pb.ts";
import { FollowResponseSchema } from "../../gen/proglog/v1/follow_service_pb.ts";
import type { ConsumeStreamRequest } from "../../gen/proglog/v1/log_service_pb.ts";
import { ConsumeStreamRequestSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import type { ResponseShare } from "../../service/admission/response-budget.ts";
import { ResponseBudget } from "../../service/admission/response-budget.ts";
import type { Entrance } from "../../service/context.ts";
import { RequestContext } from "../../service/context.ts";
import { CALL_BYTES, HEARTBEAT_MS_MAX, SUBSCRIPTIONS_BYTES_MAX } from "../../service/limits.ts";
import { EarlyHeartbeats } from "../../service/log/early-heartbeats.ts";
import type { Call, CallContext } from "../calls/call.ts";
import { encodedOf } from "../calls/envelope.ts";
import { toDuration } from "../fields.ts";
import type { Encoded, MessageSource } from "../method.ts";

const HEARTBEAT = encodedOf(EMPTY_BYTES);

/*
 * Many tails in one stream:
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `follow-service.ts` | Follow opens the stream. ChangeSubscriptions finds it by its ID, on this server or another. |
 * | 2 | this file | Each subscription is a request of its own, which the service authorizes and serves as a tail. |
 * | 3 | this file | The stream sends the message that has waited longest, and its subscription then reads the next one. |
 * | 4 | `sdk/shared-worker/shared-stream.ts` | The client passes each message to its subscriber, which may be in another tab. |
 * | 5 | `sdk/read/backlog.ts` | The client reads older records, and a backlog that has grown too large, with calls of its own. |
 */

/** Opens the tail of a subscription, on this server or on another one. */
export type OpenTail = (
  read: ConsumeStreamRequest,
  context: RequestContext,
) => Promise<MessageSource>;

export interface Tails {
  readonly entrance: Entrance;
  readonly open: OpenTail;
}

/**
 * The stream of one call of Follow. Each subscription reads its next message when the last one was sent, and then
 * waits at the end of the queue: so all have their turn, and a client that does not read costs a few messages.
 */
export class FollowStream implements MessageSource {
  readonly id: string;
  readonly #tails: Tails;
  readonly #heartbeatMs: number;
  readonly #early: EarlyHeartbeats | undefined;
  readonly call: Call;
  readonly #onClosed: () => void;
  /** What its subscriptions have read, and the client has not. */
  readonly #budget: ResponseBudget;
  readonly subscriptions = new Map<bigint, OpenSubscription>();
  /** Those that have a message to send, in the order in which they got it. */
  readonly #ready: OpenSubscription[] = [];
  #sent: OpenSubscription | undefined;
  /** Bytes of the last message; 0 if it was a heartbeat, of the stream or of a subscription. */
  #contentBytes = 0;
  /** Rings when a heartbeat is due. */
  readonly #alarm: Alarm;
  #isBegun = false;
  #wake = () => {};
  readonly #leave: readonly (() => void)[];

  constructor(id: string, tails: Tails, heartbeatMs: number, call: Call, onClosed: () => void) {
    this.id = id;
    this.#tails = tails;
    this.#heartbeatMs = heartbeatMs;
    this.#early = call.needsEarlyHeartbeats ? new EarlyHeartbeats() : undefined;
    this.call = call;
    this.#onClosed = onClosed;
    const { clock, draining, limits } = call.server;
    this.#budget = new ResponseBudget(new Budget(SUBSCRIPTIONS_BYTES_MAX), limits.stuckMs, clock);
    const wake = () => this.#wake();
    this.#alarm = new Alarm(clock, 0, wake);
    this.#leave = [call.whenAborted(wake), onAbort(draining, wake)];
    call.cancelIfClientEnds();
  }

  /** Begins all subscriptions, or none. Their errors are reported in the stream. @throws RATE_LIMITED */
  add(subscriptions: readonly Subscription[]): void {
    const refusal = this.call.retain(
      subscriptions.reduce((sum, one) => sum + this.#bytesOf(one), 0),
    );
    if (refusal !== undefined) throw refusal;
    for (const subscription of subscriptions) {
      // The request may repeat an ID.
      if (this.subscriptions.has(subscription.id)) this.call.free(this.#bytesOf(subscription));
      else this.#begin(subscription);
    }
  }

  /** A subscription with a token has a copy of the stream's headers. */
  #bytesOf({ read, token }: Subscription): number {
    const headerBytes = token === "" ? 0 : token.length + (this.call.channel.headerBytes ?? 0);
    const endCursor = read?.end.case === "endCursor" ? read.end.value : "";
    const cursorBytes = (read?.cursor.length ?? 0) + endCursor.length;
    return CALL_BYTES + headerBytes + cursorBytes + (read?.key.length ?? 0);
  }

  #begin(wanted: Subscription): void {
    const { id, read = create(ConsumeStreamRequestSchema), token } = wanted;
    // Verifying a token costs time even if it is refused, so the stream's caller pays for it.
    if (token !== "") this.call.meter?.use("calls", 1);
    const share = this.#budget.open(undefined, this.call.share?.another());
    const subscription = new OpenSubscription(
      id,
      this,
      this.#tails.entrance,
      this.call,
      token,
      share,
    );
    subscription.ownBytes = this.#bytesOf(wanted);
    this.subscriptions.set(id, subscription);
    read.heartbeatInterval = durationFromMs(HEARTBEAT_MS_MAX);
    void subscription.open(this.#tails.open, read);
  }

  /** Ends a subscription, without a message about it. */
  end(id: bigint): void {
    const subscription = this.subscriptions.get(id);
    if (subscription === undefined) return;
    this.forget(subscription);
    const at = this.#ready.indexOf(subscription);
    if (at >= 0) this.#ready.splice(at, 1);
    this.#ready[0]?.waitForClient();
    subscription.cancel();
  }

  /** Called by a subscription that has a message to send. */
  isReady(subscription: OpenSubscription): void {
    this.#ready.push(subscription);
    this.#ready[0]?.waitForClient();
    this.#wake();
  }

  /** Called by a subscription whose client learns now that it has ended. */
  forget(subscription: OpenSubscription): void {
    if (this.subscriptions.get(subscription.id) === subscription) {
      this.subscriptions.delete(subscription.id);
      this.call.free(subscription.ownBytes);
    }
  }

  next(): Encoded | Promise<Encoded> {
    const sent = this.#sent;
    this.#sent = undefined;
    if (this.#early !== undefined && this.#isBegun) {
      const nowMs = this.call.server.clock.monotonicMs();
      this.#alarm.dueMs = Math.min(
        this.#alarm.dueMs,
        nowMs + this.#early.sent(this.#contentBytes, nowMs),
      );
    }
    sent?.readNext();
    return this.#take() ?? this.#takeLater();
  }

  close(): void {
    for (const id of [...this.subscriptions.keys()]) this.end(id);
    for (const leave of this.#leave) leave();
    this.#alarm.close();
    this.#onClosed();
  }

  /** @throws DRAINING, why the call was aborted */
  #take(): Encoded | undefined {
    if (this.call.reason !== undefined) throw this.call.reason;
    const { clock, draining } = this.call.server;
    draining.throwIfAborted();
    const nowMs = clock.monotonicMs();
    const next = this.#isBegun ? this.#ready.shift() : undefined;
    if (next === undefined && this.#isBegun && nowMs < this.#alarm.dueMs) return undefined;
    this.#alarm.dueMs = nowMs + this.#heartbeatMs;
    this.#contentBytes = next?.contentBytes ?? 0;
    if (!this.#isBegun) {
      this.#isBegun = true;
      const heartbeatInterval = toDuration(this.#heartbeatMs);
      const first = create(FollowResponseSchema, { streamId: this.id, heartbeatInterval });
      return encodedOf(toBinary(FollowResponseSchema, first));
    }
    if (next === undefined) return HEARTBEAT;
    this.#sent = next;
    this.#ready[0]?.waitForClient();
    return next.takeMessage();
  }

  async #takeLater(): Promise<Encoded> {
    for (;;) {
      this.#alarm.arm();
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      const found = this.#take();
      if (found !== undefined) return found;
    }
  }
}

/**
 * One tail within a call of Follow, which carries its messages. It is a request of its own, so the guard authorizes it,
 * and authorizes it again when access changes.
 */
class OpenSubscription extends RequestContext {
  declare readonly server: CallContext;
  readonly id: bigint;
  readonly #follow: FollowStream;
  #source: MessageSource | undefined;
  #message: Encoded | undefined;
  /** Bytes of that message; 0 if it is a heartbeat. */
  contentBytes = 0;
  #isBegun = false;
  /** The message is the last one. The subscription counts against the limit until that is sent, so a client that stops reading cannot open more. */
  #hasEnded = false;

  /**
   * @param whole the call of Follow
   * @param token the credentials of the reader; if it is empty, those of `whole` apply
   */
  constructor(
    id: bigint,
    follow: FollowStream,
    entrance: Entrance,
    whole: Call,
    token: string,
    share: ResponseShare,
  ) {
    super(
      entrance,
      token === "" ? whole.origin : whole.origin.withToken(token),
      whole.channel,
      whole.server,
    );
    this.id = id;
    this.#follow = follow;
    this.startMs = whole.server.clock.monotonicMs();
    this.deadlineMs = whole.deadlineMs;
    this.giveUpMs = whole.giveUpMs;
    this.span = whole.span;
    this.share = share;
    const { account, items } = whole.budgets;
    this.budgets = { ...this.budgets, account, items, isLasting: true };
    entrance.stats.activeCount += 1;
  }

  /** Never rejects. */
  async open(openTail: OpenTail, read: ConsumeStreamRequest): Promise<void> {
    try {
      await this.server.guard?.enter(this);
      if (this.reason !== undefined) return;
      this.#source = await openTail(read, this);
      if (this.isOver) this.#source.close();
      else this.readNext();
    } catch (thrown) {
      this.#onError(thrown);
    }
  }

  /** To be called when the last message was sent. */
  readNext(): void {
    if (this.isOver) return;
    try {
      const found = this.#source?.next();
      if (found instanceof Promise) found.then(this.#onMessage, this.#onError);
      else this.#onMessage(found);
    } catch (thrown) {
      this.#onError(thrown);
    }
  }

  /** The client gets its message next. Before, the message has waited for those of other subscriptions. */
  waitForClient(): void {
    this.share?.wait();
  }

  takeMessage(): Encoded {
    const message = this.#message ?? HEARTBEAT;
    this.#message = undefined;
    if (this.#hasEnded) {
      this.#follow.forget(this);
      this.#end();
    }
    return message;
  }

  /** Also ends a wait for a leader or for records. */
  cancel(): void {
    this.abort(new ProglogError("CANCELED", "The subscription was canceled"));
    if (!this.#hasEnded) this.#source?.close();
    this.#end();
  }

  readonly #onMessage = (message: Encoded | undefined): void => {
    if (this.isOver) return;
    if (message === undefined) {
      this.#finish(undefined);
      return;
    }
    const { byteLength, parts } = message;
    const head = new ByteWriter(24).u8(FOLLOW_RESPONSE_SUBSCRIPTION_ID_TAG).varint(Number(this.id));
    const before = head.u8(FOLLOW_RESPONSE_READ_TAG).varint(byteLength).finish();
    this.#message = { parts: [before, ...parts], byteLength: before.length + byteLength };
    // The records are the first field. The first message reports the position, with or without them.
    const isHeartbeat = this.#isBegun && parts[0]?.[0] !== CONSUME_STREAM_RESPONSE_RECORDS_TAG;
    this.#isBegun = true;
    this.contentBytes = isHeartbeat ? 0 : this.#message.byteLength;
    this.#follow.isReady(this);
  };

  readonly #onError = (thrown: unknown): void => {
    if (!this.isOver) this.#finish(this.toError(thrown));
  };

  #finish(error: ProglogError | undefined): void {
    const end = error === undefined ? {} : this.#describe(error);
    const message = create(FollowResponseSchema, { subscriptionId: this.id, end });
    this.#message = encodedOf(toBinary(FollowResponseSchema, message));
    this.contentBytes = this.#message.byteLength;
    if (error !== undefined) this.failed(error);
    this.#hasEnded = true;
    this.#source?.close();
    this.#follow.isReady(this);
  }

  #describe(error: ProglogError) {
    const told = this.server.errors.encode(error);
    const [info] = told.findDetails(ErrorInfoSchema);
    const [retry] = told.findDetails(RetryInfoSchema);
    return {
      code: REASONS[error.reason].code,
      reason: error.reason,
      message: told.rawMessage,
      metadata: info?.metadata ?? {},
      ...(retry?.retryDelay && { retryDelay: retry.retryDelay }),
    };
  }

  #end(): void {
    this.isAnswered = true;
    this.share?.close();
    this.onClosed();
  }
}
