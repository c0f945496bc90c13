import type { Budget } from "../../base/budget.ts";
import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import type { RequestContext, ServerContext } from "../context.ts";
import { ANONYMOUS_CALLS_PART } from "../limits.ts";
import { BodyAccounts } from "./body-account.ts";
import { CallAccount } from "./call-account.ts";
import type { EndUser } from "./end-users.ts";
import type { ItemBudgets } from "./item-hold.ts";
import { Pacer } from "./pacer.ts";
import { PausingIntake } from "./pausing-intake.ts";
import { ownerOf, type RequestMemory } from "./request-memory.ts";
import { ResponseBudget } from "./response-budget.ts";

/** When requests with this much memory for items have begun in one turn of the event loop, the next ones wait. */
const TURN_ITEM_BYTES = 512 * KIB;

/** A kind of caller, as the prefix of the names of its budgets. */
type Prefix = "" | "anonymous_";

/** The open calls of one kind of caller, and their memory. */
export class CallPool {
  readonly bodies: BodyAccounts;
  readonly items: ItemBudgets;
  readonly responses: ResponseBudget;
  readonly intake: PausingIntake;
  readonly forwardedIntake: PausingIntake;
  readonly #calls: Budget;
  readonly #accounts = new WeakMap<object, CallAccount>();
  readonly #callsMax: number;
  readonly #streamsMax: number;
  /** Follows "calls" in errors. */
  readonly #whose: string;
  callCount = 0;
  #streamCount = 0;

  /** @param queued see {@link PausingIntake} */
  constructor(
    memory: RequestMemory,
    { clock, limits }: ServerContext,
    prefix: Prefix,
    queued: BodyAccounts | undefined,
  ) {
    this.intake = new PausingIntake(memory[`${prefix}large_requests`], queued);
    this.forwardedIntake = new PausingIntake(memory[`${prefix}forwarded_large_requests`], queued);
    this.bodies = new BodyAccounts(memory[`${prefix}requests`], limits.connectionBodyPart);
    this.items = itemBudgetsOf(memory, prefix, clock);
    this.responses = new ResponseBudget(memory[`${prefix}responses`], limits.stuckMs, clock);
    this.#calls = memory[`${prefix}calls`];
    const partOf = (countMax: number) =>
      prefix === "" ? countMax : Math.max(1, Math.floor(ANONYMOUS_CALLS_PART * countMax));
    this.#callsMax = partOf(limits.callsMax);
    this.#streamsMax = partOf(limits.streamsMax);
    this.#whose = prefix === "" ? "" : " for anonymous callers";
  }

  /** The account of the call's end user, or else of its connection. */
  accountOf(context: RequestContext, user: EndUser | undefined): CallAccount {
    const key = user ?? context.origin.connection;
    let account = this.#accounts.get(key);
    if (account === undefined) {
      const holder = {
        owner: ownerOf(context.access),
        isEndUser: user !== undefined,
        whose: this.#whose,
      };
      account = new CallAccount(this.#calls, holder);
      this.#accounts.set(key, account);
    }
    return account;
  }

  /** @throws RATE_LIMITED */
  checkRoom(isStreaming: boolean): void {
    if (this.callCount >= this.#callsMax) throw tooMany("call", this.#whose, this.#callsMax);
    if (isStreaming && this.#streamCount >= this.#streamsMax)
      throw tooMany("stream", this.#whose, this.#streamsMax);
  }

  count(isStreaming: boolean, change: 1 | -1): void {
    this.callCount += change;
    if (isStreaming) this.#streamCount += change;
  }
}

export function itemBudgetsOf(
  memory: RequestMemory,
  prefix: Prefix | "end_user_",
  clock: Clock,
): ItemBudgets {
  return {
    served: memory[`${prefix}items`],
    forwarded: memory[`${prefix}forwarded_items`],
    waiting: memory[`${prefix}waiting_reads`],
    turns: new Pacer(clock, TURN_ITEM_BYTES),
  };
}

export function tooMany(what: "call" | "stream", whose: string, max: number): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot start the call: the server has reached its limit of ${max} open ${what}s${whose}; retry after a delay`,
    { metadata: { [`${what}CountMax`]: `${max}` } },
  );
}
