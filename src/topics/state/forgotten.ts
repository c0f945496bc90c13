import { ID_BASE_MIN } from "../definitions/id-base.ts";
import type { PartitionCommand } from "./commands.ts";

/** What decided a command and was lost with the checkpoint. */
type Forgotten =
  | "producers"
  | "fencing token"
  | "conflict window"
  | "record IDs"
  | "settings"
  | "offsets of erased copies"
  | "transactions"
  | "restore";

const RESTORE_KINDS: ReadonlySet<PartitionCommand["kind"]> = new Set([
  "restore",
  "restore-state",
  "end-restore",
  "end-restore-above",
  "end-restore-exact",
]);

/**
 * Tells which of the commands after a lost checkpoint come out as they did before, though the producers, the fencing
 * tokens and the window for conditions over keys that only it knew are forgotten. The others must not be
 * judged anew: what was acknowledged would be refused, and what was refused appended.
 */
export class ForgottenState {
  readonly #appliedIndex: number;
  /** The topic was created with `stampWriter`, which a forgotten update may have turned off. */
  readonly #wasStamping: boolean;
  readonly #erasedEnd: number;
  readonly #opened = new Set<string>();

  /**
   * @param appliedIndex last entry whose part of the state is forgotten
   * @param erasedEnd below it, the last records may be erased copies of delayed records, which `expectedNextOffset` ignores
   */
  constructor(appliedIndex: number, wasStamping = false, erasedEnd = 0) {
    this.#erasedEnd = erasedEnd;
    this.#wasStamping = wasStamping;
    this.#appliedIndex = appliedIndex;
  }

  /**
   * To be called with each command after it, in order, up to the first one that was decided by
   * something forgotten.
   *
   * @returns undefined when the command's outcome is the same without it
   */
  decided(command: PartitionCommand): Forgotten | undefined {
    if (RESTORE_KINDS.has(command.kind)) return "restore";
    if (command.kind === "open" || command.kind === "open-above")
      this.#opened.add(command.producerId);
    if (command.kind === "transaction") return "transactions";
    if (command.kind !== "append") return undefined;
    if (command.transaction !== undefined) return "transactions";
    const { producer, fencingToken, unchanged, annotations } = command;
    if (annotations !== undefined && annotations.ids.length > 0) return "record IDs";
    if (this.#wasStamping && !annotations?.isStamped) return "settings";
    const { expectedNextOffset = this.#erasedEnd } = command;
    if (expectedNextOffset < this.#erasedEnd) return "offsets of erased copies";
    if (fencingToken !== undefined) return "fencing token";
    if (unchanged !== undefined) return "conflict window";
    if (command.kafkaProducer !== undefined) return "producers";
    if (producer === undefined) return undefined;
    // Of a producer opened since then everything is known, also when the table forgets it: it does so
    // when 4,096 others were used later, and those were opened since then too, or this had ended before.
    const isLater = producer.epoch > this.#appliedIndex && producer.epoch < ID_BASE_MIN;
    const isKnown = isLater || this.#opened.has(producer.id);
    return isKnown ? undefined : "producers";
  }
}
