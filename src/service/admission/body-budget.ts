import type { Caller } from "../../access/caller.ts";
import type { Budget } from "../../base/budget.ts";
import { ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { SMALL_HOLD_BYTES } from "../limits.ts";
import type { Connection } from "../origin.ts";

/** Whether the process is about to run out of memory. */
export interface Pressure {
  readonly isHigh: boolean;
}

/** Under high pressure, a budget is this many times smaller. A request of the largest size still fits. */
const PRESSURE_DIVISOR = 3;

/** A caller with at most this much in flight is light: it has not filled the budget, and is the last to be refused. */
const LIGHT_CALLER_BYTES = 2 * MIB;

/** Light callers that together hold more than this part of a budget are treated like any other. */
const LIGHT_CALLERS_PART = 1 / 8;

/** The bytes of all connections of one caller. */
interface CallerTotal {
  bytes: number;
}

const PRESSURE_ADVICE =
  "the server is almost out of memory, so retry after a delay, or give it more memory";

/** Bytes of requests that were received and are not processed yet: of all calls, and of each connection. */
export class BodyBudgets {
  readonly budget: Budget;
  readonly connectionPart: number;
  /** Bytes of all callers that have at most {@link LIGHT_CALLER_BYTES} each. */
  lightBytes = 0;
  readonly #connections = new WeakMap<Connection, BodyBudget>();
  readonly #callers = new WeakMap<Caller, CallerTotal>();
  readonly #pressure: Pressure | undefined;

  constructor(budget: Budget, connectionPart: number, pressure?: Pressure) {
    this.budget = budget;
    this.connectionPart = connectionPart;
    this.#pressure = pressure;
  }

  get bytes(): number {
    return this.budget.bytes;
  }

  get bytesMax(): number {
    return this.budget.bytesMax;
  }

  /** The part of {@link bytesMax} for which the process has memory now. */
  get usableBytes(): number {
    return this.#pressure?.isHigh ? Math.ceil(this.bytesMax / PRESSURE_DIVISOR) : this.bytesMax;
  }

  /** @param caller a connection with several callers counts for the first */
  of(connection: Connection, caller?: Caller): BodyBudget {
    let budget = this.#connections.get(connection);
    if (budget === undefined) {
      budget = new BodyBudget(this, undefined, undefined, caller && this.#totalOf(caller));
      this.#connections.set(connection, budget);
    }
    return budget;
  }

  #totalOf(caller: Caller): CallerTotal {
    const total = this.#callers.get(caller) ?? { bytes: 0 };
    this.#callers.set(caller, total);
    return total;
  }
}

/**
 * The bytes of the calls of one connection. They may use a part of what is free. With one half, a single connection
 * can use a third of the total, two use a half, and a hundred leave a fiftieth: enough for small requests of all
 * others.
 */
export class BodyBudget {
  readonly budget: Budget;
  readonly owner = "clients";
  readonly #all: BodyBudgets;
  readonly #whose: string;
  readonly #bytesMax: number;
  readonly #caller: CallerTotal | undefined;
  #bytes = 0;

  /** @param whose follows "requests" in errors. An end user has one budget for all of its connections */
  constructor(
    all: BodyBudgets,
    whose = "on this connection",
    bytesMax = all.bytesMax,
    caller?: CallerTotal,
  ) {
    this.budget = all.budget;
    this.#all = all;
    this.#whose = whose;
    this.#bytesMax = bytesMax;
    this.#caller = caller;
  }

  /**
   * @param part of the budget for all connections, beyond which these bytes are too many, unless their caller is light
   * @returns RATE_LIMITED when there are too many; they are counted anyway
   */
  add(byteCount: number, part = 1): ProglogError | undefined {
    const all = this.#all;
    this.#count(byteCount);
    const isLight = this.#isLight;
    const allBytesMax = isLight ? all.bytesMax : part * all.bytesMax;
    if (all.bytes > allBytesMax) return tooMany(all.bytes, "to this server", allBytesMax);
    const usableBytes = Math.floor(part * all.usableBytes);
    if (all.bytes > usableBytes && !isLight)
      return tooMany(all.bytes, "to this server", usableBytes, PRESSURE_ADVICE);
    const partBytes = Math.floor(all.connectionPart * (all.bytesMax - all.bytes));
    const bytesMax = Math.min(partBytes, this.#bytesMax);
    if (this.#bytes <= bytesMax) return undefined;
    const otherBytes = all.bytes - this.#bytes;
    const isCrowded = partBytes < this.#bytesMax && otherBytes > this.#bytes;
    const advice = isCrowded
      ? `other connections use ${otherBytes} of the server's ${all.bytesMax} bytes, so retry after a delay, or raise --memory-limit`
      : undefined;
    return tooMany(this.#bytes, this.#whose, bytesMax, advice);
  }

  /**
   * Whether a client that can be made to wait may send this much more. That leaves room for those that cannot, also in
   * the queue of proposals, which refuses appends well before this budget is full.
   */
  hasSpareRoom(byteCount: number): boolean {
    const { bytes, usableBytes: bytesMax } = this.#all;
    const ownBytesMax = Math.min(bytesMax / 8, this.#bytesMax / 2);
    return bytes + byteCount <= bytesMax / 4 && this.#bytes + byteCount <= ownBytesMax;
  }

  release(byteCount: number): void {
    this.#count(-byteCount);
  }

  /** Small requests, such as heartbeats, and those of callers with little in flight may use the whole budget. */
  get #isLight(): boolean {
    if (this.#bytes <= SMALL_HOLD_BYTES) return true;
    if (this.#caller === undefined || this.#caller.bytes > LIGHT_CALLER_BYTES) return false;
    return this.#all.lightBytes <= LIGHT_CALLERS_PART * this.#all.bytesMax;
  }

  #count(byteCount: number): void {
    this.budget.add(this.owner, byteCount);
    this.#bytes += byteCount;
    const caller = this.#caller;
    if (caller === undefined) return;
    this.#all.lightBytes -= lightBytesOf(caller);
    caller.bytes += byteCount;
    this.#all.lightBytes += lightBytesOf(caller);
  }
}

function lightBytesOf({ bytes }: CallerTotal): number {
  return bytes <= LIGHT_CALLER_BYTES ? bytes : 0;
}

function tooMany(
  bytes: number,
  whose: string,
  bytesMax: number,
  advice = "wait for responses before sending more",
): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot accept the request: ${bytes} bytes of requests ${whose} are in flight, and the limit is ${bytesMax}; ${advice}`,
    { metadata: { bodyBytes: bytes, bodyBytesMax: bytesMax } },
  );
}
