import { ERASE_OFF, ERASE_ON } from "../../../../src/base/setting-definitions.ts";
import { toOffset } from "../../../../src/base/units.ts";
import type { LocalReplica } from "../../../../src/cluster/replicas/reconciler.ts";
import { decodeBatchFrame } from "../../../../src/storage/batches/batch-frame.ts";
import { hasBatch, hasRecord } from "../../../../src/storage/frame.ts";
import { expandRuns } from "../../../../src/storage/peer-frames.ts";
import type { KeyedRecords, RecordRun } from "../../../../src/topics/records/reads.ts";
import type { KeyErasure } from "../../../../src/topics/state/erasure-point.ts";
import { recordsOf } from "../../../support/topic-reads.ts";
import type { Draw } from "../draw.ts";
import type { Cluster, PlacedReplica } from "./cluster.ts";
import type { History, KnownRecord } from "./history.ts";
import type { Witness } from "./witness.ts";

const WINDOW_CHECK_CHANCE = 0.25;

type Shows = (record: KnownRecord) => boolean;

const isCommitted: Shows = ({ fate }) => fate === "committed";
const isVisible: Shows = (record) => isCommitted(record) && !record.isCopy;

/** What a read must return. It may also return the records that it `allows`. */
interface Expectation {
  readonly shows: Shows;
  readonly allows?: Shows;
  /** The replica had applied the erasure of deleted keys up to this offset before the read. */
  readonly keyErasure: KeyErasure;
}

/** Reads from replicas in all ways, and compares what they serve with the history. */
export class Reads {
  readonly #cluster: Cluster;
  readonly #witness: Witness;
  readonly #draw: Draw;

  constructor(cluster: Cluster, witness: Witness, draw: Draw) {
    this.#cluster = cluster;
    this.#witness = witness;
    this.#draw = draw;
  }

  /** Makes one read of any kind, at any offset. */
  async readAny(replica: PlacedReplica): Promise<void> {
    if (this.#cluster.wrong.isSuspect(replica)) return;
    const draw = this.#draw;
    const { handle, machine } = replica;
    const { startOffset, stableOffset, nextOffset, keyErasure, settings } = machine.state;
    const from = draw.chance(0.5)
      ? draw.integer(startOffset, nextOffset)
      : Math.max(startOffset, nextOffset - draw.scaled(1, 30));
    const limits = { recordsMax: draw.scaled(1, 100), bytesMax: draw.scaled(1, 100_000) };
    const history = this.#witness.historyOf(replica);
    const key = history.at(draw.integer(startOffset, nextOffset))?.key ?? "none";
    const prefix = key.slice(0, draw.integer(1, Math.min(key.length, 14)));
    // Reads of the whole topic may skip canceled records.
    const isLive: Shows = (record) => isVisible(record) && !history.isCanceled(record);
    const hasKey: Shows = (record) => record.key === key && isVisible(record);
    const hasPrefix: Shows = (record) =>
      record.key?.startsWith(prefix) === true && isVisible(record);
    const check = (what: string, run: RecordRun | undefined, shows: Shows, allows = shows) => {
      if (run)
        this.#check(replica, what, run, [from, run.resumeOffset], { shows, allows, keyErasure });
      run?.giveBack?.();
    };
    const readBothWays = (
      what: string,
      select: () => KeyedRecords,
      shows: Shows,
      allows = shows,
    ) => [
      async () => check(`A read ${what}`, await select().readRun(from, limits), shows, allows),
      async () => {
        const before = Math.min(from, stableOffset);
        const run = await select().readBack(before, limits);
        const expected = { shows, allows, keyErasure };
        this.#check(replica, `A backward read ${what}`, run, [run.resumeOffset, before], expected);
      },
    ];
    // The history of a key begins with its last tombstone. The replica may apply another one, or other settings, meanwhile.
    const { eraseDeletedKeys: mode = ERASE_OFF } = settings;
    // An earlier setting still counts for the tombstones that it has acknowledged.
    const { endOffset, markedFrom = endOffset, promised } = keyErasure;
    const promisedEnd = Math.max(endOffset, promised?.endOffset ?? 0);
    const unmarkedEnd = Math.max(markedFrom, promised?.unmarkedEnd ?? 0);
    const isSettled = () => machine.state.settings === settings;
    const isHidden = (record: KnownRecord, before: number) =>
      history.isDeleted(record, Math.min(before, promisedEnd), unmarkedEnd) ||
      (mode !== ERASE_OFF && history.isDeleted(record, before, mode === ERASE_ON ? before : 0));
    const inHistory = (has: Shows): [shows: Shows, allows: Shows] => [
      (record) => {
        const end = machine.state.nextOffset;
        return (
          has(record) && !(isSettled() ? isHidden(record, end) : history.isDeleted(record, end))
        );
      },
      (record) => has(record) && !(isSettled() && isHidden(record, stableOffset)),
    ];
    const ofHistory = () => handle.select({ key: Buffer.from(key) });
    const ofPrefix = () => handle.select({ key: Buffer.from(prefix), isPrefix: true });
    const reads = [
      async () => check("A read", await handle.readRun(from, limits), isLive, isVisible),
      async () => check("A tail", handle.readTail(from, limits), isLive, isVisible),
      async () => {
        const run = await handle.readStored(from, { ...limits, givesBack: true });
        check("A backup's read", run, isCommitted);
      },
      async () => {
        const run = await handle.uncommitted.readRun(from, limits);
        check(
          "An uncommitted read",
          run,
          (record) => !record.isCopy && !history.isCanceled(record),
          (record) => !record.isCopy,
        );
      },
      ...readBothWays("by key", () => handle.ofKey(Buffer.from(key)), hasKey),
      ...readBothWays("of a key's history", ofHistory, ...inHistory(hasKey)),
      ...readBothWays("by prefix", ofPrefix, ...inHistory(hasPrefix)),
      async () => {
        const read = await handle.readBatches(from, { ...limits, decompresses: true });
        for (const batch of read.frames.map((frame) => decodeBatchFrame(frame))) {
          const run = { ...batch, resumeOffset: batch.endOffset };
          this.#check(replica, "A batch", run, [batch.firstOffset, batch.endOffset], {
            shows: isVisible,
            keyErasure,
          });
        }
      },
      () => this.#checkTime(replica, history, from),
      () => this.#checkLast(replica, history, limits.recordsMax),
    ];
    await this.#cluster.attempt(replica.server, draw.one(reads));
  }

  /**
   * Call it after an entry. It sometimes checks that the replica's files have the records on which the next entry may depend,
   * since a cache usually hides their absence from a condition.
   */
  checkWindow(replica: LocalReplica): void {
    if (!this.#draw.chance(WINDOW_CHECK_CHANCE)) return;
    const { machine, entry } = replica;
    const { conflictWindowStart, gapEnd, nextOffset, isRestoring } = machine.state;
    const history = this.#witness.historyOf(replica);
    const check = async () => {
      // The first read keeps the files as they are now.
      const pieces = machine.history.frames(conflictWindowStart, nextOffset);
      for await (const { firstOffset, frames } of expandRuns(pieces)) {
        if (frames.some(hasBatch)) continue;
        for (const [at, frame] of frames.entries()) {
          const known = history.at(firstOffset + at);
          if (hasRecord(frame) || known === undefined || known.isCopy) continue;
          if (history.isForeign(known)) continue;
          // Only a wrong leader plans a compaction of the window, which ADR 66 names as a limit.
          if (this.#cluster.wrong.hasHappened && known.offset < machine.state.compaction.endOffset)
            continue;
          // A condition depends only on the latest record of a key.
          if (history.isErased(known) && history.isDeleted(known, machine.state.nextOffset)) {
            this.#cluster.count("erased record in the conflict window");
            continue;
          }
          this.#cluster.violations.report(
            `Replica ${entry.replicaId} of ${entry.name} lacks offset ${known.offset}, although its ` +
              `conditions look back to ${conflictWindowStart} and its gaps end at ${gapEnd}`,
          );
        }
      }
    };
    // The other reads judge errors.
    if (!isRestoring) check().catch(() => {});
  }

  /** Reads and checks all records of a replica. @returns their offsets */
  async readAll(replica: PlacedReplica): Promise<number[]> {
    const { state, uncommitted } = replica.machine;
    const offsets: number[] = [];
    for (let from = state.startOffset; from < state.nextOffset;) {
      const expected = { shows: () => true, keyErasure: state.keyErasure };
      const run = await uncommitted.readRun(toOffset(from), { recordsMax: 500, bytesMax: 2 ** 20 });
      this.#check(replica, "The last read", run, [from, run.resumeOffset], expected);
      offsets.push(...run.offsets.subarray(0, run.count));
      from = run.resumeOffset;
    }
    return offsets;
  }

  /** A search for the time of a record must not pass that record, unless a clock was set back. */
  async #checkTime(replica: PlacedReplica, history: History, offset: number): Promise<void> {
    const record = history.at(offset);
    if (record === undefined || offset >= replica.machine.state.stableOffset) return;
    const found = await replica.handle.resolve({ at: "time", timeUs: record.timeUs });
    const { timeResets, restore } = replica.machine.state;
    if (
      timeResets.length > 0 ||
      restore ||
      !isVisible(record) ||
      history.mayLack(record, replica.machine.state)
    )
      return;
    this.#cluster.violations.expect(
      found <= offset,
      () => `A search on ${replica.server.name} for the time of offset ${offset} finds ${found}`,
    );
  }

  async #checkLast(replica: PlacedReplica, history: History, count: number): Promise<void> {
    const end = replica.machine.state.stableOffset;
    const found = await replica.handle.resolve({ at: "last", count });
    let keptCount = 0;
    for (let offset = found; offset < end; offset += 1) {
      const record = history.at(offset);
      // Reads of the whole topic may skip canceled records.
      if (record === undefined || !isVisible(record) || history.isCanceled(record)) continue;
      if (!history.mayLack(record, replica.machine.state)) keptCount += 1;
    }
    this.#cluster.violations.expect(
      keptCount <= count,
      () => `The last ${count} records on ${replica.server.name} are ${keptCount}, from ${found}`,
    );
  }

  #check(
    replica: PlacedReplica,
    what: string,
    run: RecordRun,
    [first, end]: readonly [number, number],
    { shows, allows = shows, keyErasure }: Expectation,
  ): void {
    if (this.#cluster.wrong.isSuspect(replica)) return;
    const history = this.#witness.historyOf(replica);
    const report = (problem: string) =>
      this.#cluster.violations.report(
        `${what} of ${replica.entry.name} on ${replica.server.name}, from ${first} to ${end}, ${problem}`,
      );
    const served = new Set<number>();
    for (const { offset, appendTimeUs, body } of recordsOf(run)) {
      const known = history.at(offset);
      served.add(offset);
      if (!known || !history.has(offset, appendTimeUs, body)) report(`has a wrong ${offset}`);
      else if (!allows(known))
        report(`has ${offset}, which is hidden (${history.describeDeletion(known)})`);
      else if (history.isErased(known, keyErasure))
        report(`has ${offset}, which is erased (${history.describeDeletion(known)})`);
    }
    for (let offset = first; offset < end; offset += 1) {
      const known = history.at(offset);
      if (
        known &&
        !served.has(offset) &&
        shows(known) &&
        !history.mayLack(known, replica.machine.state)
      )
        report(`lacks ${offset}`);
    }
    if (run.count > 0) this.#cluster.count(`read: ${what}`);
    if (run.count > 0 && replica.machine.erased.covers(first)) this.#cluster.count("filtered read");
  }
}
