import { CoreRole, type CoreStatus, isMajority } from "./core.ts";

/** Replicas count as active only some ticks after each check of the quorum: so the core is asked again. */
const ASK_AGAIN_TICKS = 3;

/** Ticks after which a follower that another follower has woken expects a heartbeat. Less than an election time-out. */
const HEARTBEAT_DUE_TICKS = 4;

/**
 * Decides when a partition quiesces: it gets no ticks, heartbeats or elections until there is work again.
 *
 *     leader    had no work for some time, and all replicas have all entries or are on nodes that are down
 *               -> its next heartbeats tell that it quiesces -> quiesces
 *     follower  gets such a heartbeat, and has applied all entries -> quiesces
 *
 * A replica to which this does not apply stays awake. A follower that gets no more heartbeats then begins an
 * election, which wakes the others. A quiesced one begins an election when its leader's node is unreachable.
 *
 * The loss of a node must not keep thousands of partitions awake. So a leader quiesces without a minority that is down
 * or stalled, and is woken when one of their nodes is back (`RaftNode.quiesce`).
 */
export class Quiescence {
  #idleTicks = 0;
  #isQuiescing = false;
  /** The last heartbeats told that this leader quiesces. */
  #hasAnnounced = false;
  /** The replicas without which this leader quiesces. */
  absent: readonly number[] = [];
  /** Ticks until this follower wakes its leader; 0: it does not. */
  #heartbeatDueTicks = 0;

  /** The ticks that this follower has had since its leader's last message. */
  silentTicks = 0;

  /** There is work again. */
  end(): void {
    this.#idleTicks = 0;
    this.#isQuiescing = false;
  }

  /**
   * Counts a tick of a leader without work. @returns true when the core's status is to be checked: see {@link begin}
   */
  isDue(idleTicksMax: number): boolean {
    if (this.#isQuiescing) return false;
    this.#idleTicks += 1;
    if (this.#idleTicks < idleTicksMax) return false;
    this.#idleTicks -= ASK_AGAIN_TICKS;
    return true;
  }

  /** Begins to quiesce when a majority has all entries, and so have all other replicas that are not down. */
  begin(status: CoreStatus, lastIndex: number, isDown: (replicaId: number) => boolean): void {
    const { hardState, appliedIndex, role, transferee, conf, progress } = status;
    this.absent = progress
      // A replica counts as active for some ticks after it was last heard, and a quiesced leader has had no ticks.
      .filter(
        ({ replicaId, match, isActive }) => match !== lastIndex || !isActive || isDown(replicaId),
      )
      .map(({ replicaId }) => replicaId);
    this.#isQuiescing =
      role === CoreRole.leader &&
      transferee === 0 &&
      conf.votersOutgoing.length === 0 &&
      hardState.commit === lastIndex &&
      appliedIndex === lastIndex &&
      this.absent.every(isDown) &&
      isMajority(conf, (voter) => !this.absent.includes(voter));
  }

  /**
   * Called for each message to a follower. One that cannot reach the leader campaigns, which wakes the other followers but
   * not the leader. They would elect it if the leader stayed quiesced.
   */
  heard(isFromLeader: boolean, isQuiesced: boolean): void {
    if (isFromLeader) {
      this.#heartbeatDueTicks = 0;
      this.silentTicks = 0;
    } else if (isQuiesced) this.#heartbeatDueTicks = HEARTBEAT_DUE_TICKS;
  }

  /** Counts a tick of a follower. @returns true when it has to wake its leader: see {@link heard} */
  tickFollower(): boolean {
    this.silentTicks += 1;
    if (this.#heartbeatDueTicks === 0) return false;
    this.#heartbeatDueTicks -= 1;
    return this.#heartbeatDueTicks === 0;
  }

  /** Called for each heartbeat that is sent. @returns true when it tells that its sender quiesces */
  announces(): boolean {
    if (this.#isQuiescing) this.#hasAnnounced = true;
    return this.#isQuiescing;
  }

  /** Called when all messages of a tick are sent. @returns true when this leader needs no more ticks */
  hasAnnounced(): boolean {
    const hasAnnounced = this.#hasAnnounced && this.#isQuiescing;
    this.#hasAnnounced = false;
    return hasAnnounced;
  }
}
