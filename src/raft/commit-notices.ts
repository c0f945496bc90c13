interface NotifyingLeader {
  /** Must not throw. */
  sendCommitNotices(): void;
}

/**
 * The leaders of a node that expect no further entry soon, and have only their commit index left to send. They send it
 * together, when the node writes to its peers anyway: with an entry, a held message or a tick of any partition (ADR 93).
 */
export class CommitNotices {
  readonly #leaders = new Set<NotifyingLeader>();
  #isScheduled = false;

  add(leader: NotifyingLeader): void {
    this.#leaders.add(leader);
  }

  /** Must not be called while a replica processes a Ready. */
  send(): void {
    for (const leader of this.#leaders) {
      this.#leaders.delete(leader);
      leader.sendCommitNotices();
    }
  }

  /** Sends them later in this turn of the event loop. */
  sendSoon(): void {
    if (this.#isScheduled || this.#leaders.size === 0) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.send();
    });
  }
}
