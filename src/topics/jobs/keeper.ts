/* The leader copies the records of the jobs that a trim is going to spare. `delays/kept-jobs.ts` lists the steps. */
import { elementAt, hasReason } from "../../base/errors.ts";
import { KIB, MIB } from "../../base/units.ts";
import type { Replica } from "../../raft/replica.ts";
import { ENVELOPE_BYTES_MAX } from "../../storage/frame.ts";
import { RECORD_BYTES_MAX } from "../../storage/scan.ts";
import { type FoundCopy, findCopy, KEPT_OVERHEAD_BYTES, keptCopyOf } from "../delays/copies.ts";
import { type KeptRun, RUNS_MAX } from "../delays/kept-jobs.ts";
import { isKeyDeleted, keyOf } from "../delivery/deleted-originals.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import { neededFrom } from "../groups/dead-letters/retention.ts";
import type { StoredRecord } from "../records/reads.ts";
import type { CommandOf, ProposedCommand } from "../state/commands.ts";
import { erasesKeys } from "../state/erasure-point.ts";
import type { CommandOutcome } from "../state/partition-state.ts";
import type { Lineage } from "../state/splits.ts";
import { type Corrupt, findUnfinished, type Needing } from "./unfinished-records.ts";

/** A run ends after this many copies or bytes, because a read of one job reads its whole run. */
const RUN_COPIES_MAX = 128;
const RUN_BYTES_MAX = 64 * KIB;

/** The size of an entry, and of the copies that precede one trim. Each may be exceeded by one run. */
const ENTRY_BYTES = 256 * KIB;
const PASS_BYTES = 64 * MIB;

/** On a full disk, the copies of a pass stay in memory until it is known that they free space. */
const FULL_PASS_BYTES = 8 * MIB;

/** A pass of this size needs no headroom, because it may use the journal's reserve, as its trim does: see `Replica`. */
const RESERVE_PASS_BYTES = 3 * KIB;

/** The memory that is accounted for a proposal, in addition to its copies. */
const PROPOSAL_BYTES = 512;

type Raft = Replica<CommandOutcome, ProposedCommand>;

/** A consumer group that holds retention, and has unfinished jobs below a trim. */
interface Holder extends Needing {
  readonly group: string;
  readonly seekCount: number;
}

/** The copies of one command. Without them, the trim must end at `place`. */
interface Entry {
  readonly place: number;
  readonly copies: Uint8Array[];
  bytes: number;
}

/** Why the record of a job cannot be copied. */
export type Obstacle = "key-deleted" | "corrupt" | "too-large" | "too-many" | "disk-full";

/** A trim whose copies have been appended. */
export interface KeepingTrim extends Pick<CommandOf<"trim-keeping">, "beforeOffset" | "holders"> {
  /** It says why the trim ends before the offset that was asked for. With "paused", another one can follow at once. */
  readonly stop: Obstacle | "paused" | "no-gain" | undefined;
  /** Whether the trim may be proposed now. */
  isDue(): boolean;
}

/** Prepares the trims of one topic. Its caller makes one call at a time. */
export class Keeper {
  readonly #groups: LedGroups;
  readonly #raft: Raft;
  /** The last pass. Its trim may have had to wait, for example for a transaction that precedes its copies. */
  #last: Pass | undefined;

  constructor(groups: LedGroups, raft: Raft) {
    this.#groups = groups;
    this.#raft = raft;
  }

  /**
   * Copies the unfinished jobs below `beforeOffset`, as far as that is possible.
   * @param beforeOffset is at most `runnableFrom` of each consumer group that holds retention
   * @param nowUs the time by which dead letters expire
   * @throws the errors of `Replica.propose`
   */
  async prepare(beforeOffset: number, nowUs: number): Promise<KeepingTrim> {
    const last = this.#last;
    if (last?.isWorthWaiting && last.beforeOffset <= beforeOffset) return last;
    this.#last = undefined;
    const pass = new Pass(this.#groups, this.#raft, beforeOffset, nowUs);
    await pass.run();
    this.#last = pass;
    return pass;
  }
}

/** Goes through the records below one trim in their order, so that the trim can end wherever the pass does. */
class Pass implements KeepingTrim {
  beforeOffset: number;
  stop: KeepingTrim["stop"];
  readonly #groups: LedGroups;
  readonly #raft: Raft;
  readonly #nowUs: number;
  readonly #term: number;
  /** A split changes which jobs the partition has. */
  readonly #lineage: Lineage | undefined;
  /** The topic's first and next offset when the pass began. */
  readonly #startOffset: number;
  readonly #seenOffset: number;
  readonly #holders: readonly Holder[];
  readonly #isDiskFull: boolean;
  /** Those that are not proposed yet. */
  readonly #entries: Entry[] = [];
  #passBytes = 0;
  /** The run that the next copy continues. */
  #run: { lastOffset: number; count: number; bytes: number } | undefined;
  /** The offset after the last copy that was appended. */
  #copiesEnd = 0;

  constructor(groups: LedGroups, raft: Raft, beforeOffset: number, nowUs: number) {
    this.#groups = groups;
    this.#raft = raft;
    this.beforeOffset = beforeOffset;
    this.#nowUs = nowUs;
    this.#term = raft.term;
    this.#lineage = groups.replica.state.lineage;
    this.#startOffset = groups.replica.state.startOffset;
    this.#seenOffset = groups.replica.state.nextOffset;
    this.#holders = this.#findHolders();
    this.#isDiskFull = this.#holders.length > 0 && hasReason(raft.refusal(false), "DISK_FULL");
  }

  #findHolders(): Holder[] {
    return [...this.#groups.table.all()].flatMap(({ name: group, state }) => {
      if (state.settings.holdsRetention !== 1) return [];
      const keptFrom = neededFrom(state, this.#nowUs);
      const { seekCount } = state;
      return keptFrom < this.beforeOffset ? { group, keptFrom, state, seekCount } : [];
    });
  }

  get holders(): KeepingTrim["holders"] {
    return this.#holders
      .filter(({ keptFrom }) => keptFrom < this.beforeOffset)
      .map(({ group, keptFrom }) => ({ group, keptFrom }));
  }

  /** Only a seek, a new hold or the retry of an expired dead letter gives a group a job that this pass has not seen. */
  get #isComplete(): boolean {
    const { replica } = this.#groups;
    if (replica.state.lineage !== this.#lineage) return false;
    if (this.#raft.term !== this.#term || replica.state.startOffset !== this.#startOffset)
      return false;
    return this.#findHolders().every(({ group, keptFrom, state, seekCount }) => {
      const known = this.#holders.find((one) => one.state === state);
      const isSame = known?.seekCount === seekCount && known.keptFrom <= keptFrom;
      return isSame && this.#groups.isCurrent(group, state);
    });
  }

  get isWorthWaiting(): boolean {
    return this.#copiesEnd > 0 && this.beforeOffset > this.#startOffset && this.#isComplete;
  }

  /** A backup ends at the stable offset, and must have either a job's record or its copy. */
  isDue(): boolean {
    return this.#copiesEnd <= this.#groups.replica.state.stableOffset && this.#isComplete;
  }

  async run(): Promise<void> {
    this.#groups.checkPruned();
    if (this.#holders.length === 0) return;
    const runs = this.#groups.replica.state.kept.runs
      .filter(({ from, copyOffset }) => from < this.#startOffset && copyOffset < this.beforeOffset)
      .sort((left, right) => left.copyOffset - right.copyOffset);
    const gains = this.#gains(runs);
    let next = this.#startOffset;
    for (const run of runs) {
      await this.#copyRecords(next, run.copyOffset);
      next = Math.max(next, run.copyOffset + run.count);
      if (this.stop === undefined) await this.#copyRun(run, gains);
      if (this.stop !== undefined) break;
    }
    if (this.stop === undefined) await this.#copyRecords(next, this.beforeOffset);
    await this.#flush();
  }

  /** Whether the trim removes anything but the copies of unfinished jobs. Otherwise an idle topic would repeat them for ever. */
  #gains(runs: readonly KeptRun[]): boolean {
    let [copyCount, jobCount] = [0, 0];
    for (const { copyOffset, count } of runs)
      copyCount += Math.min(count, this.beforeOffset - copyOffset);
    for (const { state } of this.#holders) {
      const passedCount = state.lanes.hasPassed ? (state.passed.count ?? copyCount) : 0;
      jobCount += state.deadLetterCount + state.waiting + passedCount;
    }
    return this.beforeOffset - this.#startOffset > Math.min(copyCount, jobCount);
  }

  #stopAt(offset: number, stop: KeepingTrim["stop"]): void {
    this.beforeOffset = Math.max(this.#startOffset, Math.min(this.beforeOffset, offset));
    this.stop = stop;
  }

  /** Copies the jobs in [from, end), which are not kept yet. */
  async #copyRecords(from: number, end: number): Promise<void> {
    if (from >= end) return;
    this.#run = undefined;
    const { kept } = this.#groups.replica.state;
    for await (const job of findUnfinished(this.#groups, this.#holders, from, end)) {
      const stop = kept.runs.length >= RUNS_MAX ? "too-many" : await this.#stopFor(job);
      if (stop !== undefined) this.#stopAt(job.offset, stop);
      else if ("bytes" in job) await this.#add(job, job.offset);
      if (this.stop !== undefined) return;
    }
  }

  /** Copies the jobs of a run again: all of them, or none. */
  async #copyRun({ from, end, copyOffset }: KeptRun, gains: boolean): Promise<void> {
    this.#run = undefined;
    const jobs: StoredRecord[] = [];
    const endOffset = Math.min(end, this.#startOffset);
    for await (const job of findUnfinished(this.#groups, this.#holders, from, endOffset)) {
      const stop = gains ? await this.#stopFor(job) : "no-gain";
      if (stop !== undefined) return this.#stopAt(copyOffset, stop);
      if ("bytes" in job) jobs.push(job);
    }
    for (const job of jobs) await this.#add(job, copyOffset);
  }

  async #stopFor(job: StoredRecord | Corrupt): Promise<KeepingTrim["stop"]> {
    if (!("bytes" in job)) return "corrupt";
    const { replica } = this.#groups;
    const { bytes, offset } = job;
    const copyBytes = bytes.length + KEPT_OVERHEAD_BYTES;
    if (copyBytes + ENVELOPE_BYTES_MAX > RECORD_BYTES_MAX) return "too-large";
    const passBytes = this.#passBytes + copyBytes;
    const needsHeadroom = this.#isDiskFull && passBytes > RESERVE_PASS_BYTES;
    if (needsHeadroom && this.#raft.refusal(false, passBytes)) return "disk-full";
    if (this.#passBytes > (this.#isDiskFull ? FULL_PASS_BYTES : PASS_BYTES)) return "paused";
    if (!erasesKeys(replica.state) && replica.state.keyErasure.endOffset === 0) return undefined;
    // Retention would remove the tombstone before the copy, and nothing would erase that when the job ends.
    const own: FoundCopy = { originalOffset: offset, start: 0 };
    findCopy(bytes, 0, bytes.length, own);
    const key = keyOf(bytes.subarray(own.start));
    return (await isKeyDeleted(replica, key, own.originalOffset)) ? "key-deleted" : undefined;
  }

  /** @param place the offset of the record, or of the first copy of its old run */
  async #add(job: StoredRecord, place: number): Promise<void> {
    let run = this.#run;
    if (run === undefined || run.count >= RUN_COPIES_MAX || run.bytes >= RUN_BYTES_MAX) {
      run = { lastOffset: job.offset, count: 0, bytes: 0 };
      // An append between two entries would divide a run.
      if ((this.#entries.at(-1)?.bytes ?? ENTRY_BYTES) >= ENTRY_BYTES) {
        if (!this.#isDiskFull) await this.#flush();
        this.#entries.push({ place, copies: [], bytes: PROPOSAL_BYTES });
      }
    }
    const copy = keptCopyOf(job, job.offset - run.lastOffset);
    this.#run = { lastOffset: job.offset, count: run.count + 1, bytes: run.bytes + copy.length };
    const entry = elementAt(this.#entries, this.#entries.length - 1);
    entry.copies.push(copy);
    entry.bytes += copy.length;
    this.#passBytes += copy.length;
  }

  /** Proposes the entries that precede the end of the trim. On a full disk, it does so only if the trim deletes a file. */
  async #flush(): Promise<void> {
    const deletes = ({ nextOffset }: { readonly nextOffset: number }) =>
      nextOffset > this.#startOffset && nextOffset <= this.beforeOffset;
    for (const entry of this.#entries.splice(0)) {
      if (entry.place >= this.beforeOffset) return;
      const isUseful = !this.#isDiskFull || this.#groups.replica.segments().some(deletes);
      const stop = isUseful ? await this.#propose(entry) : "disk-full";
      if (stop !== undefined) this.#stopAt(entry.place, stop);
    }
  }

  async #propose({ copies, bytes }: Entry): Promise<KeepingTrim["stop"]> {
    if (this.#groups.replica.state.lineage !== this.#lineage) return "paused";
    const command = { kind: "keep-jobs", seenOffset: this.#seenOffset, copies } as const;
    const makesRoom = this.#passBytes <= RESERVE_PASS_BYTES;
    const options = { bytes, ...(this.#isDiskFull && { makesRoom, headroomBytes: bytes }) };
    try {
      const outcome = await this.#raft.propose(command, options);
      // An erasure has overtaken the pass.
      if (outcome.kind !== "due" || outcome.copies.length === 0) return "paused";
      this.#copiesEnd = outcome.firstOffset + copies.length;
      return undefined;
    } catch (error) {
      if (hasReason(error, "DISK_FULL")) return "disk-full";
      throw error;
    }
  }
}
