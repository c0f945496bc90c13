/**
 * Sends calls straight to the leader of their partition, which saves the cluster the work of forwarding them. Both clients
 * use this rule, and docs/internals/client-routing.md describes it (ADR 92).
 *
 * The response to a forwarded call names the leader. The client then looks for that server in the background, among the
 * listed URLs and at its advertised address if the configured trust covers that. Until a health check has returned the
 * server's ID, and again after any doubt, calls take the usual route. A call for a partition of a partitioned topic
 * waits for the search instead, unless the last one has failed: most of such calls would be forwarded. The states of a server:
 *
 *                  HINTS_MIN hints, and               a probe has
 *                  the backoff has passed             returned its ID
 *        unknown  ----------------------->  sought  ----------------->  found
 *           ^                                 |                           |
 *           +------- no probe has succeeded --+                           |
 *           +------- a call has failed, or it was not used ---------------+
 */
import { Backoff, type JitterSource } from "../base/backoff.ts";
import type { Clock } from "../base/environment.ts";
import { parsePartitionName } from "../base/partitions.ts";
import { waitFor } from "../base/wait.ts";
import type { CallFailure } from "./servers.ts";

/** A program that makes fewer forwarded calls to a server gains nothing from another connection. */
const HINTS_MIN = 4;

const PROBE_MS = 2_000;
/** Probes end when the client has made no call for this time, so that they do not keep its process alive. */
const LINGER_MS = 100;
/** The delay before a server is sought again grows from the first to the second. */
const BACKOFF_MS_MIN = 1_000;
const BACKOFF_MS_MAX = 60_000;
/** A server that has not responded for this time must be found again before it gets a call. */
const UNUSED_MS = 60_000;

/** The entries that were written first are forgotten first. Each costs a few forwarded calls to learn again. */
const PARTITIONS_MAX = 10_000;
const SERVERS_MAX = 256;

const LEADER_METHODS: ReadonlySet<string> = new Set([
  "LogService/OpenProducer",
  "LogService/Produce",
  "LogService/ProduceStream",
  "LogService/GetLatest",
  "LogService/ListKeys",
  "GroupService/Receive",
  "GroupService/Settle",
  "TransactionService/Commit",
]);

/** Reasons that concern the server that was called, or the route to it. A proxy may add credentials, for example. */
export const OF_THE_SERVER: ReadonlySet<string> = new Set([
  ...["STARTING", "DRAINING", "NOT_LEADER", "DISK_FAILED", "WRONG_SERVER", "SERVER_TOO_OLD"],
  ...["CREDENTIALS_MISSING", "CREDENTIALS_INVALID", "ACCESS_DENIED", "ACCESS_UNKNOWN"],
]);
/** The same, but the call has used up its time. */
export const LATE: ReadonlySet<string> = new Set(["NO_QUORUM", "DEADLINE_EXCEEDED"]);

/** `ID@HOST:PORT`. The pattern admits nothing that could add a user, a path or a query to a URL. */
const HINT = /^([\w.-]{1,64})@((?:[\w.-]{1,253}|\[[\da-f:.]{2,45}\]):\d{1,5})$/i;

/** A server, and the URL at which it has proved to be reachable. Calls must name the ID in `proglog-server-id`. */
export interface Leader {
  readonly id: string;
  readonly url: string;
}

export interface LeadersOptions {
  /** The URLs that the user has listed. They are trusted. */
  readonly urls: readonly string[];
  /** Whether calls, with their credentials, may go to an advertised address. It is `https:` if any listed URL is. */
  readonly trusts: (url: string) => boolean;
  /** Makes a health check without a token. @returns the ID of the server, if it is serving; may reject */
  readonly identify: (url: string, signal: AbortSignal) => Promise<string | undefined>;
  readonly failureOf: (thrown: unknown) => CallFailure;
  readonly clock: Clock;
  readonly random: JitterSource;
}

/** One call or stream. Its user must call {@link end}. */
export interface Attempt {
  /** Undefined: the call takes the usual route. */
  readonly leader: Leader | undefined;
  /**
   * Reports a response, or one message of a stream.
   * @param url of the server that was called
   * @param hint the header `proglog-forwarded-to`
   */
  answered(url: string, hint: string | null): void;
  /** Reports an error. @returns true if the call had no effect, and should be made again on the usual route */
  failed(thrown: unknown): boolean;
  end(): void;
}

/** What is known about a server that a hint has named. */
interface Known {
  readonly id: string;
  readonly backoff: Backoff;
  hintCount: number;
  /** It is not sought before this time, which is infinite while it is being sought. */
  seekMs: number;
  /** Its advertised address, and the URL of the server that has named it last. */
  hint: readonly [address: string, forwarder: string];
  /** The search that is in progress. */
  seeking?: Promise<void> | undefined;
  /** True from a failed search or call until it is found again. */
  isLost?: boolean;
  found: Leader | undefined;
  heardMs: number;
}

/** Whether only a leader serves a method, such as `LogService/Produce`. Other calls always take the usual route. */
export function needsLeader(method: string): boolean {
  return LEADER_METHODS.has(method);
}

export class Leaders {
  readonly #options: LeadersOptions;
  /** The ID of each partition's leader. A partition whose calls are not forwarded on the usual route has no entry. */
  readonly #partitions = new Map<string, string>();
  readonly #servers = new Map<string, Known>();
  readonly #probes = new Set<AbortController>();
  #attemptCount = 0;
  #cancelLinger: (() => void) | undefined;

  constructor(options: LeadersOptions) {
    this.#options = options;
  }

  /** The server to which the next call goes; undefined: the usual one. @param partition its name, or that of a topic */
  leaderOf(partition: string): Leader | undefined {
    const known = this.#servers.get(this.#partitions.get(partition) ?? "");
    if (known === undefined) return undefined;
    if (this.#options.clock.monotonicMs() - known.heardMs > UNUSED_MS) known.found = undefined;
    return known.found;
  }

  /**
   * Makes a unary call at the leader if it is known, and otherwise, or if the leader cannot take it, on the usual route. A
   * call whose outcome is unknown is never repeated here.
   * @param send calls `attempt.leader`, and reports the response to the attempt
   */
  async call<T>(partition: string, send: (attempt: Attempt) => Promise<T>): Promise<T> {
    const search = this.#searchFor(partition);
    if (search !== undefined) {
      // The wait counts as a call, so that the probes continue.
      const waiting = this.begin(partition, undefined);
      await search;
      waiting.end();
    }
    for (let leader = this.leaderOf(partition); ; leader = undefined) {
      const attempt = this.begin(partition, leader);
      try {
        return await send(attempt);
      } catch (thrown) {
        if (!attempt.failed(thrown)) throw thrown;
      } finally {
        attempt.end();
      }
    }
  }

  /** @param leader from {@link leaderOf} */
  begin(partition: string, leader: Leader | undefined): Attempt {
    const known = leader && this.#servers.get(leader.id);
    this.#attemptCount += 1;
    this.#cancelLinger?.();
    return {
      leader,
      answered: (url, hint) => {
        if (known !== undefined) {
          known.heardMs = this.#options.clock.monotonicMs();
          known.backoff.reset();
        }
        if (hint !== null) this.#learn(partition, url, hint);
        else if (leader === undefined) this.#partitions.delete(partition);
      },
      failed: (thrown) => {
        if (leader === undefined) return false;
        const { reason, mayBeDone } = this.#options.failureOf(thrown);
        const isOfServer = reason === undefined || OF_THE_SERVER.has(reason);
        if (known?.found === leader && (isOfServer || LATE.has(reason))) this.#lose(known);
        return isOfServer && !mayBeDone;
      },
      end: () => {
        this.#attemptCount -= 1;
        if (this.#attemptCount > 0 || this.#probes.size === 0) return;
        this.#cancelLinger = this.#options.clock.schedule(LINGER_MS, () => this.endProbes());
      },
    };
  }

  /** Abandons the probes in flight. */
  endProbes(): void {
    for (const probe of this.#probes) probe.abort();
  }

  /** The search for the leader of a partition of a partitioned topic, if a call should wait for it. */
  #searchFor(partition: string): Promise<void> | undefined {
    const known = this.#servers.get(this.#partitions.get(partition) ?? "");
    if (known === undefined || known.isLost || this.leaderOf(partition)) return undefined;
    return parsePartitionName(partition) && this.#startSearch(known);
  }

  #startSearch(known: Known): Promise<void> {
    known.seeking ??= this.#seek(known).then(() => {
      known.seeking = undefined;
    });
    return known.seeking;
  }

  /** @param forwarder the URL of the server that has forwarded a call, and is therefore not the leader */
  #learn(partition: string, forwarder: string, hint: string): void {
    const [, id, address] = HINT.exec(hint) ?? [];
    if (id === undefined || address === undefined) return;
    const { clock, random } = this.#options;
    put(this.#partitions, partition, id, PARTITIONS_MAX);
    const known: Known = this.#servers.get(id) ?? {
      id,
      backoff: new Backoff(random, BACKOFF_MS_MIN, BACKOFF_MS_MAX),
      hintCount: 0,
      seekMs: Number.NEGATIVE_INFINITY,
      found: undefined,
      heardMs: 0,
      hint: [address, forwarder],
    };
    known.hint = [address, forwarder];
    put(this.#servers, id, known, SERVERS_MAX);
    known.hintCount += 1;
    const isDue = known.hintCount >= HINTS_MIN && clock.monotonicMs() >= known.seekMs;
    if (isDue && known.found === undefined) void this.#startSearch(known);
  }

  /** Never rejects. */
  async #seek(known: Known): Promise<void> {
    const [address, forwarder] = known.hint;
    const { clock, trusts, urls } = this.#options;
    known.seekMs = Number.POSITIVE_INFINITY;
    const scheme = urls.some((url) => url.startsWith("https:")) ? "https" : "http";
    let url: string | undefined;
    try {
      const candidates = new Set(urls);
      const advertised = originOf(`${scheme}://${address}`);
      if (advertised !== undefined && trusts(advertised)) candidates.add(advertised);
      candidates.delete(forwarder);
      url = await this.#probe(known.id, [...candidates]);
    } catch {
      // A function of the user has thrown, which counts as a refusal.
    }
    if (url === undefined) return this.#lose(known);
    known.found = { id: known.id, url };
    known.isLost = false;
    known.heardMs = clock.monotonicMs();
    known.seekMs = known.heardMs;
  }

  #lose(known: Known): void {
    known.found = undefined;
    known.isLost = true;
    known.seekMs = this.#options.clock.monotonicMs() + known.backoff.nextDelayMs();
  }

  /** @returns the first of the URLs at which the server responds in time. Never rejects */
  async #probe(id: string, urls: readonly string[]): Promise<string | undefined> {
    const { clock, identify } = this.#options;
    const probe = new AbortController();
    this.#probes.add(probe);
    const answered = new Promise<string | undefined>((resolve) => {
      const asked = urls.map(async (url) => {
        if ((await identify(url, probe.signal)) === id) resolve(url);
      });
      void Promise.allSettled(asked).then(() => resolve(undefined));
    });
    const found = await waitFor(clock, PROBE_MS, answered, probe.signal);
    probe.abort();
    this.#probes.delete(probe);
    if (this.#probes.size === 0) this.#cancelLinger?.();
    return found;
  }
}

function originOf(url: string): string | undefined {
  return URL.canParse(url) ? new URL(url).origin : undefined;
}

function put<V>(map: Map<string, V>, key: string, value: V, sizeMax: number): void {
  map.set(key, value);
  if (map.size > sizeMax) map.delete(map.keys().next().value as string);
}
