import { type Abortable, AbortSource, onAbort } from "../../base/abortable.ts";
import { ProglogError } from "../../base/errors.ts";
import { onDeadline } from "../../base/wait.ts";
import type { LeaderPlace } from "../../cluster/cluster-view.ts";
import { LIVE_MS } from "../../topics/groups/activity.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { AttemptError, noQuorum, staleServer } from "../routing/errors.ts";
import {
  hasGrown,
  NOTHING_READY,
  nameOf,
  type ReadinessQuery,
  type ReadinessReport,
  type UnavailablePartition,
  watchLocalPartitions,
} from "./local-partitions.ts";
import type { SharedPolls } from "./shared-polls.ts";

/** How often the leaders are looked up again, and unavailable partitions are asked again. */
const RECHECK_MS = 250;

/** How long the response waits for servers that have not answered their first query, if a partition is ready or if none is. */
const READY_GRACE_MS = 250;
const IDLE_GRACE_MS = 2_000;

/** One query waits at most this long, and its server counts as silent this long afterwards. */
const QUERY_WAIT_MS_MAX = 10_000;
const ANSWER_MS = 5_000;

/** A call that ends sooner is followed by a Receive, which names the worker. */
const FIRST_ANNOUNCEMENT_MS = 1_000;

/** Errors that do not go away by waiting. */
const FINAL_REASONS = ["GROUP_NOT_FOUND", "TOPIC_NOT_FOUND", "TOPIC_REPLACED"];

/** Sends a query to another server. @throws AttemptError, or that server's error */
export type AskServer = (
  server: LeaderPlace,
  query: ReadinessQuery,
  caller: Abortable,
) => Promise<ReadinessReport>;

/** What one call knows of one partition. */
interface Sought {
  readonly partition: number;
  /** The ID of the server that is being asked about it. */
  askedAt: string | undefined;
  /** The leader that another server has named. */
  told: LeaderPlace | undefined;
  /** A server has answered for it, or has failed to. */
  isKnown: boolean;
  isSettled: boolean;
  failure: UnavailablePartition["error"] | undefined;
}

/**
 * Finds the ready partitions of a consumer group for one call, with one query for each server that leads some of them.
 *
 * Every server is first asked without a wait, and the response includes all of those answers. Otherwise the partitions
 * of this server would always win, and the others would starve. Then the call joins a long poll of each server.
 */
export class PartitionSearch {
  readonly #node: NodeSource;
  readonly #query: ReadinessQuery;
  readonly #context: RequestContext;
  readonly #polls: SharedPolls;
  readonly #askServer: AskServer;
  readonly #sought: readonly Sought[];
  readonly #startMs: number;
  readonly #ready = new Set<number>();
  readonly #delivered = new Set<number>();
  readonly #done = Promise.withResolvers<void>();
  readonly #cancels = new Set<() => void>();
  #isOver = false;

  constructor(
    node: NodeSource,
    query: ReadinessQuery,
    context: RequestContext,
    polls: SharedPolls,
    askServer: AskServer,
  ) {
    this.#node = node;
    this.#query = query;
    this.#context = context;
    this.#polls = polls;
    this.#askServer = askServer;
    this.#startMs = context.server.clock.monotonicMs();
    this.#sought = query.partitions.map((partition) => ({
      partition,
      askedAt: undefined,
      told: undefined,
      isKnown: false,
      isSettled: false,
      failure: undefined,
    }));
  }

  /** @throws the reason why the call was aborted; DRAINING; NO_QUORUM if the caller should ask another server */
  async run(): Promise<ReadinessReport> {
    const context = this.#context;
    const { draining } = context.server;
    const { resolve, promise } = this.#done;
    this.#cancels.add(context.whenAborted(resolve)).add(onAbort(draining, resolve));
    try {
      this.#after(this.#query.waitMs, () => this.#endIfDone());
      this.#recheck();
      await promise;
    } finally {
      this.#isOver = true;
      for (const cancel of this.#cancels) cancel();
    }
    if (context.reason !== undefined) throw context.reason;
    if (draining.aborted) throw draining.reason;
    if (this.#isCutOff) throw staleServer(this.#query.topic, this.#elapsedMs, undefined);
    const unavailable = this.#sought.flatMap(({ failure, isKnown, partition, told }) => {
      const error = isKnown ? failure : this.#late(partition);
      return error === undefined ? [] : [{ partition, error, leader: told }];
    });
    const ready = [...this.#ready].sort((left, right) => left - right);
    const isSettled = this.#sought.every(({ failure, isSettled }) => isSettled || failure);
    const allSettled = isSettled && this.#query.waitMs === 0;
    return { ready, unavailable, delivered: [...this.#delivered], allSettled };
  }

  /** This server has nothing to offer, and may be the only one to which the partitions are unavailable. */
  get #isCutOff(): boolean {
    if (!this.#node.view.freshness.isStale || this.#ready.size > 0) return false;
    return this.#sought.some(({ failure }) => failure?.reason === "NO_QUORUM");
  }

  get #elapsedMs(): number {
    return this.#context.server.clock.monotonicMs() - this.#startMs;
  }

  #after(delayMs: number, action: () => void): void {
    // A timer may fire a little early.
    const cancel = this.#context.server.clock.schedule(delayMs + 1, () => {
      this.#cancels.delete(cancel);
      action();
    });
    this.#cancels.add(cancel);
  }

  #recheck(): void {
    if (hasGrown(this.#node, this.#query) || this.#isCutOff) this.#done.resolve();
    this.#route(this.#sought);
    this.#after(RECHECK_MS, () => this.#recheck());
    this.#endIfDone();
  }

  /** Asks the leaders of those partitions that are not being asked about there. */
  #route(partitions: readonly Sought[]): void {
    const { view } = this.#node;
    const byServer = new Map<string, { leader: LeaderPlace | undefined; led: Sought[] }>();
    for (const sought of partitions) {
      const route = view.routePartition({ topic: nameOf(this.#query, sought.partition) }, "leader");
      const known = route.kind === "there" ? route.leader : undefined;
      const { told } = sought;
      const isToldNewer = route.kind !== "here" && (told?.term ?? 0) > (known?.term ?? 0);
      // A call is forwarded only once. For a partition that is missing, this server has the error.
      const leader = this.#context.origin.isForwarded ? undefined : isToldNewer ? told : known;
      if (leader === undefined && route.kind === "unknown") {
        const failure = sought.failure ?? this.#noLeader(sought.partition);
        Object.assign(sought, { askedAt: undefined, isKnown: true, failure });
        continue;
      }
      const nodeId = leader?.nodeId ?? view.nodeId;
      if (sought.askedAt === nodeId) continue;
      sought.askedAt = nodeId;
      const isHere = nodeId === view.nodeId;
      const server = byServer.get(nodeId) ?? { leader: isHere ? undefined : leader, led: [] };
      byServer.set(nodeId, server);
      server.led.push(sought);
    }
    for (const [nodeId, { leader, led }] of byServer) void this.#watch(nodeId, leader, led);
  }

  /** Asks one server until a partition is ready, or it leads none of them. @param leader undefined for this server */
  async #watch(
    nodeId: string,
    leader: LeaderPlace | undefined,
    partitions: readonly Sought[],
  ): Promise<void> {
    const { clock } = this.#context.server;
    let watched = partitions;
    // A shared poll names only the caller that began it, so each caller that keeps waiting reports that it is live.
    const announce = () => {
      const [first] = watched;
      if (first === undefined) return;
      const query = { ...this.#query, partitions: [first.partition], waitMs: 0 };
      void this.#ask(leader, query, this.#context);
      this.#after(LIVE_MS / 2, announce);
    };
    if (this.#query.member !== "" && !this.#context.origin.isForwarded)
      this.#after(FIRST_ANNOUNCEMENT_MS, announce);
    for (let isFirst = true; watched.length > 0 && !this.#isOver; isFirst = false) {
      const leftMs = Math.ceil(this.#query.waitMs - this.#elapsedMs);
      if (!isFirst && (leftMs <= 0 || this.#ready.size > 0)) return;
      const query = { ...this.#query, partitions: watched.map(({ partition }) => partition) };
      const key = `${nodeId} ${query.topicId} ${query.group} ${query.partitions}`;
      let report: ReadinessReport;
      if (!isFirst) {
        const waitMs = Math.min(leftMs, QUERY_WAIT_MS_MAX);
        const start = (caller: Abortable) => this.#ask(leader, { ...query, waitMs }, caller);
        const { promise, resolve } = Promise.withResolvers<ReadinessReport>();
        const leave = this.#polls.join(key, clock, start, resolve);
        this.#cancels.add(leave);
        report = await promise;
        this.#cancels.delete(leave);
      } else if (leftMs > 0 && this.#polls.has(key)) {
        // That poll would have ended if a partition were ready.
        report = await Promise.resolve(NOTHING_READY);
      } else {
        report = await this.#ask(leader, { ...query, waitMs: 0 }, this.#context);
      }
      if (this.#isOver) return;
      watched = this.#learn(
        watched.filter(({ askedAt }) => askedAt === nodeId),
        report,
      );
    }
  }

  /** @returns the partitions that the server still leads */
  #learn(asked: readonly Sought[], report: ReadinessReport): readonly Sought[] {
    const { allSettled, delivered, ready, unavailable } = report;
    for (const partition of delivered) this.#delivered.add(partition);
    for (const partition of ready) this.#ready.add(partition);
    const failures = new Map(unavailable.map((one) => [one.partition, one]));
    const redirected: Sought[] = [];
    for (const sought of asked) {
      const { error, leader } = failures.get(sought.partition) ?? {};
      sought.failure = error;
      sought.isKnown = true;
      sought.isSettled = allSettled && error === undefined;
      if (error === undefined) continue;
      const isNewer = leader !== undefined && leader.term > (sought.told?.term ?? 0);
      sought.askedAt = undefined;
      sought.told = leader;
      if (!isNewer || this.#context.origin.isForwarded) continue;
      sought.isKnown = false;
      redirected.push(sought);
    }
    const remaining = asked.filter(({ failure }) => failure === undefined);
    this.#route(redirected);
    this.#endIfDone();
    return remaining;
  }

  /** It never rejects: if the server fails, all partitions of the query are unavailable. */
  async #ask(
    leader: LeaderPlace | undefined,
    query: ReadinessQuery,
    caller: Abortable,
  ): Promise<ReadinessReport> {
    const context = this.#context;
    const attempt = new AbortSource();
    const end = () => attempt.abort(new ProglogError("NO_QUORUM", "The server did not respond"));
    const cancelDeadline = onDeadline(
      context.server.clock,
      query.waitMs + ANSWER_MS,
      [caller],
      end,
    );
    try {
      if (leader !== undefined) return await this.#askServer(leader, query, attempt);
      return await watchLocalPartitions(this.#node, query, context, attempt);
    } catch (thrown) {
      const isLost = thrown instanceof AttemptError || attempt.reason !== undefined;
      const error = isLost ? undefined : context.toError(thrown);
      const unavailable = query.partitions.map((partition) => {
        return { partition, error: error ?? this.#noLeader(partition) };
      });
      return { ...NOTHING_READY, unavailable };
    } finally {
      cancelDeadline();
    }
  }

  #endIfDone(): void {
    const sought = this.#sought;
    const elapsedMs = this.#elapsedMs;
    const isReady = this.#ready.size > 0;
    const graceMs = isReady ? READY_GRACE_MS : IDLE_GRACE_MS;
    if (elapsedMs < graceMs && sought.some(({ isKnown }) => !isKnown)) return;
    // The server that has forwarded the call must look for the leader of a partition that is unavailable here.
    const isRerouted = this.#context.origin.isForwarded && sought.some(({ failure }) => failure);
    const isHopeless = sought.every(({ failure }) => failure) && sought.some(isFinal);
    if (isReady || isRerouted || isHopeless || elapsedMs >= this.#query.waitMs)
      this.#done.resolve();
  }

  /** A busy leader is late too, so this says nothing about whether the partition has one. */
  #late(partition: number): UnavailablePartition["error"] {
    const topic = nameOf(this.#query, partition);
    const message = `Cannot serve topic "${topic}": its leader has not responded within ${Math.round(this.#elapsedMs)} ms`;
    return { reason: "DEADLINE_EXCEEDED", message };
  }

  #noLeader(partition: number): ProglogError {
    return noQuorum(nameOf(this.#query, partition), this.#elapsedMs, undefined);
  }
}

function isFinal({ failure }: Sought): boolean {
  return failure !== undefined && FINAL_REASONS.includes(failure.reason);
}
