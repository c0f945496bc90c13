/** A client is current while it has completed a record that was sent at most this long ago. */
const LAG_MS_MAX = 2_500;
/** A client has recovered when it has been current for this long. */
const STEADY_MS = 4_000;

export interface Counts {
  /** Records for which the producer reported an error. */
  readonly failed: number;
  /** Acknowledged records that a recovered reader did not receive. It is null if no reader recovered. */
  readonly lost: number | null;
  /** Records that were seen at more than one offset. It is null if no reader recovered. */
  readonly duplicated: number | null;
  /** Deliveries of an offset that the reader had already received. */
  readonly redelivered: number;
}

class Client {
  /** When each value was first completed, in the order of time. */
  readonly completedMs = new Map<string, number>();
  readonly deliveries = new Set<string>();
  newestSentMs = Number.NEGATIVE_INFINITY;
  currentSinceMs = 0;

  isCurrent(nowMs: number): boolean {
    return nowMs - this.newestSentMs <= LAG_MS_MAX;
  }

  isSteady(nowMs: number): boolean {
    return this.isCurrent(nowMs) && nowMs - this.currentSinceMs >= STEADY_MS;
  }
}

/** Derives pauses and counts from the output of one application. It ignores the records of the others. */
export class Progress {
  readonly #clients: ReadonlyMap<string, Client>;
  readonly #sentMs = new Map<string, number>();
  readonly #offsets = new Map<string, Set<string>>();
  #failed = 0;
  #redelivered = 0;

  /** @param roles `producer` and the readers */
  constructor(roles: readonly string[]) {
    this.#clients = new Map(roles.map((role) => [role, new Client()]));
  }

  record(line: string, nowMs: number): void {
    const [event = "", value = "", offset = ""] = line.split(" ");
    if (event === "sent") this.#sentMs.set(value, nowMs);
    if (event === "failed") this.#failed += 1;
    const [client, sentMs] = [this.#clients.get(event), this.#sentMs.get(value)];
    if (client === undefined || sentMs === undefined) return;
    if (event !== "producer") {
      this.#offsets.set(value, (this.#offsets.get(value) ?? new Set<string>()).add(offset));
      if (client.deliveries.has(line)) this.#redelivered += 1;
      client.deliveries.add(line);
    }
    if (client.completedMs.has(value)) return;
    client.completedMs.set(value, nowMs);
    if (!client.isCurrent(nowMs)) client.currentSinceMs = nowMs;
    client.newestSentMs = Math.max(client.newestSentMs, sentMs);
  }

  isSteady(nowMs: number): boolean {
    return [...this.#clients.values()].every((client) => client.isSteady(nowMs));
  }

  /** @returns the longest time since `faultMs` without a new record, or null if the client has not recovered */
  longestPauseMs(role: string, faultMs: number, nowMs: number): number | null {
    const client = this.#clients.get(role);
    if (!client?.isSteady(nowMs)) return null;
    const times = [...client.completedMs.values(), nowMs].filter((ms) => ms >= faultMs);
    return Math.max(...times.map((ms, at) => ms - (times[at - 1] ?? faultMs)));
  }

  counts(nowMs: number): Counts {
    const readers = [...this.#clients].flatMap(([role, client]) =>
      role !== "producer" && client.isSteady(nowMs) ? client : [],
    );
    // The latest records may still be on their way.
    const lost = [...(this.#clients.get("producer")?.completedMs ?? [])].filter(
      ([value, ms]) =>
        ms < nowMs - LAG_MS_MAX && readers.some(({ completedMs }) => !completedMs.has(value)),
    );
    const duplicated = [...this.#offsets.values()].filter(({ size }) => size > 1);
    return {
      failed: this.#failed,
      lost: readers.length === 0 ? null : lost.length,
      duplicated: readers.length === 0 ? null : duplicated.length,
      redelivered: this.#redelivered,
    };
  }
}
