import type { Edit } from "../../../support/edited-sources.ts";

const MACHINE = "src/topics/partition-machine.ts";

/** Faults that the product has had. The seeds of CI must find each. */
export const REPLICA_MUTANTS: Readonly<Record<string, readonly Edit[]>> = {
  // Up to version 0.18.0, only a copy behind a gap was cut off, and an entry skipped the offsets that the log had.
  "applies entries over an unfinished copy": [
    [
      MACHINE,
      "return !this.#received.isUnfinished && ",
      "return this.#received.firstOffset === 0 && ",
    ],
    [
      MACHINE,
      "if (!this.#received.isUnfinished) return;",
      "if (this.#received.firstOffset === 0) return;",
    ],
    [
      MACHINE,
      "if (this.#received.isUnfinished) return false;",
      "if (this.#received.firstOffset > 0) return false;",
    ],
    [MACHINE, 'assert(this.canCapture, "An entry would', 'assert(true, "An entry would'],
    [MACHINE, "accepted.release();", "$& if (this.canCapture) this.#received.adopt();"],
    [
      "src/storage/log.ts",
      'assert(batch.firstOffset === offset, "Cannot append',
      `if (offset >= batch.firstOffset + batch.count) return offset;
      if (offset > batch.firstOffset) {
        const runs = runsOf(batch);
        return this.append(runs ? batchOfRuns(framesBetween(runs, offset)) : ordinaryFramesFrom(batch, offset));
      }
      $&`,
    ],
  ],
};

/** Faults that only a replica of an earlier release reveals. */
export const RELEASE_MUTANTS: Readonly<Record<string, readonly Edit[]>> = {
  // Version 0.20.0 did this.
  "shortens a lease at every feature level": [
    ["src/topics/groups/renewals.ts", "groups.hasLevel(LEVELS.shortenedLeases)", "true"],
  ],
};
