import { ANONYMOUS, hasWideAction, writerOf } from "../access/caller.ts";
import type { Grant } from "../access/grants.ts";
import type { Abortable } from "../base/abortable.ts";
import type { Clock, Logger, Span } from "../base/environment.ts";
import { ProglogError, withOutcome } from "../base/errors.ts";
import { describeHold, type RetentionHold } from "../base/retention-hold.ts";
import { KIB } from "../base/units.ts";
import type { PartitionAddress } from "../cluster/cluster-view.ts";
import { asErrorOfRead } from "../topics/records/partitioning.ts";
import type { ReadWaiter } from "../topics/records/read-waiter.ts";
import type { CallerMeter } from "./access/caller-meter.ts";
import type { FairTurns } from "./access/fair-turns.ts";
import { UNDECIDED } from "./access/request-access.ts";
import type { DeletedKeys, Resource } from "./access/rules.ts";
import type { TopicUse } from "./access/topic-use.ts";
import type { BodyAccount } from "./admission/body-account.ts";
import type { CallAccount } from "./admission/call-account.ts";
import type { Deadlined, DeadlineWatch } from "./admission/deadlines.ts";
import type { Reservation } from "./admission/intake.ts";
import { LARGE_MESSAGE_BYTES } from "./admission/intake.ts";
import type { ItemBudgets } from "./admission/item-hold.ts";
import { ItemHold } from "./admission/item-hold.ts";
import type { ResponseShare } from "./admission/response-budget.ts";
import { type ExternalAddresses, errorForClient } from "./client-addresses.ts";
import type { Failures } from "./failures.ts";
import type { RequestLimits } from "./limits.ts";
import { STREAM_RESERVE_BYTES } from "./limits.ts";
import type { Connection, Origin } from "./origin.ts";
import type { MethodStats } from "./stats.ts";

/** A wait for memory leaves this part of the remaining time, up to the maximum, for a refusal to reach the client. */
const REFUSAL_PART = 0.2;
const REFUSAL_MS_MAX = 1_000;

/** The flow control of one request, through which the service enforces its memory budgets. */
export interface Channel {
  /** The memory of the request's headers. Absent if the protocol has none. */
  readonly headerBytes?: number;
  /** The bytes of the response that wait for the client. Absent if that is not known. */
  readonly pendingBytes?: number;
  /** Calls the listener once when the request is closed, at once if it already is. */
  whenClosed(listener: { onClosed(): void }): void;
  /** Calls the listener when the client has closed its side of the connection, at once if it already has. */
  whenClientEnds?(listener: { onClientEnded(): void }): void;
  /** Discards the rest of the body. */
  read(reader: undefined): void;
  /** Stops reading the body until {@link resume}, which slows the client down. */
  pause(): void;
  resume(): void;
  /** Reports how many bytes of the body are queued in memory; `undefined` unsubscribes. Absent if none ever are. */
  watchQueue?(listener: ((queuedBytes: number) => void) | undefined): void;
  /** Lets the client send about this many bytes without waiting. */
  widen?(bytes: number): void;
  /** Aborts the request, and drops the part of the response that was not sent. */
  reset(): void;
}

/** A way into the server: an RPC method, or a kind of HTTP request. */
export interface Entrance {
  /** Selects the access rule and labels metrics, such as `proglog.v1.LogService/Produce`. */
  readonly name: string;
  readonly isStreaming: boolean;
  /** Its requests are refused while the server drains. */
  readonly endsWithDrain: boolean;
  /** Other servers use it. It has its own limits, so that clients cannot keep servers from talking to each other. */
  readonly isPeer: boolean;
  /** Clients must call it before they can present credentials, so anonymous callers must not use up its calls. */
  readonly isHandshake?: boolean;
  /** The front end reserves `items` for a whole request. Its operations reserve none, or they could wait for that request. */
  readonly reservesOnce?: boolean;
  readonly stats: MethodStats;
}

/** The objects that all requests of a server share. */
export interface ServerContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: RequestLimits;
  readonly errors: Failures;
  readonly deadlines: DeadlineWatch;
  /** Aborted when the server drains. The reason is the ProglogError that ends streams. */
  readonly draining: AbortSignal;
  /** Returns the ID of this server; undefined while it is starting. */
  readonly serverId?: (() => string | undefined) | undefined;
  /** See `ClusterView.largestHold`. */
  readonly largestHold?: (() => RetentionHold | undefined) | undefined;
  /** Returns the ID of this server's cluster; empty while it is starting. */
  readonly clusterId?: (() => string) | undefined;
  readonly externalAddresses?: ExternalAddresses | undefined;
  /** Without a guard, every caller may do everything. */
  readonly guard?: Guard | undefined;
}

/** The part of a request's context that a waiting read needs. */
export interface ReadingContext extends Abortable, ReadWaiter {
  readonly server: Pick<ServerContext, "clock" | "draining">;
  /** See {@link RequestContext.keepingShare}. */
  keepingShare?<T>(read: () => Promise<T>): Promise<T>;
  /** See {@link RequestContext.cancelIfClientEnds}. */
  cancelIfClientEnds?(): void;
}

/** The memory for large request messages of one kind of caller. */
export interface RequestIntake {
  readonly hasWaiting: boolean;
  /**
   * Reserves room for a message. While the request waits, its body is paused, and whatever still arrives is charged. The
   * request is aborted with RATE_LIMITED if that is too much, or if the wait is too long.
   */
  reserve(context: RequestContext, bytes: number, onGranted: () => void): Reservation;
}

/** The memory budgets that the admission has selected for a request, by its caller. An undefined one is not counted. */
export interface RequestBudgets {
  /** Counts what {@link RequestContext.retain} keeps. */
  readonly account: CallAccount | undefined;
  /** The request is a stream of responses or a wait for a job, which may not use all of that account's budget. */
  readonly isLasting: boolean;
  /** Counts the bytes of the body. */
  readonly body: BodyAccount | undefined;
  /** Reserves room for large messages. Without it, they are read at once. */
  readonly intake: RequestIntake | undefined;
  /** Counts the decoded items of an `ItemHold`. */
  readonly items: ItemBudgets | undefined;
  /** Opens the share of a request that has none from the start. An append never needs one. */
  readonly openShare: ((context: RequestContext) => ResponseShare) | undefined;
}

const NO_BUDGETS: RequestBudgets = {
  account: undefined,
  isLasting: false,
  body: undefined,
  intake: undefined,
  items: undefined,
  openShare: undefined,
};

/** The fields of a change that the audit log records. */
export interface Change {
  readonly topic?: string;
  readonly name?: string;
  readonly serverId?: string;
  readonly address?: string;
  readonly group?: string;
  readonly transaction?: string;
  readonly grants?: readonly Grant[];
  /** The request changes nothing, so it is not recorded. */
  readonly validateOnly?: boolean | undefined;
}

/** What the audit log records of a deletion. */
export interface Deletion {
  readonly deed:
    | "Deleted keys"
    | "Deleted and erased keys"
    | "Made keys expire"
    | "Made streams expire";
  readonly topic: string;
  readonly keyCount: number;
  /** The unfinished jobs that were canceled. */
  readonly jobCount?: number;
}

/** Authenticates and authorizes requests, and schedules the appends of different callers. */
export interface Guard {
  /** Decides whether the caller may use the entrance. @throws a refusal, at once or through the promise */
  enter(context: RequestContext): Promise<void> | undefined;
  /**
   * Authorizes a request that has been decoded, before it is served or forwarded.
   * @param change the request, if it changes something
   * @throws CREDENTIALS_MISSING, ACCESS_DENIED, TOPIC_NAME_INVALID; the reason of an aborted request
   */
  allow(context: RequestContext, resource: Resource, change?: Change): void;
  /** Authorizes a later message of a stream that has a `narrowUse`. @throws CREDENTIALS_MISSING, ACCESS_DENIED */
  allowPart(context: RequestContext, use: TopicUse): void;
  /** Authorizes the deletions of a request that `allow` has accepted. @throws CREDENTIALS_MISSING, ACCESS_DENIED */
  allowDeletion(context: RequestContext, topic: string, deleted: DeletedKeys): void;
  /** False if servers prove their membership, and this connection has not. */
  mayBeServer(connection: Connection): boolean;
  /** Logs a deletion when `writing` has ended, unless that is known to have changed nothing. */
  deletes(context: RequestContext, deletion: Deletion, writing: Promise<unknown>): void;
  /** Logs a refusal that was decided elsewhere. */
  refused(context: RequestContext, error: ProglogError): void;
  readonly turns: FairTurns;
}

/** A response of this size is covered by the limit on the number of calls. */
export const SMALL_RESPONSE_BYTES = 4 * KIB;

/**
 * The state of one request from its first byte to its end, without anything that depends on a protocol. A front end
 * extends this class, passes each instance to `Admission.enter`, and then to `Service.run`.
 */
export class RequestContext implements Abortable, Deadlined {
  readonly entrance: Entrance;
  readonly origin: Origin;
  readonly channel: Channel;
  readonly server: ServerContext;
  /** If the admission refuses the request with RATE_LIMITED, the front end retries it, so that is not a failure. */
  waitsForLimits = false;
  /** The caller's rate limits delay the request by up to this time instead of refusing it. It must then await `Admission.delay`. */
  delayMsMax = 0;
  /** The memory of the front end's objects for this request, which the admission counts while the request is open. */
  ownBytes = 0;
  /** The request serves an HTTP stream or imports some. It may append their states, and gets the closing marks of a key. */
  usesStreamRecords: boolean;

  // The admission sets the following fields.

  /** When the request began, in monotonic time. */
  startMs = 0;
  /** The time that the request may take; undefined if there is no limit. */
  deadlineMs: number | undefined;
  /** When the request is aborted, in monotonic time. Invariant: `giveUpMs <= startMs + deadlineMs`, up to the admission's own time. */
  giveUpMs = Number.POSITIVE_INFINITY;
  budgets = NO_BUDGETS;
  /** The request's share of the memory for responses. Streams and the requests of untrusted callers have one from the start. */
  share: ResponseShare | undefined;
  /** Resolves when the guard has decided, and never rejects. It is undefined if the decision was immediate. */
  admission: Promise<void> | undefined;
  /** The error with which the request must fail before its body is read. */
  refusal: ProglogError | undefined;
  /** Releases the request's place in the admission when it is over. */
  leave: ((context: RequestContext) => void) | undefined;

  // The guard sets the following fields.

  access = UNDECIDED;
  /** Counts what the request uses; undefined if the caller has no limits of its own. */
  meter: CallerMeter | undefined;
  /** The time by which those limits delay the request. Invariant: `delayMs <= delayMsMax`. */
  delayMs = 0;
  /** Stops repeating the authorization while the request is open. */
  stopRechecks: (() => void) | undefined;

  /** What `Service.run` has routed the request to: its partition, or the whole topic if it concerns all partitions. */
  partition: (PartitionAddress & { readonly readsRecords?: true }) | undefined;
  /** The request's span; undefined if its trace is not recorded. */
  span: Span | undefined;
  /** When the deadline watch calls {@link expire}. Invariant: `dueMs <= giveUpMs`; it is lower while a body is awaited. */
  dueMs = Number.POSITIVE_INFINITY;
  /** The index in the deadline watch; -1 if the request is not watched. */
  index = -1;

  /** Why the request was aborted. It is set at most once, by {@link abort}. */
  reason: ProglogError | undefined;
  /** The error with which the request failed, for metrics and logs. It is set at most once, by {@link failed}. */
  outcome: ProglogError | undefined;
  /** The last byte of the response has been passed to the connection. */
  isAnswered = false;
  /** The front end has closed the request. */
  isOver = false;

  #bodyBytes = 0;
  #retainedBytes = 0;
  /** The reads of {@link keepingShare} that are in progress. */
  #readCount = 0;
  #closesShare = false;
  #items: ItemHold | undefined;
  /** Created when the signal is first requested, because most requests never need one. */
  #controller: AbortController | undefined;
  /** The first listener has its own field, because most requests have only one. */
  #abortListener: (() => void) | undefined;
  #abortListeners: (() => void)[] | undefined;
  #endings: (() => void)[] | undefined;

  constructor(entrance: Entrance, origin: Origin, channel: Channel, server: ServerContext) {
    this.entrance = entrance;
    this.origin = origin;
    this.channel = channel;
    this.server = server;
    this.usesStreamRecords = origin.usesStreamRecords === true;
  }

  /** The name of the entrance. */
  get method(): string {
    return this.entrance.name;
  }

  /** Identifies the caller in the records that it appends. Undefined if a forwarding server has not named it. */
  get writer(): string | undefined {
    const { origin } = this;
    const { caller } = this.access;
    if (this.server.guard === undefined) return ANONYMOUS;
    // The guard admits a forwarded request without a caller only from a server that has proved its membership.
    if (caller === undefined) return origin.forwardedWriter;
    const writer = writerOf(caller);
    // A token is forwarded with the request, so it counts as in a direct call, even if only one of the servers knows it yet.
    if (!origin.isForwarded || origin.credentials.headers.authorization !== undefined)
      return writer;
    // A client certificate does not survive forwarding, so the two servers may have identified different callers.
    return origin.forwardedWriter === writer ? writer : undefined;
  }

  /**
   * The ID of the partition that a forwarding server has selected. A client's claim is ignored, because it could apply a
   * change of the whole topic to one partition.
   */
  get forwardedPartitionId(): number | undefined {
    const { origin } = this;
    if (!origin.isForwarded || this.server.guard?.mayBeServer(origin.connection) === false)
      return undefined;
    return origin.forwardedPartitionId;
  }

  /** Undefined if the caller uses the main addresses. Other servers always do, whichever listener they have called. */
  get externalAddresses(): ExternalAddresses | undefined {
    const { entrance, origin } = this;
    if (origin.connection.isExternal !== true || entrance.isPeer || origin.isForwarded)
      return undefined;
    return this.server.externalAddresses;
  }

  /** The response is a stream that WebKit may read, and has the operation's messages as they are. See `EarlyHeartbeats`. */
  get needsEarlyHeartbeats(): boolean {
    return false;
  }

  /** The caller is anonymous or an end user, so all of its responses count in a budget. */
  get isUntrusted(): boolean {
    return this.access.isAnonymous || this.access.endUser !== undefined;
  }

  /** Aborted, with a ProglogError as the reason, at the deadline, or when the client is gone. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.reason !== undefined) this.#controller.abort(this.reason);
    }
    return this.#controller.signal;
  }

  /**
   * Converts what an operation has thrown into the error for the client.
   * @param partition the one that a failed assertion concerns. Name it if the request serves several at the same time
   */
  toError(thrown: unknown, partition = this.partition): ProglogError {
    const error = this.server.errors.toProglogError(thrown, this.method, this.reason, partition);
    const told = this.partition?.readsRecords ? asErrorOfRead(error) : error;
    return errorForClient(this.#withHolder(told), this.externalAddresses);
  }

  /** Names the consumer group that fills the disk, if the caller may list the groups of its topic. */
  #withHolder(error: ProglogError): ProglogError {
    const { reason, message, metadata, cause } = error;
    if (reason !== "DISK_FULL" || metadata["holdingGroup"] !== undefined) return error;
    const hold = this.server.largestHold?.();
    if (hold === undefined) return error;
    const { caller } = this.access;
    const maySee = caller !== undefined && !this.isUntrusted && hasWideAction(caller, hold.topic);
    if (this.server.guard !== undefined && !maySee) return error;
    return new ProglogError(reason, `${message}. ${describeHold(hold)}`, {
      metadata: { ...metadata, holdingTopic: hold.topic, holdingGroup: hold.group },
      cause,
    });
  }

  refuse(error: ProglogError): void {
    this.failed(error);
    this.refusal ??= error;
  }

  /** Keeps the first error: later ones are its consequences. */
  failed(error: ProglogError): void {
    this.outcome ??= error;
  }

  abort(reason: ProglogError): void {
    if (this.reason !== undefined) return;
    this.reason = reason;
    this.#controller?.abort(reason);
    const first = this.#abortListener;
    this.#abortListener = undefined;
    first?.();
    const listeners = this.#abortListeners ?? [];
    // A listener that is removed meanwhile is not called.
    for (let next = listeners.shift(); next !== undefined; next = listeners.shift()) next();
    this.onAborted();
  }

  /** Calls `listener` when the request is aborted, at once if it already is. @returns a function that unsubscribes */
  whenAborted(listener: () => void): () => void {
    if (this.reason !== undefined) {
      listener();
      return () => {};
    }
    if (this.#abortListener === undefined && this.#abortListeners === undefined) {
      this.#abortListener = listener;
    } else {
      this.#abortListeners ??= [];
      this.#abortListeners.push(listener);
    }
    return () => {
      if (this.#abortListener === listener) this.#abortListener = undefined;
      const place = this.#abortListeners?.indexOf(listener) ?? -1;
      if (place >= 0) this.#abortListeners?.splice(place, 1);
    };
  }

  /**
   * Call it before a wait for something that may never happen, such as a new record. A client that has closed its side of
   * the connection may still read or may be gone, and the server cannot tell which. It therefore finishes the requests of
   * such a client, but does not wait on its behalf.
   */
  cancelIfClientEnds(): void {
    this.channel.whenClientEnds?.(this);
  }

  onClientEnded(): void {
    if (this.isAnswered) return;
    const message = "Cannot wait: the client has closed its side of the connection";
    const error = new ProglogError("CANCELED", message);
    this.failed(error);
    this.abort(error);
  }

  /** Runs `ending` when the request is over, at once if it already is. */
  whenOver(ending: () => void): void {
    if (this.isOver) {
      ending();
      return;
    }
    this.#endings ??= [];
    this.#endings.push(ending);
  }

  /**
   * Counts memory that the request keeps until {@link free}, or until it is over.
   * @returns RATE_LIMITED if there is no room. Then the bytes are not counted, and the caller must drop them
   */
  retain(byteCount: number): ProglogError | undefined {
    if (this.isOver || this.budgets.account === undefined || byteCount === 0) return undefined;
    const refusal = this.budgets.account.add(byteCount, this.budgets.isLasting);
    if (refusal === undefined) this.#retainedBytes += byteCount;
    return refusal;
  }

  free(byteCount: number): void {
    const freed = Math.min(byteCount, this.#retainedBytes);
    this.#retainedBytes -= freed;
    this.budgets.account?.release(freed);
  }

  /** Memory for the objects of the present step. A request has one such hold, so it never waits for itself. */
  get items(): ItemHold {
    this.#items ??= new ItemHold(this);
    return this.#items;
  }

  /** The share of a request that is about to read records or to send a large response. */
  get responseShare(): ResponseShare | undefined {
    return this.share ?? this.budgets.openShare?.(this);
  }

  /** Counts a piece of the body. @returns RATE_LIMITED when more is in flight than may be */
  received(byteCount: number): ProglogError | undefined {
    if (this.isOver || this.budgets.body === undefined) return undefined;
    this.#bodyBytes += byteCount;
    return this.budgets.body.add(byteCount);
  }

  /** The body received so far has been processed, or `byteCount` of it. */
  releaseBody(byteCount = this.#bodyBytes): void {
    const released = Math.min(byteCount, this.#bodyBytes);
    this.#bodyBytes -= released;
    if (released > 0) this.budgets.body?.release(released);
  }

  /**
   * Reserves room for a message whose size is known, if it is large, until the call is over or the reservation is
   * released. The body is paused until it is granted; then `onGranted` is called, which must resume it.
   */
  reserveMessage(bytes: number, onGranted: () => void): Reservation | undefined {
    return bytes > LARGE_MESSAGE_BYTES
      ? this.budgets.intake?.reserve(this, bytes, onGranted)
      : undefined;
  }

  /** {@link reserveMessage} for the only message of a request. Continues to read when there is room. */
  reserveBody(bytes: number): Reservation | undefined {
    const reservation = this.reserveMessage(bytes, () => {
      this.awaitBody();
      this.channel.resume();
    });
    if (reservation !== undefined) this.whenOver(() => reservation.release());
    return reservation;
  }

  /** Runs a read of records for one response, when the call's share of the memory has room for it. */
  async reserving<T>(read: () => Promise<T>, bytes = STREAM_RESERVE_BYTES): Promise<T> {
    const share = this.responseShare;
    if (share === undefined) return await read();
    if (!share.tryTake(bytes)) await this.#take(share, bytes);
    this.#readCount += 1;
    try {
      return await read();
    } finally {
      this.#endRead();
      share.giveBack();
    }
  }

  /** See {@link ReadWaiter}. Call it from a read of {@link reserving} or {@link keepingShare}. */
  async unreserved<T>(wait: Promise<T>): Promise<T> {
    const { share } = this;
    if (share === undefined) return await wait;
    const bytes = share.heldBytes;
    share.giveBack();
    this.#endRead();
    try {
      const result = await wait;
      await this.#take(share, bytes);
      return result;
    } finally {
      this.#readCount += 1;
    }
  }

  async #take(share: ResponseShare, bytes: number): Promise<void> {
    await share.take(bytes);
    // An abort ends the wait without any room, and a closed connection aborts all of its calls together.
    if (this.reason !== undefined) throw withOutcome(this.reason, "none");
  }

  /** Runs a read for which the share has room already. See {@link closeShare}. */
  async keepingShare<T>(read: () => Promise<T>): Promise<T> {
    this.#readCount += 1;
    try {
      return await read();
    } finally {
      this.#endRead();
    }
  }

  #endRead(): void {
    this.#readCount -= 1;
    if (this.#closesShare) this.closeShare();
  }

  /**
   * Closes the share for responses, but not before a read in progress has ended. An abort does not stop that read, so
   * connections that close one after the other would otherwise start the reads of all their waiting calls.
   */
  closeShare(): void {
    this.#closesShare = true;
    if (this.#readCount === 0) this.share?.close();
  }

  /**
   * How long the request may wait for a memory budget from now on. The wait ends somewhat before the deadline, so that the
   * client gets a refusal that names the budget instead of a timeout.
   */
  get budgetWaitMs(): number {
    const { clock, limits } = this.server;
    const leftMs = Math.max(0, this.giveUpMs - clock.monotonicMs());
    const beforeDeadlineMs = Math.max(leftMs * (1 - REFUSAL_PART), leftMs - REFUSAL_MS_MAX);
    return Math.floor(Math.min(limits.intakeWaitMs, beforeDeadlineMs));
  }

  /** The most bytes of records for one response. That of an untrusted caller must fit into what was reserved. */
  responseBytesMax(bytesMax: number): number {
    return this.isUntrusted ? Math.min(bytesMax, STREAM_RESERVE_BYTES) : bytesMax;
  }

  /**
   * Counts a whole response until it has been read.
   * @param isOfWrite the request has changed something, so its response is never dropped
   * @throws RATE_LIMITED when many responses that had no reservation, such as lists and forwarded ones, are not read
   */
  holdResponse(byteCount: number, isOfWrite = false): void {
    if (byteCount <= SMALL_RESPONSE_BYTES) return;
    if (!isOfWrite) this.checkResponseRoom();
    this.responseShare?.hold(byteCount);
    this.share?.wait();
  }

  /** @throws RATE_LIMITED if far more responses are unread than a budget allows */
  checkResponseRoom(): void {
    const answerBytesMax = this.responseShare?.overdrawnBytesMax;
    if (answerBytesMax === undefined) return;
    throw new ProglogError(
      "RATE_LIMITED",
      `Cannot serve the request: unread responses have exceeded their memory limit of ${answerBytesMax} bytes. Read the earlier responses first`,
      { metadata: { answerBytesMax } },
    );
  }

  /** From now on more of the body must arrive in time. Call it again when some has. */
  awaitBody(): void {
    const { clock, deadlines, limits } = this.server;
    const dueMs = Math.min(this.giveUpMs, clock.monotonicMs() + limits.bodyTimeoutMs);
    const isEarlier = dueMs < this.dueMs;
    this.dueMs = dueMs;
    if (isEarlier || this.index < 0) deadlines.watch(this);
  }

  /** The body is complete, or not needed any more. */
  leaveBody(): void {
    this.dueMs = this.giveUpMs;
    if (this.deadlineMs === undefined) this.server.deadlines.delete(this);
  }

  /** Called at {@link dueMs}. */
  expire(): void {
    if (this.dueMs < this.giveUpMs) {
      this.onSilence();
      return;
    }
    const { deadlineMs = 0 } = this;
    const message = `The call took longer than its deadline of ${deadlineMs} ms`;
    this.abort(new ProglogError("DEADLINE_EXCEEDED", message, { metadata: { deadlineMs } }));
  }

  /** Called when the front end has closed the request. */
  onClosed(): void {
    if (this.isOver) return;
    this.release();
    if (!this.isAnswered) {
      const gone = new ProglogError("CANCELED", "The client canceled the call");
      this.failed(gone);
      this.abort(gone);
    }
    this.server.deadlines.delete(this);
    const durationMs = this.server.clock.monotonicMs() - this.startMs;
    const { stats } = this.entrance;
    if (this.waitsForLimits && this.refusal?.reason === "RATE_LIMITED") stats.activeCount -= 1;
    else stats.ended(this.origin.system, this.outcome, durationMs);
    this.leave?.(this);
    this.runEndings();
  }

  /** Marks the request as over, and releases the memory that it has retained. */
  protected release(): void {
    this.isOver = true;
    this.releaseBody();
    this.free(this.#retainedBytes);
  }

  protected runEndings(): void {
    const endings = this.#endings;
    if (endings === undefined) return;
    this.#endings = undefined;
    for (const ending of endings) ending();
  }

  /** Called when the request has been aborted and all listeners have run. */
  protected onAborted(): void {}

  /** Called when no part of the body has arrived for too long. */
  protected onSilence(): void {}
}
