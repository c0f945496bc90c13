import type { Clock } from "../../base/environment.ts";
import { MIB } from "../../base/units.ts";
import type { CutState } from "../../topics/transactions/cut.ts";
import { textOf } from "../../topics/transactions/table.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { CutCapture } from "./cut-capture.ts";
import type { RequestOf, ResponseOf } from "./messages.ts";

/** A cut that nobody reads for this time is freed. */
const IDLE_MS_MAX = 60_000;

/** Beyond either limit, a cut evicts the others. One cut is bounded by the budgets of the states that it copies. */
const CUTS_MAX = 16;
const COPIED_BYTES_MAX = 16 * MIB;

const PIECE_BYTES = MIB;

interface CapturedCut {
  /** By name. */
  readonly partitions: Map<string, CutCapture>;
  /** The keys of the open transactions that are in the cut; undefined until they are known. */
  committed: ReadonlySet<string> | undefined;
  cancelExpiry: () => void;
}

/** The states that this server has captured for cuts, until they are read. */
export class CapturedCuts {
  readonly #clock: Clock;
  /** The one that was used last comes last. */
  readonly #cuts = new Map<number, CapturedCut>();
  #copiedBytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(
    cutId: number,
    topics: readonly LocalReplica[],
    moment: Pick<CutState, "timeUs" | "topicsMade">,
  ): void {
    const onCopy = (addedBytes: number) => {
      this.#copiedBytes += addedBytes;
      if (addedBytes > 0) this.#evictFor(cutId);
    };
    this.#free(cutId);
    const partitions = new Map(
      topics.map((topic) => [topic.entry.name, new CutCapture(topic, moment, onCopy)]),
    );
    this.#renew(cutId, { partitions, committed: undefined, cancelExpiry() {} });
    if (this.#cuts.size > CUTS_MAX) this.#evictFor(cutId);
  }

  resolve({ cutId, committed, names }: RequestOf<"resolve">): void {
    const cut = this.#cuts.get(cutId);
    if (cut === undefined) return;
    cut.committed = new Set(committed.map(textOf));
    const wanted = new Set(names);
    this.#free(
      cutId,
      [...cut.partitions.keys()].filter((name) => !wanted.has(name)),
    );
  }

  read({ cutId, name, position }: RequestOf<"read">): ResponseOf<"read"> {
    const cut = this.#cuts.get(cutId);
    const partition = cut?.partitions.get(name);
    if (cut?.committed === undefined || partition === undefined) return undefined;
    const { committed } = cut;
    const whole = partition.resolve((key) => committed.has(textOf(key)));
    this.#renew(cutId, cut);
    if (position + PIECE_BYTES >= whole.length) this.#free(cutId, [name]);
    // A view would let a slow caller keep the whole state in memory.
    return { totalBytes: whole.length, bytes: whole.slice(position, position + PIECE_BYTES) };
  }

  close(): void {
    for (const cutId of this.#cuts.keys()) this.#free(cutId);
  }

  #renew(cutId: number, cut: CapturedCut): void {
    cut.cancelExpiry();
    cut.cancelExpiry = this.#clock.schedule(IDLE_MS_MAX, () => this.#free(cutId));
    this.#cuts.delete(cutId);
    this.#cuts.set(cutId, cut);
  }

  #evictFor(keptId: number): void {
    for (const cutId of this.#cuts.keys()) {
      if (this.#cuts.size <= CUTS_MAX && this.#copiedBytes <= COPIED_BYTES_MAX) return;
      if (cutId !== keptId) this.#free(cutId);
    }
  }

  /** @param names default: all partitions */
  #free(cutId: number, names?: Iterable<string>): void {
    const cut = this.#cuts.get(cutId);
    if (cut === undefined) return;
    for (const name of names ?? cut.partitions.keys()) {
      cut.partitions.get(name)?.free();
      cut.partitions.delete(name);
    }
    if (cut.partitions.size > 0) return;
    cut.cancelExpiry();
    this.#cuts.delete(cutId);
  }
}
