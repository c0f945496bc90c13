import type { Edit } from "../../../support/edited-sources.ts";
import type { FocusName } from "./focus.ts";

const MACHINE = "src/topics/replica/partition-machine.ts";
const CLEANER = "src/topics/cleanup/cleaner.ts";
const ERASER = "src/topics/erasure/key-eraser.ts";

interface Mutant {
  readonly edits: readonly Edit[];
  /** What its report says. A search continues after other violations. */
  readonly violation: RegExp;
  /** The kind of run in which most seeds find it. */
  readonly focus?: FocusName;
}

/** Faults that the product has had, or could easily have. The seeds of CI must find each. */
export const REPLICA_MUTANTS: Readonly<Record<string, Mutant>> = {
  // Up to version 0.18.0, only a copy behind a gap was cut off, and an entry skipped the offsets that the log had.
  "applies entries over an unfinished copy": {
    violation: /lacks (offset )?\d+|differ in the outcomes/,
    focus: "copies",
    edits: [
      [
        MACHINE,
        "return this.mayReplaceFiles && this.#log.hasRoom",
        "return this.#received.firstOffset === 0 && this.#log.hasRoom",
      ],
      [
        MACHINE,
        "if (!this.mayReplaceFiles) return false;",
        "if (this.#received.firstOffset > 0) return false;",
      ],
      [
        MACHINE,
        "if (!this.#received.isUnfinished) return;",
        "if (this.#received.firstOffset === 0) return;",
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
  },
  "serves erased records until its files are rewritten": {
    violation: /which is (erased|hidden)/,
    focus: "erasures",
    edits: [
      [
        "src/topics/erasure/erased-filter.ts",
        "const filtered = await this.#apply(rest, from);",
        "const filtered = run;",
      ],
    ],
  },
  "erases the records after a tombstone": {
    violation: /lacks (offset )?\d+/,
    focus: "erasures",
    edits: [[ERASER, "deleted.get(bytes, key) > after", "deleted.get(bytes, key) > 0"]],
  },
  "does not complete an interrupted overwrite": {
    violation: /corrupt|has not removed|differ at/i,
    focus: "erasures",
    edits: [["src/storage/recovery.ts", "if (files.hasRedo) await finishRedo(fs, dir);", ""]],
  },
  "keeps the erased records of its open segment": {
    violation: /which is (erased|hidden)|has not removed|differ at/,
    focus: "erasures",
    edits: [
      [
        CLEANER,
        "if (visit.compacts || visit.isForeign || visit.removed.rangeCount > 0)",
        "$& if (!visit.segments[0].isOpen)",
      ],
    ],
  },
};

/** Faults that only a replica of the previous release reveals. */
export const RELEASE_MUTANTS: Readonly<Record<string, Mutant>> = {
  "counts append times differently": {
    violation: /Release \S+ differs at index \d+ /,
    edits: [
      [
        "src/topics/state/partition-state.ts",
        "Math.max(command.clockUs, data.lastAppendTimeUs ?? 0)",
        "$& + 1",
      ],
    ],
  },
};
