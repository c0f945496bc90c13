import type { Logger } from "../../base/environment.ts";
import { topicOfName } from "../../base/partitions.ts";
import { countBlocking } from "../groups/dead-letters/listing.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import { identityAt } from "./job-locator.ts";
import type { LedGroups } from "./led-groups.ts";

/** Each message is logged at most once in this time for a consumer group. */
const PAUSE_MS = 60_000;

type Subject = "blocked" | "full";

/** What has been logged about one consumer group. */
interface Reported {
  readonly atMs: Partial<Record<Subject, number>>;
  blockingOffset: number;
}

/** Writes the leader's log entries about the dead letters of one partition. They quote no key, because no erasure reaches a log. */
export class DeadLetterReporter {
  readonly #led: LedGroups;
  readonly #logger: Logger;
  readonly #reported = new WeakMap<GroupState, Reported>();

  constructor(led: LedGroups, logger: Logger) {
    this.#led = led;
    this.#logger = logger;
  }

  /** Names the latest dead letter that blocks a key, unless that has been done. */
  changed({ name, state }: Group): void {
    const letter = state.lastBlockingLetter;
    if (letter === undefined || this.#of(state).blockingOffset === letter.offset) return;
    if (!this.#takeTurn(state, "blocked")) return;
    const { offset } = letter;
    this.#of(state).blockingOffset = offset;
    const { topic } = this.#led;
    const fields = { topic, group: name, offset, blockedKeyCount: countBlocking(state) };
    const naming = identityAt(this.#led, offset).catch((error) => this.#led.attemptFailed(error));
    void naming.then((job) => {
      const target =
        job === undefined ? `${topic} ${name} ${offset}` : `${topicOfName(topic)} ${name} ${job}`;
      const remedy = `Run proglog job retry ${target}, or job cancel. To let keys continue, run queue update with --after-dead-letter continue`;
      this.#logger.warn("A dead letter blocks the later records of its key", {
        ...fields,
        ...(job !== undefined && { job }),
        remedy,
      });
    });
  }

  full({ name, state }: Group): void {
    if (!this.#takeTurn(state, "full")) return;
    const fields = { topic: this.#led.topic, group: name, deadLetterCount: state.deadLetterCount };
    this.#logger.error(
      "A consumer group has stopped because its dead letters fill their memory",
      fields,
    );
  }

  /** Must be called right after a trim was applied. */
  trimmed(): void {
    const { topic, table, isLed } = this.#led;
    for (const { name: group, state } of isLed ? table.all() : []) {
      const deadLetterCount = state.lastTrimmedLetters;
      if (deadLetterCount === 0) continue;
      this.#logger.warn("Retention or a trim has removed dead letters", {
        topic,
        group,
        deadLetterCount,
      });
    }
  }

  #takeTurn(state: GroupState, subject: Subject): boolean {
    const { atMs } = this.#of(state);
    const nowMs = this.#led.clock.monotonicMs();
    if (nowMs - (atMs[subject] ?? Number.NEGATIVE_INFINITY) < PAUSE_MS) return false;
    atMs[subject] = nowMs;
    return true;
  }

  #of(state: GroupState): Reported {
    const reported = this.#reported.get(state) ?? { atMs: {}, blockingOffset: -1 };
    this.#reported.set(state, reported);
    return reported;
  }
}
