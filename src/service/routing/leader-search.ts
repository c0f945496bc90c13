import { AbortSource } from "../../base/abortable.ts";
import { Backoff, NO_JITTER } from "../../base/backoff.ts";
import { hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type {
  ClusterView,
  LeaderPlace,
  PartitionRoute,
  TopicNeed,
} from "../../cluster/cluster-view.ts";
import { checkKnownTopicName } from "../../topics/definitions/names.ts";
import type { Waiting } from "../../topics/records/reads.ts";
import { type Margin, marginOf } from "../admission/deadlines.ts";
import type { RequestContext } from "../context.ts";
import type { Target } from "../operation.ts";
import {
  AttemptError,
  isLateBySilence,
  isUnserved,
  leaderNamedIn,
  noQuorum,
  notLeader,
  staleServer,
  unansweredError,
} from "./errors.ts";

/** Time until the next attempt after a wait that has failed at once. */
const FAILED_MS = 25;

/** How long a call without a deadline waits for a leader, in all. */
const WAIT_MS_MAX = 5_000;

/** A call gets NO_QUORUM so long before its deadline. */
const MARGIN: Margin = { msMax: 100, part: 0.25 };

/** Time until a failed attempt is repeated, although nothing has changed. */
const PAUSE_MS_MIN = 25;
const PAUSE_MS_MAX = 400;

/** Less is a rounding error. A wait for it may not advance the clock, and would then be repeated for ever. */
const REST_MS_MIN = 1e-6;

/**
 * When a call for all partitions of a topic stops waiting for leaders, in monotonic time. It keeps half of its time for
 * the partitions that are queued behind those without a leader.
 */
export function sharedWaitEndMs({ server, deadlineMs, giveUpMs }: RequestContext): number {
  const nowMs = server.clock.monotonicMs();
  return nowMs + (deadlineMs === undefined ? WAIT_MS_MAX : (giveUpMs - nowMs) / 2);
}

/**
 * Finds the server that can serve a call: this one, or the leader of its topic. Waits while there is no leader, and
 * decides after a failure whether another attempt is safe and may succeed.
 */
export class LeaderSearch {
  readonly #target: Target;
  readonly #isWrite: boolean;
  readonly #context: RequestContext;
  readonly #view: ClusterView;
  readonly #waitEndMs: number;
  /** Another server has forwarded the call: it is not forwarded again. */
  readonly #isForwarded: boolean;
  /** That of the target, or "leader" when a read that is served here must confirm that it sees everything. */
  need: TopicNeed;
  /** The catalogue here includes everything that was acknowledged before the call. */
  #isConfirmed = false;
  /** A leader that another server has named, and that is newer than the one known here. */
  #told: LeaderPlace | undefined;
  /** Term of the leader that was tried last. */
  #term = 0;
  #waitedMs = 0;
  readonly #backoff = new Backoff(NO_JITTER, PAUSE_MS_MIN, PAUSE_MS_MAX);

  /**
   * @param isWrite the call changes something: then it is not repeated when its outcome is unknown
   * @param waitEndMs from this monotonic time on, the search does not wait any more
   */
  constructor(
    target: Target,
    isWrite: boolean,
    context: RequestContext,
    view: ClusterView,
    waitEndMs = Number.POSITIVE_INFINITY,
  ) {
    this.#waitEndMs = waitEndMs;
    this.#target = target;
    this.#isWrite = isWrite;
    this.#context = context;
    this.#view = view;
    this.need = target.need;
    this.#isForwarded = context.origin.isForwarded;
  }

  /** Makes attempts until one succeeds. @param failed the error of one here @throws as {@link next}, {@link after} */
  async run<T>(
    attempt: (leader: LeaderPlace | undefined) => Promise<T>,
    failed?: { readonly error: unknown },
  ): Promise<T> {
    let leader =
      failed === undefined ? await this.next() : await this.after(failed.error, undefined);
    for (;;) {
      const resuming = this.#context.items.resume();
      if (resuming !== undefined) await resuming.catch(throwUnserved);
      try {
        return await attempt(leader);
      } catch (thrown) {
        leader = await this.after(thrown, leader);
      }
    }
  }

  /**
   * The server that is to serve the call; undefined: this one.
   * @throws NOT_LEADER for a call that was forwarded already; NO_QUORUM when no leader was found in time; DRAINING;
   *   the reason why the call was aborted
   */
  async next(): Promise<LeaderPlace | undefined> {
    const { orHere, topic } = this.#target;
    const view = this.#view;
    for (;;) {
      const told = this.#told;
      this.#told = undefined;
      const route: PartitionRoute =
        told === undefined
          ? view.routePartition(this.#target, this.need)
          : { kind: "there", leader: told };
      if (route.kind === "here") return undefined;
      const leader = route.kind === "there" ? route.leader : undefined;
      if (orHere === true) return this.#isForwarded ? undefined : leader;
      if (route.kind === "missing") {
        if (this.#isConfirmed) return undefined; // where it is said that there is none
        checkKnownTopicName(topic);
        await this.#confirm();
        continue;
      }
      // Term 0 stands for a server that only has a replica.
      const isNamed = this.need === "leader" || leader?.term !== 0;
      if (this.#isForwarded) throw notLeader(topic, isNamed ? leader : undefined);
      if (leader === undefined) await this.#wait(Number.POSITIVE_INFINITY, undefined);
      // Others may know of this server's election before it does. A call to a silent server would outlast an election.
      else if (leader.nodeId === view.nodeId || view.isDown(leader.nodeId))
        await this.#pause(undefined);
      else return leader;
    }
  }

  /**
   * The server that is to serve the call after an attempt at `leader`, or here, has failed.
   * @throws `thrown`, or the error that it means for the client, when another attempt is not safe or cannot succeed;
   *   as {@link next}
   */
  async after(thrown: unknown, leader: LeaderPlace | undefined): Promise<LeaderPlace | undefined> {
    if (leader === undefined) await this.#failedHere(thrown);
    else if (this.#target.orHere === true && this.#isUnserved(thrown)) return undefined;
    else await this.#failedThere(thrown, leader);
    return await this.next();
  }

  async #failedHere(thrown: unknown): Promise<void> {
    if (this.need === "replica" && isBeyondEnd(thrown)) {
      this.need = "leader"; // only the leader can know this
    } else if (!this.#isConfirmed && isStale(thrown)) {
      await this.#confirm();
    } else if (isDeposed(thrown)) {
      if (this.#isForwarded) {
        const route = this.#view.routePartition(this.#target, "leader");
        throw notLeader(this.#target.topic, route.kind === "there" ? route.leader : undefined);
      }
      await this.#pause(thrown);
    } else {
      throw thrown;
    }
  }

  async #failedThere(thrown: unknown, leader: LeaderPlace): Promise<void> {
    const [context, isWrite] = [this.#context, this.#isWrite];
    const { topic } = this.#target;
    this.#term = Math.max(this.#term, leader.term);
    const isLost = thrown instanceof AttemptError;
    // Only a write that was never sent has certainly not been done.
    const isUnknown = isWrite && !(isLost && !thrown.isSent);
    if (context.reason !== undefined) {
      if (!isLateBySilence(thrown, context.reason))
        throw withOutcome(context.reason, isUnknown ? "unknown" : "none");
      throw unansweredError({ topic, leader, isWrite }, thrown);
    }
    if (isLost && isUnknown) throw unansweredError({ topic, leader, isWrite }, thrown);
    if (!isLost && !isUnserved(thrown)) throw thrown;
    this.need = "leader"; // another replica was meant
    const next = thrown instanceof ProglogError ? leaderNamedIn(thrown) : undefined;
    if (next !== undefined && next.term > this.#term) this.#told = next;
    else await this.#pause(thrown);
  }

  /** The leader could not be reached, or did not serve the call. */
  #isUnserved(thrown: unknown): boolean {
    if (this.#context.reason !== undefined) return false;
    return thrown instanceof AttemptError || isUnserved(thrown);
  }

  /** Waits until the catalogue here includes everything that was acknowledged before. */
  async #confirm(): Promise<void> {
    this.#isConfirmed = await this.#wait(Number.POSITIVE_INFINITY, undefined, (waiting) =>
      this.#view.confirmCatalogue(waiting),
    );
  }

  /** Waits for a change, but not for long: the same attempt may succeed later although no change is seen. */
  async #pause(cause: unknown): Promise<void> {
    // A change is often followed by one that is not seen here, such as a new leader becoming ready.
    if (await this.#wait(this.#backoff.nextDelayMs(), cause)) this.#backoff.reset();
  }

  /**
   * Waits for `event`, or else for a change in the cluster, until the time is over, the call is aborted, or the server
   * stops.
   * @returns false when it did not come, and another attempt may be made
   * @throws NO_QUORUM when there is no time left, or this server is stale; the call's reason; DRAINING
   */
  async #wait(
    timeMs: number,
    cause: unknown,
    event = (waiting: Waiting) => this.#view.changed(waiting),
  ): Promise<boolean> {
    const { topic } = this.#target;
    const { clock, draining } = this.#context.server;
    const restMs = this.#restMs();
    if (restMs < REST_MS_MIN) throw noQuorum(topic, this.#waitedMs, cause);
    const { freshness } = this.#view;
    // The other servers probably have a leader, and the client can try them only after a response.
    if (freshness.isStale) throw staleServer(topic, this.#waitedMs, cause);
    // The wait can last until the call's deadline, and calls for other topics need the same memory.
    this.#context.items.suspend();
    const startMs = clock.monotonicMs();
    const caller = new AbortSource();
    let failure: unknown;
    const outcome = event({ caller }).then(
      () => true,
      (thrown: unknown) => {
        failure = thrown;
        return waitFor(clock, FAILED_MS, caller);
      },
    );
    const ends = [this.#context, draining, (wake: () => void) => freshness.subscribe(wake)];
    const isDone = (await waitFor(clock, Math.min(restMs, timeMs), outcome, ...ends)) === true;
    caller.abort(new ProglogError("CANCELED", "The search for a leader was canceled"));
    this.#waitedMs += clock.monotonicMs() - startMs;
    const reason = this.#context.reason ?? (draining.aborted ? draining.reason : undefined);
    // When there is no server to call, NO_QUORUM is the reason, and not the deadline.
    if (reason instanceof ProglogError && reason.reason !== "DEADLINE_EXCEEDED") {
      throw withOutcome(reason, "none");
    }
    if (!isDone && this.#restMs() <= 0) throw noQuorum(topic, this.#waitedMs, failure ?? cause);
    return isDone;
  }

  #restMs(): number {
    const { server, deadlineMs, giveUpMs } = this.#context;
    const nowMs = server.clock.monotonicMs();
    const ownMs =
      deadlineMs === undefined
        ? WAIT_MS_MAX - this.#waitedMs
        : giveUpMs - nowMs - marginOf(deadlineMs, MARGIN);
    return Math.min(ownMs, this.#waitEndMs - nowMs);
  }
}

function throwUnserved(thrown: unknown): never {
  throw thrown instanceof ProglogError ? withOutcome(thrown, "none") : thrown;
}

/** The topic was led here when the call was routed. */
function isDeposed(thrown: unknown): boolean {
  return isUnserved(thrown) && thrown.reason === "NOT_LEADER";
}

function isBeyondEnd(thrown: unknown): boolean {
  return (
    hasReason(thrown, "OFFSET_OUT_OF_RANGE") ||
    hasReason(thrown, "OFFSET_NOT_FOUND") ||
    hasReason(thrown, "TRANSACTION_PENDING")
  );
}

/** True for errors that may only mean that the cluster metadata on this server is behind. */
function isStale(thrown: unknown): boolean {
  if (!(thrown instanceof ProglogError) || thrown.metadata["outcome"] === "unknown") return false;
  return thrown.reason === "TOPIC_NOT_FOUND" || thrown.reason === "TOPIC_REPLACED";
}
