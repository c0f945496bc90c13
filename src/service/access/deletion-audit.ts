import { onAbort } from "../../base/abortable.ts";
import type { Clock, Logger } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { Deletion, RequestContext } from "../context.ts";
import { fieldsOf } from "./audit-log.ts";

/** A caller's first deletion in a topic is logged at once. Its further ones within this time share one entry. */
const PERIOD_MS = 60_000;

/** Beyond this many tallies in a period, further end users share one for each topic, because anybody may be able to sign up. */
const TALLIES_MAX = 100;

interface Tally extends Deletion {
  readonly caller: string;
  /** The keys that no entry has counted yet. */
  keyCount: number;
  jobCount: number;
}

/** The audit log's entries for deletions. They never name a key, which the log would keep after its erasure. */
export class DeletionAudit {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #tallies = new Map<string, Tally>();

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** See `Guard.deletes`. */
  note(context: RequestContext, deletion: Deletion, writing: Promise<unknown>): void {
    const add = (outcome: string) => this.#add(context, deletion, outcome);
    writing.then(
      () => add("done"),
      (thrown: unknown) => {
        if (thrown instanceof ProglogError && thrown.metadata["outcome"] === "unknown")
          add("unknown");
      },
    );
  }

  #add(context: RequestContext, deletion: Deletion, outcome: string): void {
    const { deed, topic, keyCount, jobCount = 0 } = deletion;
    const idOf = (caller: string) => `${deed} ${topic} ${caller}`;
    const { access, server, writer = "unknown" } = context;
    const isOneOfMany =
      access.endUser !== undefined &&
      this.#tallies.size >= TALLIES_MAX &&
      !this.#tallies.has(idOf(writer));
    const caller = isOneOfMany ? "other end users" : writer;
    const known = this.#tallies.get(idOf(caller));
    if (known !== undefined) {
      known.keyCount += keyCount;
      known.jobCount += jobCount;
      return;
    }
    this.#logger.info(deed, {
      ...fieldsOf(context),
      caller,
      topic,
      ...countsOf(deletion),
      outcome,
    });
    this.#tallies.set(idOf(caller), { deed, caller, topic, keyCount: 0, jobCount: 0 });
    if (this.#tallies.size === 1) this.#beginPeriod(server.draining);
  }

  /** A period also ends when the server stops, so that no count is lost. */
  #beginPeriod(draining: AbortSignal): void {
    let unsubscribe: (() => void) | undefined;
    const end = () => {
      cancel();
      unsubscribe?.();
      for (const { deed, caller, topic, ...counts } of this.#tallies.values())
        if (counts.keyCount + counts.jobCount > 0)
          this.#logger.info(deed, { caller, topic, ...countsOf(counts) });
      this.#tallies.clear();
    };
    const cancel = this.#clock.schedule(PERIOD_MS, end);
    unsubscribe = onAbort(draining, end);
  }
}

function countsOf({ keyCount, jobCount = 0 }: Pick<Deletion, "keyCount" | "jobCount">) {
  return { keyCount, ...(jobCount > 0 && { jobCount }) };
}
