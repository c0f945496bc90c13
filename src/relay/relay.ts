import { Backoff } from "../base/backoff.ts";
import { CommandError, EXIT } from "../base/command-errors.ts";
import { waitFor } from "../base/wait.ts";
import { WEB_RANDOM } from "../client-core/random.ts";
import { ActiveRelay, type RelayOptions, WAIT_MS_MAX } from "./active-relay.ts";
import { type DatabaseAddress, hostsOf } from "./database-address.ts";
import { Outbox } from "./outbox.ts";
import { ServerWatch } from "./server-watch.ts";
import { DatabaseError, Session } from "./session.ts";

/** How often the server and the table are checked, unless the timeout is short. */
const CHECK_MS = 5_000;

/** The relay is not ready if a round, or a check of the server, is overdue by this much. */
const STALL_MS = 10_000;

/** A standby tries to take the lock several times within this period. */
const TAKEOVER_MS = 3 * WAIT_MS_MAX;

export interface RelayStatus {
  /** Why it cannot relay. Undefined if it does, or could take over. */
  readonly problem: string | undefined;
  /** It holds the lock, and its loop is running. */
  readonly isActive: boolean;
  readonly appendedCount: number;
  /** Undefined while the table cannot be read. */
  readonly differenceCount: number | undefined;
}

/** Connects, stands by until it has the lock, and relays. It starts over after every failure of the database. */
export class Relay {
  readonly #address: DatabaseAddress;
  readonly #table: string;
  readonly #options: RelayOptions;
  readonly #source: string;
  /** How long a silence or an error may last. */
  readonly #patienceMs: number;
  readonly #checkMs: number;
  readonly #ended = new AbortController();
  readonly #server: ServerWatch;
  readonly #backoff = new Backoff(WEB_RANDOM);
  /** What the last round of the current session has found. */
  #round:
    | { readonly atMs: number; readonly outbox: Outbox; readonly active?: ActiveRelay }
    | undefined;
  #hasStarted = false;
  /** The time of the first error of access or setup since the last round. */
  #refusedSinceMs: number | undefined;
  #appendedCount = 0;
  #lastState = "";
  #lastAdvice: string | undefined;

  constructor(address: DatabaseAddress, table: string, options: RelayOptions) {
    const hosts = hostsOf(address).map(({ host, port }) => `${host}:${port}`);
    this.#address = address;
    this.#table = table;
    this.#options = options;
    this.#source = `${table} at ${hosts.join(", ")}`;
    this.#patienceMs = Math.max(Math.ceil(options.timeoutMs), 3 * WAIT_MS_MAX);
    this.#checkMs = Math.min(CHECK_MS, this.#patienceMs / 3);
    this.#server = new ServerWatch(options, this.#checkMs, this.#ended.signal);
  }

  get status(): RelayStatus {
    const round = this.#round;
    const isStalled = round !== undefined && this.#hasLasted(round.atMs, STALL_MS);
    const { isServing, reachedMs } = this.#server;
    let problem: string | undefined;
    if (round === undefined) problem = "cannot use the database";
    else if (isStalled) problem = "stalled";
    else if (!isServing || this.#hasLasted(reachedMs, this.#checkMs + STALL_MS)) {
      problem = "cannot use proglog";
    } else if (this.#hasLasted(round.active?.failingSinceMs, this.#checkMs)) {
      problem = "all appends fail";
    }
    return {
      problem,
      isActive: round?.active !== undefined && !isStalled,
      appendedCount: this.#appendedCount,
      differenceCount: round?.outbox.differenceCount,
    };
  }

  /** Runs until it is stopped. @throws {CommandError} for an error of access or setup, at the start or if it lasts */
  async run(): Promise<void> {
    const { clock, stop } = this.#options;
    while (!stop.aborted) {
      const pauseMs = await this.#runSession().catch((error) => this.#onFailure(error));
      await waitFor(clock, pauseMs, stop);
    }
  }

  /** Ends the checks of the server. */
  close(): void {
    this.#ended.abort();
  }

  /** Closing the session releases the lock. @returns how long to wait before the next one */
  async #runSession(): Promise<number> {
    const session = await Session.open(this.#address, this.#patienceMs);
    try {
      const outbox = await Outbox.open(session, this.#table);
      this.#hasStarted = true;
      this.#reportDifferences(outbox);
      return (await this.#standBy(outbox)) ? await this.#relay(outbox) : 0;
    } finally {
      session.close();
    }
  }

  /** @returns true when it has the lock, and false when it is stopped */
  async #standBy(outbox: Outbox): Promise<boolean> {
    const { clock, stop } = this.#options;
    await waitFor(clock, WAIT_MS_MAX, stop, this.#server.firstCheck);
    for (let comparedMs = clock.monotonicMs(); !stop.aborted;) {
      if (this.#hasLasted(comparedMs, this.#checkMs)) comparedMs = await this.#compare(outbox);
      const { isServing, fault } = this.#server;
      if (isServing) {
        if (await outbox.tryLock()) return true;
        this.#report(`Standing by: another relay is active for ${this.#source}`);
      } else {
        this.#checkCredentials();
        if (fault !== undefined) this.#report(`Waiting for proglog: ${fault.message}`);
        await outbox.confirmLock();
      }
      this.#endRound(outbox);
      await waitFor(clock, WAIT_MS_MAX, stop);
    }
    return false;
  }

  /** Relays until it is stopped, or cannot append. @returns how long to leave the lock to others */
  async #relay(outbox: Outbox): Promise<number> {
    const { clock, stop } = this.#options;
    this.#report(`Relaying ${this.#source}`);
    this.#backoff.relax();
    const active = new ActiveRelay(outbox, this.#options);
    try {
      for (let comparedMs = clock.monotonicMs(); !stop.aborted;) {
        this.#appendedCount += await active.step();
        this.#endRound(outbox, active);
        if (this.#hasLasted(this.#server.fault?.sinceMs, this.#patienceMs)) return 0;
        if (!this.#hasLasted(comparedMs, this.#checkMs)) continue;
        comparedMs = await this.#compare(outbox);
        // Another relay may have a better route to the leaders, or a better token.
        const isFailing = this.#hasLasted(active.failingSinceMs, this.#patienceMs);
        if (isFailing && (await outbox.hasStandby(TAKEOVER_MS))) {
          this.#report("Leaving the table to the standby, because all appends fail");
          return TAKEOVER_MS;
        }
      }
      return 0;
    } finally {
      active.close();
      if (this.#round !== undefined) this.#round = { atMs: this.#round.atMs, outbox };
    }
  }

  #endRound(outbox: Outbox, active?: ActiveRelay): void {
    this.#round = { atMs: this.#options.clock.monotonicMs(), outbox, ...(active && { active }) };
    this.#refusedSinceMs = undefined;
  }

  /** @returns the time of its end */
  async #compare(outbox: Outbox): Promise<number> {
    await outbox.compare();
    this.#reportDifferences(outbox);
    return this.#options.clock.monotonicMs();
  }

  /** Exits, so that a supervisor starts the relay with the current secret. */
  #checkCredentials(): void {
    const { fault } = this.#server;
    if (fault?.isRefusal && this.#hasLasted(fault.sinceMs, this.#patienceMs)) {
      throw new CommandError(fault.message, { exitCode: EXIT.notAllowed });
    }
  }

  /** @returns how long to wait before the next session */
  #onFailure(error: unknown): number {
    if (!(error instanceof DatabaseError)) throw error;
    this.#round = undefined;
    const message = `Cannot use ${this.#source}: ${error.message}`;
    if (error.problem !== undefined) {
      this.#refusedSinceMs ??= this.#options.clock.monotonicMs();
      if (!this.#hasStarted || this.#hasLasted(this.#refusedSinceMs, this.#patienceMs)) {
        const exitCode = error.problem === "access" ? EXIT.notAllowed : EXIT.failed;
        throw new CommandError(message, { exitCode });
      }
    }
    this.#report(`${message}\nRetrying`);
    return this.#backoff.nextDelayMs();
  }

  #hasLasted(sinceMs: number | undefined, durationMs: number): boolean {
    return sinceMs !== undefined && this.#options.clock.monotonicMs() - sinceMs >= durationMs;
  }

  #report(state: string): void {
    if (state !== this.#lastState) this.#options.say(state);
    this.#lastState = state;
  }

  #reportDifferences({ advice }: Outbox): void {
    if (advice === this.#lastAdvice) return;
    this.#lastAdvice = advice;
    if (advice === undefined) this.#options.say(`The table ${this.#source} has been repaired`);
    else this.#options.say(`Warning: ${this.#source} differs from the expected table. ${advice}`);
  }
}
