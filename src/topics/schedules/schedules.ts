/*
 * The registration of a schedule (ADR 70). The server stores definitions, and the libraries' schedulers append the jobs.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `service/schedules.ts` | A scheduler's periodic call reaches the leader of the schedule's partition. |
 * | 2 | this file | The leader proposes the definition if it would change the stored schedule. |
 * | 3 | `table.ts` | Every replica applies it. |
 * | 4 | `status.ts` | The response describes the stored schedule, which tells a scheduler whether it is superseded. |
 */
import type { Clock } from "../../base/environment.ts";
import { assert } from "../../base/errors.ts";
import { type ScheduleStatus, statusOf } from "./status.ts";
import {
  afterRegistration,
  type Definition,
  isSameDefinition,
  memoryBytesOf,
  type Occurrence,
  type Registration,
  type ScheduleOutcome,
  type ScheduleTable,
} from "./table.ts";

/** Schedulers register every 20 seconds. A definition that nobody has registered for this long is no longer in use. */
const SILENCE_MS = 60_000;

type ScheduleCommand =
  | ({ readonly kind: "register-schedule" } & Registration)
  | { readonly kind: "delete-schedule"; readonly name: string };

interface ScheduleHost {
  readonly clock: Clock;
  /** @throws if the topic cannot be read */
  table(): ScheduleTable;
  term(): number;
  /** Called before the table changes, and grows by so many bytes. @throws FEATURE_LEVEL_LOW, SCHEDULE_LIMIT */
  admit(bytes: number): void;
  propose(command: ScheduleCommand): Promise<ScheduleOutcome>;
}

/** The schedules of one partition, as its leader serves them. The caller confirms the leadership first. */
export class Schedules {
  readonly #host: ScheduleHost;
  /**
   * When each stored definition was last registered, by the monotonic clock. It is not replicated, so a new leader counts
   * from the first call for that schedule.
   */
  readonly #heardMs = new Map<string, number>();
  #term = 0;

  constructor(host: ScheduleHost) {
    this.#host = host;
  }

  list(after: string, limit: number): ScheduleStatus[] {
    const nowUs = this.#host.clock.wallUs();
    const all = this.#host.table().all();
    const page = all.filter(({ name }) => name > after).slice(0, limit);
    return page.map((schedule) => statusOf(schedule, nowUs));
  }

  /**
   * Proposes nothing unless something changes.
   * @param findLatest reads the log, which can have an occurrence from before the definition was stored or backed up
   * @returns the stored schedule, which has another definition if this one is superseded
   */
  async register(
    definition: Definition,
    findLatest: () => Promise<Occurrence | undefined>,
  ): Promise<ScheduleStatus> {
    const { clock, table, term, admit, propose } = this.#host;
    const { name } = definition;
    if (this.#term !== term()) this.#heardMs.clear();
    this.#term = term();
    const found = this.#heardMs.has(name) ? undefined : await findLatest();
    const nowMs = clock.monotonicMs();
    const registration = {
      ...definition,
      startTimeUs: Math.min(definition.startTimeUs, Math.floor(clock.wallUs())),
      found,
      mayRevert: nowMs - (this.#heardMs.get(name) ?? nowMs) >= SILENCE_MS,
    };
    let schedule = table().get(name);
    const expected = afterRegistration(schedule, registration);
    // This precedes the proposal, so that a concurrent call cannot take the new definition for an unused one.
    if (this.#heardMs.has(name) && isSameDefinition(expected, definition))
      this.#heardMs.set(name, nowMs);
    if (expected !== schedule) {
      admit(memoryBytesOf(expected) - memoryBytesOf(schedule));
      ({ schedule } = await propose({ kind: "register-schedule", ...registration }));
    }
    assert(schedule !== undefined, "A registration has stored no schedule");
    if (!this.#heardMs.has(name)) this.#heardMs.set(name, nowMs);
    return statusOf(schedule, clock.wallUs());
  }

  /** @returns false if there is no such schedule */
  async delete(name: string): Promise<boolean> {
    if (this.#host.table().get(name) === undefined) return false;
    const { schedule } = await this.#host.propose({ kind: "delete-schedule", name });
    this.#heardMs.delete(name);
    return schedule !== undefined;
  }
}
