import {
  type AccessControl,
  borrowedCertificate,
  type Credentials,
} from "../../access/access-control.ts";
import { NO_LIMITS } from "../../access/access-state.ts";
import {
  type Caller,
  denied,
  deniedSight,
  hasWideAction,
  mayDo,
  mayDoOnAll,
  mayKnow,
  patternsOf,
  refusalOf,
  writerOf,
} from "../../access/caller.ts";
import type { NarrowAction } from "../../access/grants.ts";
import { type Abortable, AbortSource } from "../../base/abortable.ts";
import type { Clock, Logger } from "../../base/environment.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import type { Reason } from "../../base/reasons.ts";
import { checkTopicName, PARTITION_NAME_LENGTH } from "../../topics/definitions/names.ts";
import { ownerFor } from "../../topics/producers/producer-owners.ts";
import type { Change, Deletion, Guard, RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import type { Connection, Origin } from "../origin.ts";
import { type AuditedRequest, AuditLog } from "./audit-log.ts";
import { AuthenticatedConnections } from "./authenticated-connections.ts";
import { type CallerMeter, CallerMeters } from "./caller-meter.ts";
import { DeletionAudit } from "./deletion-audit.ts";
import { FairTurns } from "./fair-turns.ts";
import { OpenRequests } from "./open-requests.ts";
import { type RequestAccess, UNDECIDED } from "./request-access.ts";
import {
  ACCESS_RULES,
  type AccessRule,
  type DeletedKeys,
  isAboutTopic,
  isAppend,
  isAudited,
  KAFKA_SESSION_METHODS,
  PEER,
  type Resource,
  type TopicClaim,
  type TopicResource,
} from "./rules.ts";
import { refusalOfUse, type TopicUse, WHOLE_TOPIC } from "./topic-use.ts";

/** Why the wait for a starting server can end. These reasons say nothing about the caller's access. */
const NO_REFUSALS: ReadonlySet<string> = new Set<Reason>([
  "STARTING",
  "CANCELED",
  "DEADLINE_EXCEEDED",
  "DRAINING",
]);

/** Knows which connections are those of servers of the cluster. */
export interface PeerTrust {
  /** False: every caller that reaches the port may call as a server. */
  readonly isConfigured: boolean;
  /** Why calls between servers may not come on it; undefined when they may. */
  refusalOf(connection: Connection): ProglogError | undefined;
  /** Whether it has shown that it is a server's. */
  isProven(connection: Connection): boolean;
}

/** What a caller asks for. The topic is absent until the request has been decoded. */
interface Claim {
  readonly caller: Caller;
  readonly needs: AccessRule;
  readonly resource?: TopicResource | undefined;
  readonly narrowUse?: TopicUse | undefined;
}

interface AccessGuardOptions {
  readonly control: AccessControl;
  readonly trust: PeerTrust;
  /** Grants are not known until the topics are open. */
  readonly node: NodeSource;
  readonly logger: Logger;
  readonly clock: Clock;
}

/**
 * Authenticates and authorizes calls, in two steps. {@link enter} identifies the caller before a byte of the body is
 * read, and refuses one that may not use the method at all. {@link allow} decides about the resource that the request
 * names. Both fail closed: a call is refused when its method has no rule, when the first step was skipped, or when a
 * method that needs a topic names none.
 *
 * A caller that lacks the method's action may have its narrow action. Only then does the guard ask which keys or groups
 * the request uses (`topic-use.ts`), so other callers do not pay for that. Likewise, it asks which keys a request deletes only
 * if the caller may not delete all of them.
 */
export class AccessGuard implements Guard {
  readonly #control: AccessControl;
  readonly #trust: PeerTrust;
  readonly #node: NodeSource;
  readonly #audit: AuditLog;
  readonly #open: OpenRequests;
  readonly #meters: CallerMeters;
  /** Anonymous readers that exhaust their limits must not make the health checks of a load balancer fail. */
  readonly #publicMeters: CallerMeters;
  /** A Kafka consumer whose heartbeats and commits waited for its records' quota would expire, and read them again. */
  readonly #sessionMeters: CallerMeters;
  readonly turns: FairTurns;
  readonly #deletions: DeletionAudit;
  readonly #authenticated: AuthenticatedConnections;
  /** Connections that have carried a call between servers. */
  readonly #ofPeers = new WeakSet<Connection>();

  constructor({ clock, control, logger, node, trust }: AccessGuardOptions) {
    this.#control = control;
    this.#trust = trust;
    this.#node = node;
    this.#audit = new AuditLog(logger, clock);
    this.#open = new OpenRequests(control, clock, (context) => void this.#checkAgain(context));
    this.#authenticated = new AuthenticatedConnections(control, clock, this.#open);
    this.#meters = new CallerMeters(clock);
    this.#publicMeters = new CallerMeters(clock);
    this.#sessionMeters = new CallerMeters(clock);
    this.turns = new FairTurns(clock);
    this.#deletions = new DeletionAudit(logger, clock);
  }

  enter(context: RequestContext): Promise<void> | undefined {
    try {
      const needs = ACCESS_RULES[context.method];
      if (needs === undefined) throw undecided(context.method);
      if (needs.needs === "nothing") return this.#enterPublic(context, needs);
      if (needs.needs === "peer" || this.#isForwarded(context)) return this.#enterPeer(context);
      const caller = this.#identify(context.origin, context);
      if (!(caller instanceof Promise)) return this.#admit(context, caller, needs);
      return caller
        .then((found) => this.#admit(context, found, needs))
        .catch((thrown: unknown) => this.#refuse(context, thrown));
    } catch (thrown) {
      return this.#refuse(context, thrown);
    }
  }

  /**
   * Authorizes a request for a page of the port.
   * @returns the meter of a caller that has limits, and whether the caller is anonymous or an end user
   * @throws why the caller may not see the page
   */
  async enterPage(
    path: string,
    origin: Origin,
  ): Promise<{ readonly meter: CallerMeter | undefined; readonly isUntrusted: boolean }> {
    try {
      const needs = ACCESS_RULES[path];
      if (needs === undefined) throw undecided(path);
      const caller = await this.#identify(origin, new AbortSource());
      this.#check(origin, { caller, needs });
      const isUntrusted = this.#noteCaller(origin, caller) || caller.isEndUser === true;
      const meter = caller.limits === NO_LIMITS ? undefined : this.#meters.of(caller);
      meter?.begin();
      return { meter, isUntrusted };
    } catch (thrown) {
      return this.#refuse({ method: path, origin, access: UNDECIDED }, thrown);
    }
  }

  allow(context: RequestContext, named: Resource, change?: Change): void {
    const { reason } = context;
    const { caller, needs } = context.access;
    if (reason !== undefined) throw withOutcome(reason, "none");
    if (needs === undefined) this.#refuse(context, undecided(context.method));
    if (needs.needs === "nothing" || needs.needs === "peer") return;
    if (caller === undefined) this.#refuse(context, undecided(context.method));
    if (named.kind === "topics")
      for (const claim of named.claims) this.#allowClaim(context, caller, claim);
    if (isAboutTopic(needs)) {
      if (named.kind !== "topic") this.#refuse(context, undecided(context.method));
      // An overlong name would go into the error, the log, and the cache of decisions.
      if (named.topic === "" || named.topic.length > PARTITION_NAME_LENGTH.max)
        checkTopicName(named.topic);
      // Grants are on whole topics.
      const topic = topicOfName(named.topic);
      const resource = topic === named.topic ? named : { ...named, topic };
      const narrow = neededNarrowAction(caller, needs, resource);
      const use = narrow && resource.use?.(context.server.limits);
      const refusal = refusalFor(caller, needs, resource, use);
      if (refusal !== undefined) this.#refuse(context, refusal);
      if (use === undefined && named.deleted) this.allowDeletion(context, topic, named.deleted);
      const producerOwner = narrow === "append" ? ownerFor(writerOf(caller)) : undefined;
      context.access = { ...context.access, resource, narrowUse: use, producerOwner };
    }
    if (change === undefined || !isAudited(needs)) return;
    this.#audit.changes(context, change);
    // The first token or grant closes the server. The call that creates it must still complete.
    if (needs.needs === "server" && !this.#control.isGuarded) context.stopRechecks?.();
  }

  #allowClaim(context: RequestContext, caller: Caller, claim: TopicClaim): void {
    const { action, orAction, group, isRead } = claim;
    const topic = topicOfName(claim.topic);
    if (orAction !== undefined && mayDo(caller, orAction, topic)) return;
    const needs = { needs: "topic", action, narrow: isRead ? "read" : "work" } as const;
    const ofGroup = group === undefined ? undefined : { names: [group] };
    const use = isRead ? WHOLE_TOPIC : ofGroup;
    const refusal = refusalFor(caller, needs, { kind: "topic", topic }, use);
    if (refusal !== undefined) this.#refuse(context, refusal);
    if (claim.deleted !== undefined) this.allowDeletion(context, topic, claim.deleted);
  }

  allowDeletion(context: RequestContext, topic: string, deleted: DeletedKeys): void {
    const { caller, needs } = context.access;
    if (needs?.needs === "peer") return;
    if (caller === undefined) this.#refuse(context, undecided(context.method));
    if (mayDoOnAll(caller, "delete", topic)) return;
    const { origin, server, usesStreamRecords } = context;
    // Servers that do not authenticate each other forward the writes to HTTP streams like this, after they have authorized them.
    if (usesStreamRecords && origin.isForwarded && !this.#trust.refusalOf(origin.connection))
      return;
    const names = deleted(server.limits, usesStreamRecords);
    if (names.length === 0) return;
    const refusal = refusalOfUse(caller, "delete", topic, { names });
    if (refusal !== undefined) this.#refuse(context, refusal);
  }

  allowPart(context: RequestContext, use: TopicUse): void {
    const { caller, needs, resource } = context.access;
    const refusal =
      caller === undefined || needs === undefined || resource === undefined
        ? undecided(context.method)
        : refusalFor(caller, needs, resource, use);
    if (refusal !== undefined) this.#refuse(context, refusal);
  }

  deletes(context: RequestContext, deletion: Deletion, writing: Promise<unknown>): void {
    this.#deletions.note(context, deletion, writing);
  }

  refused(context: RequestContext, error: ProglogError): void {
    this.#audit.refused(context, error);
  }

  /** Whether access control is enforced and the connection has no valid credentials. */
  isAnonymous(connection: Connection): boolean {
    if (!this.#control.isGuarded || this.#authenticated.has(connection)) return false;
    return !this.#ofPeers.has(connection) && !this.#trust.isProven(connection);
  }

  mayBeServer(connection: Connection): boolean {
    return !this.#trust.isConfigured || this.#trust.isProven(connection);
  }

  /** A server of the cluster has authorized the call before it forwarded it. */
  #isForwarded({ origin }: RequestContext): boolean {
    return origin.isForwarded && this.#trust.isProven(origin.connection);
  }

  #enterPeer(context: RequestContext): undefined {
    if (context.origin.credentials.isCertificateBorrowed === true) throw borrowedCertificate();
    const refusal =
      this.#trust.refusalOf(context.origin.connection) ?? this.#hostRefusal(context.origin);
    if (refusal !== undefined) throw refusal;
    const { entrance, origin } = context;
    context.access = {
      ...UNDECIDED,
      needs: PEER,
      isAnonymous: !entrance.isPeer && origin.isForAnonymous,
      endUser: origin.isForEndUser ? origin.forwardedWriter : undefined,
      producerOwner: origin.isForOwner ? ownerFor(context.writer ?? "") : undefined,
    };
    this.#ofPeers.add(context.origin.connection);
  }

  /** A public method never waits for credentials or refuses them. They only select the limits that apply. */
  #enterPublic(context: RequestContext, needs: AccessRule): undefined {
    // The handshake of servers has a limit of its own.
    if (context.entrance.isPeer) {
      context.access = { ...UNDECIDED, needs };
      return;
    }
    const caller =
      this.#knownCaller(context.origin.credentials) ?? this.#knownCaller(NO_CREDENTIALS);
    const isAnonymous = caller === undefined || this.#noteCaller(context.origin, caller);
    if (caller === undefined || caller.kind === "anonymous") {
      context.access = { ...UNDECIDED, needs, isAnonymous };
    } else {
      context.access = admitted(caller, needs, isAnonymous);
      // It uses the budgets of authenticated callers only as long as its credentials are valid.
      this.#open.add(context);
    }
    if (caller === undefined || caller.limits === NO_LIMITS) return;
    (isAnonymous ? this.#publicMeters : this.#metersOf(context)).begin(context, caller);
  }

  #metersOf({ method }: RequestContext): CallerMeters {
    return KAFKA_SESSION_METHODS.has(method) ? this.#sessionMeters : this.#meters;
  }

  /** The caller, if its credentials are valid and that is known without waiting. */
  #knownCaller(credentials: Credentials): Caller | undefined {
    try {
      const caller = this.#control.identifyLocally(credentials);
      if (!(caller instanceof Promise)) return caller;
      caller.catch(() => {});
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
    }
    return undefined;
  }

  /** Waits for a server that is starting. */
  #identify({ credentials }: Origin, waiting: Abortable): Caller | Promise<Caller> {
    if (this.#node.ready !== undefined) return this.#control.identify(credentials);
    return this.#node.get(waiting).then(() => this.#control.identify(credentials));
  }

  /** @returns a promise when the caller has to wait for calls of its own */
  #admit(context: RequestContext, caller: Caller, needs: AccessRule): Promise<void> | undefined {
    try {
      this.#check(context.origin, { caller, needs });
    } catch (thrown) {
      // The audit log and the front end need the caller. Without a rule, nothing is allowed.
      context.access = { ...UNDECIDED, caller };
      throw thrown;
    }
    context.access = admitted(caller, needs, this.#noteCaller(context.origin, caller));
    // This check is a part of a SASL request that was admitted already, and refusing it would close the connection.
    const isSaslCheck = context.method === "kafka/Authenticate";
    if (caller.limits !== NO_LIMITS && !isSaslCheck) this.#metersOf(context).begin(context, caller);
    this.#open.add(context);
    return isAppend(needs) && !context.entrance.isStreaming
      ? this.turns.enter(context, caller)
      : undefined;
  }

  /** @returns whether the caller is anonymous although access control is enforced */
  #noteCaller(origin: Origin, caller: Caller): boolean {
    if (caller.kind === "anonymous") return this.#control.isGuarded;
    this.#authenticated.add(origin, caller);
    return false;
  }

  /** @throws as {@link refusalFor}; ACCESS_DENIED for an unknown host while access is open */
  #check(origin: Origin, { caller, needs, resource, narrowUse }: Claim): void {
    const refusal = this.#hostRefusal(origin) ?? refusalFor(caller, needs, resource, narrowUse);
    if (refusal !== undefined) throw refusal;
  }

  #hostRefusal(origin: Origin): ProglogError | undefined {
    return this.#control.isGuarded ? undefined : origin.refusalWhileOpen();
  }

  /** Logs the refusal, and throws it. */
  #refuse(context: AuditedRequest, thrown: unknown): never {
    if (thrown instanceof ProglogError && !NO_REFUSALS.has(thrown.reason)) {
      this.#noteRefusal(context, thrown);
    }
    throw thrown;
  }

  #noteRefusal(context: AuditedRequest, error: ProglogError): void {
    this.#audit.refused(context, error);
    // A client presents its certificate only when it connects, so it must reconnect to use a renewed one.
    const { headers, ticket } = context.origin.credentials;
    const isOfCertificate = headers.authorization === undefined && ticket === undefined;
    if (error.reason === "CREDENTIALS_EXPIRED" && isOfCertificate)
      context.origin.connection.destroy();
  }

  /** Repeats the authorization of an open call, and ends the call when it fails for any reason. */
  async #checkAgain(context: RequestContext): Promise<void> {
    try {
      const caller = await this.#control.identifyLocally(context.origin.credentials);
      context.access = { ...context.access, caller };
      const { needs, resource, narrowUse } = context.access;
      if (needs === undefined) throw undecided(context.method);
      this.#check(context.origin, { caller, needs, resource, narrowUse });
    } catch (thrown) {
      context.stopRechecks?.();
      if (context.isOver || context.isAnswered) return;
      const error = context.server.errors.toProglogError(thrown, context.method);
      context.failed(error);
      context.abort(error);
      this.#noteRefusal(context, error);
    }
  }
}

const NO_CREDENTIALS: Credentials = { headers: {}, connection: {} };

function admitted(caller: Caller, needs: AccessRule, isAnonymous: boolean): RequestAccess {
  const endUser = caller.isEndUser === true ? writerOf(caller) : undefined;
  return { ...UNDECIDED, caller, needs, isAnonymous, endUser };
}

/** The error for a call that a bug has left without a decision. */
function undecided(method: string): ProglogError {
  return new ProglogError(
    "ACCESS_DENIED",
    `Cannot call ${method}: the server did not authorize the call. This is a bug; please report it`,
    { metadata: { caller: "unknown" } },
  );
}

/** The method's narrow action, if the caller has it on a part of the topic and has nothing better. */
function neededNarrowAction(
  caller: Caller,
  needs: AccessRule,
  { topic }: TopicResource,
): NarrowAction | undefined {
  if (needs.needs !== "topic" && needs.needs !== "sight") return undefined;
  if (needs.narrow === undefined) return undefined;
  if (needs.needs === "topic" && needs.isNarrowOnly) return needs.narrow;
  const isWide =
    needs.needs === "topic" ? mayDo(caller, needs.action, topic) : hasWideAction(caller, topic);
  if (isWide) return undefined;
  const isGranted = (action: NarrowAction) => patternsOf(caller, action, topic).length > 0;
  return actionsFor(needs.narrow).some(isGranted) ? needs.narrow : undefined;
}

/** The narrow actions that admit a caller to a method. One that may only delete does so by appending tombstones. */
function actionsFor(narrow: NarrowAction): readonly NarrowAction[] {
  return narrow === "append" ? [narrow, "delete"] : [narrow];
}

/**
 * Why the caller may not make a call that needs this; undefined when it may.
 * @param resource undefined: the topic is not known yet, so only a caller that may use no topic at all is refused
 * @param use undefined: a narrow action is not enough. So a call that began with the wide action ends when that is revoked.
 */
function refusalFor(
  caller: Caller,
  needs: AccessRule,
  resource: TopicResource | undefined,
  use?: TopicUse,
): ProglogError | undefined {
  if (resource !== undefined && use !== undefined) {
    const narrow = neededNarrowAction(caller, needs, resource);
    if (narrow !== undefined) return refusalOfUse(caller, narrow, resource.topic, use);
  }
  switch (needs.needs) {
    case "nothing":
    case "identity":
      return undefined;
    case "peer":
      return undecided("an internal peer method");
    case "server":
      return refusalOf(caller, needs.action);
    case "topic":
    case "some topic": {
      const { action, narrow } = needs;
      if (resource !== undefined) {
        const { orAction, topic } = resource;
        if (orAction !== undefined && mayDo(caller, orAction, topic)) return undefined;
        if (mayDo(caller, action, topic)) return undefined;
        // The error names the least action that is missing.
        const isNarrowMissing =
          narrow !== undefined &&
          (use ?? resource.use) !== undefined &&
          patternsOf(caller, narrow, topic).length === 0;
        return denied(caller, action, topic, isNarrowMissing ? narrow : action);
      }
      const { grants, policy } = caller;
      const { orAction = action } = needs;
      const mayBe =
        policy !== undefined ||
        grants.allowsSomewhere(action) ||
        grants.allowsSomewhere(orAction) ||
        (narrow === "delete" && caller.deletesAsProducer && grants.allowsSomewhere("produce")) ||
        (narrow !== undefined && actionsFor(narrow).some((one) => grants.allowsSomewhere(one)));
      const isPart = narrow !== undefined && needs.orAction === undefined;
      return mayBe ? undefined : denied(caller, action, undefined, isPart ? narrow : action);
    }
    case "sight":
    case "some sight": {
      if (resource !== undefined && "narrow" in needs) {
        const { topic } = resource;
        if (hasWideAction(caller, topic)) return undefined;
        if (mayKnow(caller, topic)) return denied(caller, "consume", topic, needs.narrow);
      }
      const isSeen =
        resource === undefined
          ? caller.policy !== undefined || !caller.grants.isEmpty
          : mayKnow(caller, resource.topic);
      return isSeen ? undefined : deniedSight(caller, resource?.topic);
    }
  }
}
