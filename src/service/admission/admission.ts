import { onAbort } from "../../base/abortable.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { type Indexed, IndexedSet } from "../../base/indexed-set.ts";
import { MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { ACCESS_RULES, isAppend } from "../access/rules.ts";
import type { Channel, RequestContext, ServerContext } from "../context.ts";
import { CALL_BYTES, type RequestLimits } from "../limits.ts";
import type { Connection } from "../origin.ts";
import { checkAddressee, checkCluster } from "./addressee.ts";
import { BodyAccounts } from "./body-account.ts";
import { CallPool, itemBudgetsOf, tooMany } from "./call-pool.ts";
import { ConnectionHold } from "./connection-hold.ts";
import { type Margin, marginOf } from "./deadlines.ts";
import { type EndUser, EndUsers } from "./end-users.ts";
import { LARGE_MESSAGE_BYTES } from "./intake.ts";
import type { ItemBudgets } from "./item-hold.ts";
import { Pacer } from "./pacer.ts";
import { chargeQueue, queueAccounts } from "./pausing-intake.ts";
import { createRequestMemory, type RequestMemory } from "./request-memory.ts";
import type { ResponseShare, ShareSource } from "./response-budget.ts";
import { SingleResponses } from "./single-responses.ts";
import { UnadmittedRequests } from "./unadmitted.ts";

/** A call is ended this long before its deadline, so that its client still gets the reason. */
const MARGIN: Margin = { msMax: 50, part: 0.1 };

/** After this many decompressed bytes of all requests together, other work runs and garbage can be collected. */
const TURN_DECOMPRESSED_BYTES = 2 * MIB;

/** Its calls wait for workers, so like tails they must leave room for the calls of those workers. */
const GET_JOB = "proglog.v1.GroupService/GetJob";

/**
 * Admits or refuses every request, whatever its protocol: access, limits, deadline, drain and memory budgets.
 *
 * Every open request is counted in one of four places: among the calls of clients, those of anonymous callers, those
 * of other servers, or the requests that are not admitted. A caller without credentials can fill only the second and
 * the last, and neither keeps an authenticated caller out.
 */
export class Admission {
  readonly memory: RequestMemory;
  /** For decoding large requests. The cost is their size. */
  readonly pacer: Pacer;
  /** For decompressing messages and batches. The cost is the size of the result. */
  readonly decompression: Pacer;
  readonly #server: ServerContext;
  readonly #hook: ((context: RequestContext) => void) | undefined;
  /** The counts include the calls of anonymous callers; the memory budgets do not. */
  readonly #clients: CallPool;
  readonly #anonymous: CallPool;
  readonly #endUsers: EndUsers;
  /** Anybody can become an end user, and many of them together must not keep other callers waiting. */
  readonly #endUserItems: ItemBudgets;
  #peerCallCount = 0;
  readonly #singleResponses: SingleResponses;
  readonly #unadmitted: UnadmittedRequests;
  readonly #unadmittedBodies: BodyAccounts;
  readonly #queued: BodyAccounts;
  /** The calls whose shares for responses a drain closes. */
  readonly #sharing = new IndexedSet<Indexed & { readonly context: RequestContext }>();
  #idle: PromiseWithResolvers<void> | undefined;

  /** @param hook called for every call before its body is read. What it throws refuses the call */
  constructor(server: ServerContext, hook: ((context: RequestContext) => void) | undefined) {
    const { clock, limits } = server;
    const memory = createRequestMemory(limits);
    this.memory = memory;
    this.#server = server;
    this.#hook = hook;
    onAbort(server.draining, () => {
      for (const { context } of this.#sharing) context.closeShare();
    });
    this.pacer = new Pacer(clock, LARGE_MESSAGE_BYTES);
    this.decompression = new Pacer(clock, TURN_DECOMPRESSED_BYTES);
    this.#singleResponses = new SingleResponses(memory.single_responses, limits, clock);
    this.#unadmitted = new UnadmittedRequests(limits.unadmittedMax, memory.unadmitted_calls);
    this.#queued = queueAccounts(memory.queued_requests);
    this.#clients = new CallPool(memory, server, "", this.#queued);
    this.#anonymous = new CallPool(memory, server, "anonymous_", undefined);
    this.#endUsers = new EndUsers(limits, clock, this.#clients.bodies);
    this.#endUserItems = itemBudgetsOf(memory, "end_user_", clock);
    this.#unadmittedBodies = new BodyAccounts(
      memory.unadmitted_requests,
      limits.connectionBodyPart,
    );
  }

  /**
   * Begins a call, before its body is read. If the call must not continue it has a `refusal`, at once or after its
   * `admission`, which is the response.
   */
  enter(context: RequestContext): void {
    const { entrance, channel } = context;
    context.startMs = this.#server.clock.monotonicMs();
    entrance.stats.activeCount += 1;
    try {
      // These checks come first: a server of another cluster would otherwise report that the credentials are invalid.
      const { addressee, clusterId } = context.origin;
      if (addressee !== undefined) checkAddressee(addressee, this.#server.serverId?.());
      if (clusterId !== undefined) checkCluster(clusterId, this.#server.clusterId?.() ?? "");
      context.deadlineMs = context.origin.deadlineMs();
      const decision = this.#server.guard?.enter(context);
      // The budgets depend on the caller, so a call is admitted when that is known.
      const isIdentified = decision === undefined || context.access.needs !== undefined;
      if (decision !== undefined) {
        context.admission = this.#decided(
          isIdentified ? decision : this.#admitAfter(decision, context),
          context,
        );
      }
      this.#hook?.(context);
      if (isIdentified) this.#admit(context);
    } catch (thrown) {
      this.#refuse(context, thrown);
    }
    const { deadlineMs } = context;
    if (deadlineMs !== undefined && deadlineMs > 0) {
      const { clock, deadlines } = this.#server;
      context.giveUpMs = clock.monotonicMs() + deadlineMs - marginOf(deadlineMs, MARGIN);
      context.dueMs = context.giveUpMs;
      deadlines.watch(context);
    } else if (deadlineMs !== undefined) {
      context.expire();
    }
    channel.whenClosed(context);
  }

  /**
   * Holds an admitted call back before its body is read: for its `delayMs`, and until its `turn`. What arrives meanwhile is
   * charged. A drain ends the delay.
   * @throws the reason of the call, if it is aborted
   */
  async delay(context: RequestContext, turn: Promise<void> | undefined): Promise<void> {
    const { access, delayMs } = context;
    if (delayMs === 0 && turn === undefined) return;
    const { clock, draining } = this.#server;
    // The queue of an anonymous caller is charged from the start.
    const endCharge = access.isAnonymous ? undefined : chargeQueue(context, this.#queued);
    if (delayMs > 0) await waitFor(clock, delayMs, context, draining);
    if (turn !== undefined) await waitFor(clock, Number.POSITIVE_INFINITY, turn, context);
    endCharge?.();
    if (context.reason !== undefined) throw withOutcome(context.reason, "none");
  }

  /**
   * Counts a request that is answered without its body: one for a page, or a refused call.
   * @param responseBytes call it again with these when the response is known
   */
  enterOther(channel: Channel, responseBytes = 0): void {
    channel.read(undefined);
    this.#addUnadmitted(channel, responseBytes);
  }

  /** For a front end that reads its connections itself. It must close the hold when the connection ends. */
  holdFor(connection: Connection): ConnectionHold {
    return new ConnectionHold(connection, this.#queued, this.#unadmittedBodies);
  }

  /**
   * Counts a response that a connection has already written and its client has not read, until the call is over. Unlike
   * `RequestContext.holdResponse`, it also serves refused calls, and uses the budget for streams.
   * @returns RATE_LIMITED if too many responses wait. Then this one must be dropped
   */
  holdUnread(context: RequestContext, byteCount: number): ProglogError | undefined {
    const isAnonymous = context.access.isAnonymous || context.leave === undefined;
    const { responses } = isAnonymous ? this.#anonymous : this.#clients;
    const share = context.share ?? this.#share(context, responses, undefined);
    if (share.isOverdrawn) return tooManyUnread(responses.bytesMax);
    share.hold(byteCount);
    share.wait();
    return undefined;
  }

  /** Resolves when no call is in progress, except those of other servers about the cluster. */
  whenIdle(): Promise<void> {
    if (this.#clients.callCount === 0) return Promise.resolve();
    this.#idle ??= Promise.withResolvers<void>();
    return this.#idle.promise;
  }

  /** @throws DRAINING, RATE_LIMITED */
  #admit(context: RequestContext): void {
    const { endsWithDrain, isHandshake, isPeer, isStreaming } = context.entrance;
    const { draining } = this.#server;
    if (endsWithDrain && draining.aborted) throw draining.reason;
    if (isPeer) {
      this.#admitPeer(context);
      return;
    }
    if (isHandshake === true && context.access.isAnonymous) {
      this.#addUnadmitted(context.channel);
      this.#budgetUnadmitted(context);
      return;
    }
    const pool = context.access.isAnonymous ? this.#anonymous : this.#clients;
    if (context.access.isAnonymous) this.#anonymous.checkRoom(isStreaming);
    this.#clients.checkRoom(isStreaming);
    const { endUser } = context.access;
    const user = endUser === undefined ? undefined : this.#endUsers.enter(context, endUser);
    const account = pool.accountOf(context, user);
    const isLasting = isStreaming
      ? !isAppend(ACCESS_RULES[context.method])
      : context.method === GET_JOB;
    // A call that its account refuses must not get the other budgets.
    context.budgets = { ...context.budgets, account, isLasting };
    const refusal = context.retain(context.ownBytes + (context.channel.headerBytes ?? 0));
    if (refusal !== undefined) throw refusal;
    this.#count(context, 1);
    context.leave = this.#leave;
    const intake = context.origin.isForwarded ? pool.forwardedIntake : pool.intake;
    const hasShare = isStreaming || context.isUntrusted;
    context.budgets = {
      account,
      isLasting,
      body: user?.body ?? pool.bodies.of(context.origin.connection, context.access),
      intake: user?.intakeOf(intake) ?? intake,
      items: user === undefined ? pool.items : this.#endUserItems,
      openShare: hasShare ? undefined : this.#openSingleShare,
    };
    if (context.access.isAnonymous) chargeQueue(context, pool.bodies);
    if (hasShare) this.#share(context, pool.responses, user);
  }

  #admitPeer(context: RequestContext): void {
    // Anybody may begin the handshake of servers, so it must not use up the calls of real ones.
    if (context.access.needs?.needs === "nothing") {
      this.#addUnadmitted(context.channel);
      chargeQueue(context, this.#unadmittedBodies);
      return;
    }
    const { peerCallsMax } = this.#server.limits;
    if (this.#peerCallCount >= peerCallsMax) throw tooMany("call", "", peerCallsMax);
    this.#peerCallCount += 1;
    context.leave = this.#leave;
  }

  /** Admits a call when its caller has been identified. */
  async #admitAfter(decision: Promise<void>, context: RequestContext): Promise<void> {
    this.#addUnadmitted(context.channel);
    const endCharge = chargeQueue(context, this.#unadmittedBodies);
    await decision;
    if (context.reason !== undefined || context.refusal !== undefined) return;
    endCharge();
    this.#unadmitted.delete(context.channel);
    this.#admit(context);
  }

  #refuse(context: RequestContext, thrown: unknown): void {
    context.refuse(this.#server.errors.toProglogError(thrown, context.method, context.reason));
    if (context.leave !== undefined) return;
    this.enterOther(context.channel, context.ownBytes);
    this.#budgetUnadmitted(context);
  }

  /** Kafka's protocol reports a refusal for each item of the request, so even such a body is read and decoded. */
  #budgetUnadmitted(context: RequestContext): void {
    const body = this.#unadmittedBodies.of(context.origin.connection);
    context.budgets = { ...context.budgets, body, items: this.#anonymous.items };
  }

  #addUnadmitted(channel: Channel, bytes = 0): void {
    this.#unadmitted.add(channel, Math.max(bytes, CALL_BYTES));
  }

  #count({ access, entrance }: RequestContext, change: 1 | -1): void {
    this.#clients.count(entrance.isStreaming, change);
    if (access.isAnonymous) this.#anonymous.count(entrance.isStreaming, change);
  }

  /** An admitted call has ended. */
  readonly #leave = (context: RequestContext): void => {
    if (context.entrance.isPeer) {
      this.#peerCallCount -= 1;
      return;
    }
    this.#count(context, -1);
    if (this.#clients.callCount > 0 || this.#idle === undefined) return;
    this.#idle.resolve();
    this.#idle = undefined;
  };

  readonly #openSingleShare = (context: RequestContext): ResponseShare =>
    this.#share(
      context,
      { open: (evict) => this.#singleResponses.open(context, evict) },
      undefined,
    );

  /** Gives a call its share of the memory for responses. */
  #share(
    context: RequestContext,
    responses: ShareSource,
    user: EndUser | undefined,
  ): ResponseShare {
    const evict = () => {
      const error = tooSlow(this.#server.limits);
      context.failed(error);
      context.abort(error);
      context.channel.reset();
    };
    const share = user?.shareOf(responses, evict) ?? responses.open(evict);
    const sharing = { context, index: -1 };
    const close = () => {
      this.#sharing.delete(sharing);
      context.closeShare();
    };
    context.share = share;
    this.#sharing.add(sharing);
    context.whenOver(close);
    // A call that waits for memory must notice that it has to end.
    context.whenAborted(close);
    if (this.#server.draining.aborted) close();
    return share;
  }

  /** Resolves when the guard has decided about the call, or the call is aborted. */
  async #decided(decision: Promise<void>, context: RequestContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const leave = context.whenAborted(resolve);
    decision.catch((thrown: unknown) => this.#refuse(context, thrown)).then(resolve);
    await promise;
    leave();
  }
}

function tooSlow({ stuckMs, answerBytesMax }: RequestLimits): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot continue the call: the client has not read the response for ${stuckMs} ms, and other calls need the memory`,
    { metadata: { stuckMs, answerBytesMax } },
  );
}

function tooManyUnread(answerBytesMax: number): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot send the response: the memory budget of ${answerBytesMax} bytes for unread responses is full`,
    { metadata: { answerBytesMax } },
  );
}
