import { FreshnessState } from "../base/freshness.ts";
import { type CoreMessage, CoreMessageType } from "./core.ts";
import { messageCommit, messageSnapshot, messageTerm } from "./core-messages.ts";

/** The age at which a replica is stale. It allows for two elections, so a failover does not make healthy replicas stale. */
const STALE_TICKS = 40;
/** The same while no majority is reachable. A stale replica is fresh again when its age is below this. */
const ISOLATED_TICKS = 10;
/** The silence after which a follower suspects that its leader has quiesced without it. */
const SILENT_TICKS = 15;

interface WatchedReplica {
  readonly appliedIndex: number;
  readonly hardState: { readonly term: number; readonly commit: number };
  /** True if the nodes of too many voters are known to be down. */
  readonly isIsolated: boolean;
}

/**
 * Decides whether a replica is stale, from the messages that it receives anyway.
 *
 * A message of the leader reports a commit index. When the replica has applied that index, it is *confirmed* as of the
 * message's arrival. On the leader, the responses of followers have the same effect. The *age* of a replica is the time
 * since its latest confirmation.
 *
 * Time is counted in the partition's own ticks. A quiesced replica therefore does not age: it has every entry, and is woken
 * when it loses its leader. A pause of the process does not count either, because no message could be read during it.
 */
export class ReplicaFreshness extends FreshnessState {
  readonly #replica: WatchedReplica;
  #tick = 0;
  #confirmedTick: number | undefined;
  /** The latest report. */
  #reportedIndex = 0;
  #reportedTick = 0;
  /** An earlier report that is not applied yet. Under steady load, the latest one never is. */
  #awaitedIndex = 0;
  #awaitedTick: number | undefined;

  constructor(replica: WatchedReplica) {
    super();
    this.#replica = replica;
  }

  /** Call it for each message of another replica. */
  received(type: number, message: CoreMessage, isLeader: boolean): void {
    const index = this.#commitIndexIn(type, message, isLeader);
    if (index === undefined || messageTerm(message) < this.#replica.hardState.term) return;
    this.#reportedIndex = index;
    this.#reportedTick = this.#tick;
    if (this.#awaitedTick === undefined) this.#awaitLatest();
    this.applied();
  }

  /** Call it when the applied index has risen. */
  applied(): void {
    if (this.#awaitedTick === undefined) return;
    const { appliedIndex } = this.#replica;
    if (appliedIndex >= this.#reportedIndex) {
      this.#awaitedTick = undefined;
      this.confirm(this.#reportedTick);
    } else if (appliedIndex >= this.#awaitedIndex) {
      this.confirm(this.#awaitedTick);
      this.#awaitLatest();
    }
  }

  /** Records that the replica has everything that was committed at that tick. */
  confirm(tick = this.#tick): void {
    this.#confirmedTick = tick;
    if (this.#tick - tick < ISOLATED_TICKS) this.setStale(false);
  }

  tick(): void {
    this.#tick += 1;
    const age = this.#tick - (this.#confirmedTick ?? 0);
    if (age < ISOLATED_TICKS || this.isStale) return;
    // The servers of a cluster do not all start at the same moment.
    const hasLostMajority = this.#confirmedTick !== undefined && this.#replica.isIsolated;
    if (age >= STALE_TICKS || hasLostMajority) this.setStale(true);
  }

  /** It was confirmed so recently that it is far from becoming stale. */
  get isRecent(): boolean {
    return this.#confirmedTick !== undefined && this.#tick - this.#confirmedTick < ISOLATED_TICKS;
  }

  get isLeaderSilent(): boolean {
    return this.#tick - this.#reportedTick >= SILENT_TICKS;
  }

  #awaitLatest(): void {
    this.#awaitedIndex = this.#reportedIndex;
    this.#awaitedTick = this.#reportedTick;
  }

  #commitIndexIn(type: number, message: CoreMessage, isLeader: boolean): number | undefined {
    switch (type) {
      case CoreMessageType.append:
        return messageCommit(message);
      case CoreMessageType.snapshot:
        return messageSnapshot(message)?.index;
      case CoreMessageType.heartbeat:
        // A heartbeat commits no more than this replica has acknowledged.
        return Math.max(this.#reportedIndex, messageCommit(message));
      case CoreMessageType.appendResponse:
      case CoreMessageType.heartbeatResponse:
        return isLeader ? this.#replica.hardState.commit : undefined;
      default:
        return undefined;
    }
  }
}
