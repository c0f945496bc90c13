/** The limit on the members of a consumer group that are remembered, and so on those with records in flight. */
export const MEMBERS_MAX = 1_000;

/** The result of a call that settled records. A retry of the call gets it again. */
export interface SettledCall {
  readonly sequence: number;
  /** The first offsets whose settlement came too late, and the number of all of them. */
  readonly lost: readonly number[];
  readonly lostCount: number;
}

export const NOTHING_SETTLED: SettledCall = { sequence: 0, lost: [], lostCount: 0 };

export interface Member {
  /** The number of records that the member holds. */
  inFlight: number;
  /** The sequence number, delivery and fencing token of its last Receive that got records. */
  receivedSequence: number;
  deliveryId: number;
  fencingToken: number;
  /** Receive and Settle have independent sequence numbers, so the last result of each is kept. */
  settledByReceive: SettledCall;
  settledBySettle: SettledCall;
}

/** The members of one consumer group, as a part of its replicated state. Members neither join nor leave: they only call. */
export class Members implements Iterable<readonly [string, Member]> {
  /** Ordered by their last calls, oldest first. Invariant: a member with records in flight is never evicted. */
  readonly #byName: Map<string, Member>;

  /** From this many members on, a new one replaces an idle one if there is any. `SharedLimits` sets it. */
  idleEvictedFrom: number | undefined;

  /** The member that called last. It is only a hint, which snapshots do not store. */
  latest: string | undefined;

  constructor(members: Iterable<readonly [string, Member]> = []) {
    this.#byName = new Map(members);
  }

  [Symbol.iterator](): Iterator<readonly [string, Member]> {
    return this.#byName.entries();
  }

  get size(): number {
    return this.#byName.size;
  }

  get(name: string): Member | undefined {
    return this.#byName.get(name);
  }

  /** The number of members with records in flight. */
  get activeCount(): number {
    let count = 0;
    for (const { inFlight } of this.#byName.values()) if (inFlight > 0) count += 1;
    return count;
  }

  /** Returns the sequence number of the member's last Receive that got records. */
  receivedSequence(name: string): number {
    return this.#byName.get(name)?.receivedSequence ?? 0;
  }

  /** Whether the member may get records: it is known, or there is room for another active member. */
  hasRoomFor(name: string): boolean {
    const { size } = this.#byName;
    return size < MEMBERS_MAX || this.#byName.has(name) || this.activeCount < MEMBERS_MAX;
  }

  /**
   * Returns those of `waiting` for which there is room together. Applying a delivery checks each member separately, so
   * the leader must not serve more.
   */
  withRoom<M extends { readonly member: string }>(waiting: Iterable<M>): readonly M[] {
    const all = [...waiting];
    if (this.#byName.size + all.length <= MEMBERS_MAX) return all;
    let room = MEMBERS_MAX - this.activeCount;
    return all.filter(({ member }) => {
      if ((this.#byName.get(member)?.inFlight ?? 0) > 0) return true;
      room -= 1;
      return room >= 0;
    });
  }

  /** Finds or adds the member, and makes it the most recent one. @returns undefined if there is no room for it */
  touch(name: string): Member | undefined {
    const known = this.#byName.get(name);
    this.#byName.delete(name);
    if (known === undefined && this.size >= (this.idleEvictedFrom ?? MEMBERS_MAX)) this.#evict();
    if (known === undefined && this.size >= MEMBERS_MAX) return undefined;
    const member = known ?? {
      inFlight: 0,
      receivedSequence: 0,
      deliveryId: 0,
      fencingToken: 0,
      settledByReceive: NOTHING_SETTLED,
      settledBySettle: NOTHING_SETTLED,
    };
    this.#byName.set(name, member);
    this.latest = name;
    return member;
  }

  clear(): void {
    this.#byName.clear();
    this.latest = undefined;
  }

  /** Forgets the member that has been idle for longest, if there is one. */
  #evict(): void {
    for (const [name, { inFlight }] of this.#byName) {
      if (inFlight > 0) continue;
      this.#byName.delete(name);
      return;
    }
  }
}
