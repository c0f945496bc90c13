import { hasReason, ifThere, isFatal } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { Serial } from "../../base/serial.ts";
import { readJson, writeJson } from "../../storage/atomic-file.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";
import { DIFFERENCES_NAME, joinPath, TOPICS_DIR, topicDir } from "../../storage/layout.ts";
import type { LocalNode } from "../local-node.ts";
import { syncDirectory } from "../replicas/replica-files.ts";

/** Files that are read at the same time. */
const AT_ONCE = 64;

export interface OtherReplica {
  readonly nodeId: string;
  readonly replicaId: number;
}

/** Where two replicas were found to differ. */
export interface DifferencePlace {
  /** They differed after this entry. */
  readonly index: number;
  /** They still agreed after this entry. Absent if no such entry is known. */
  readonly agreedIndex?: number | undefined;
  /** The offsets at which their records differ. Absent if they are unknown, or only other outcomes differ. */
  readonly offsets?: { readonly first: number; readonly end: number } | undefined;
}

/** A known difference between the replica here and another one. */
export interface OpenCase extends DifferencePlace {
  /** Either kind of comparison may find replicas the same that differ in the other. */
  readonly subject: "records" | "outcomes";
  readonly other: OtherReplica;
  /** The members when the first difference was found. A later one may be a copy that an older version has not recorded. */
  readonly witnessIds: readonly number[];
  /** A replica that has installed a later snapshot may have copied the wrong outcome, and is no witness. */
  readonly copiedIndexMax: number;
  /** A majority of witnesses has agreed with the replica here. */
  readonly hasMajority: boolean;
}

interface ReplicaCases {
  readonly replicaId: number;
  cases: readonly OpenCase[] | "unreadable";
  /** What the file has. Undefined: there is no file. */
  saved: ReplicaCases["cases"] | undefined;
  hasWarned?: boolean;
}

/** Keeps the open cases of each replica here in its `differences.json`. An operator ends them by deleting that file. */
export class OpenCases {
  readonly #node: LocalNode;
  /** By partition. */
  readonly #byPartition = new Map<number, ReplicaCases>();
  readonly #writes = new Serial();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  get partitionIds(): number[] {
    return [...this.#byPartition.keys()];
  }

  /** Call it at a start, before any replica is opened. */
  async load(): Promise<void> {
    const { fs, journal, errors, logger } = this.#node;
    await forEachOf(journal.replicas(), AT_ONCE, async ({ partitionId, replicaId }) => {
      const path = pathOf(partitionId);
      if (!(await fs.exists(path))) return;
      const file = await readJson(fs, path).catch(errors.tolerate("attempt"));
      const found = typeof file === "object" ? file["cases"] : undefined;
      const cases = Array.isArray(found) && found.every(isCase) ? found : "unreadable";
      if (cases === "unreadable") logger.error(UNREADABLE, { file: path });
      this.#byPartition.set(partitionId, { replicaId, cases, saved: cases });
    });
  }

  get(partitionId: number, replicaId: number): ReplicaCases["cases"] {
    const held = this.#byPartition.get(partitionId);
    return held?.replicaId === replicaId ? held.cases : [];
  }

  /** The cases count at once. If they cannot be saved, {@link refresh} tries again. */
  async set(partitionId: number, replicaId: number, cases: readonly OpenCase[]): Promise<void> {
    if (JSON.stringify(cases) === JSON.stringify(this.get(partitionId, replicaId))) return;
    const known = this.#byPartition.get(partitionId);
    const held = known?.replicaId === replicaId ? known : { replicaId, cases, saved: undefined };
    held.cases = cases;
    this.#byPartition.set(partitionId, held);
    await this.#writes.run(() => this.#reconcile(partitionId));
  }

  /** Repeats failed writes, and forgets the cases of removed replicas and of deleted files. */
  async refresh(): Promise<void> {
    for (const partitionId of this.partitionIds)
      await this.#writes.run(() => this.#reconcile(partitionId));
  }

  async #reconcile(partitionId: number): Promise<void> {
    const { fs, journal, replicas, errors, listener, logger } = this.#node;
    const held = this.#byPartition.get(partitionId);
    if (held === undefined) return;
    const { replicaId, cases } = held;
    // The directory of a replica that is not open may be renamed or deleted at any time.
    const isOpen = () => replicas.get(partitionId)?.entry.replicaId === replicaId;
    if (journal.replica(replicaId) === undefined) this.#byPartition.delete(partitionId);
    if (!isOpen()) return;
    const file = pathOf(partitionId);
    try {
      if (held.saved !== undefined && !(await fs.exists(file))) {
        if (cases.length > 0) logger.warn(DISMISSED, { file });
        held.cases = [];
      } else if (cases !== held.saved && cases !== "unreadable") {
        await this.#write(partitionId, cases);
        held.saved = cases.length === 0 ? undefined : cases;
      }
      if (held.cases.length === 0 && this.#byPartition.get(partitionId) === held)
        this.#byPartition.delete(partitionId);
    } catch (error) {
      errors.reportBug(error, "attempt");
      if (!isOpen()) return;
      if (hasReason(error, "DISK_FAILED") && isFatal(error)) listener.failed(error);
      else if (!held.hasWarned) logger.warn(NOT_SAVED, { file }, error);
      held.hasWarned = true;
    }
  }

  async #write(partitionId: number, cases: readonly OpenCase[]): Promise<void> {
    const { fs, reserve } = this.#node;
    const dir = topicDir(partitionId);
    if (cases.length === 0) {
      const path = pathOf(partitionId);
      await namingPlatformErrors(`delete "${path}"`, () => ifThere(fs.remove(path)));
      await syncDirectory(fs, dir);
      return;
    }
    await reserve.orWith(() => writeJson(fs, DIFFERENCES_NAME, { cases }, 2, dir));
    // The name of a new topic's directory may not be durable yet.
    await syncDirectory(fs, TOPICS_DIR);
  }
}

const UNREADABLE =
  "Cannot read the known differences of a replica; it counts as differing from all others";
const DISMISSED = "The file with the known differences of a replica was deleted; forgetting them";
const NOT_SAVED = "Failed to save the known differences of a replica; retrying";

function pathOf(partitionId: number): string {
  return joinPath(topicDir(partitionId), DIFFERENCES_NAME);
}

function isCase(value: Partial<OpenCase> | null): value is OpenCase {
  const { subject, other, index, agreedIndex = 0, offsets, witnessIds } = value ?? {};
  const range = offsets === undefined && subject === "outcomes" ? { first: 0, end: 0 } : offsets;
  const numbers = [other?.replicaId, index, agreedIndex, value?.copiedIndexMax];
  return (
    (subject === "records" || subject === "outcomes") &&
    typeof other?.nodeId === "string" &&
    typeof value?.hasMajority === "boolean" &&
    Array.isArray(witnessIds) &&
    [...numbers, range?.first, range?.end, ...witnessIds].every(Number.isSafeInteger)
  );
}
