import { EMPTY_BYTES } from "../base/bytes.ts";
import { assert, madeByNewer } from "../base/errors.ts";
import type { HardState, ReplicaJournal } from "../journal/types.ts";
import {
  type CoreEntry,
  type CoreLog,
  type CorePartitionConfig,
  type CoreSnapshot,
  isOnlyVoter,
} from "./core.ts";
import {
  coreTypeOf,
  describePayload,
  ENTRY_COMMAND,
  ENTRY_NO_OP,
  isConfChange,
  kindOf,
  type LogEntry,
} from "./entries.ts";
import type { EntryCache } from "./entry-cache.ts";
import { entryMissing } from "./errors.ts";
import type { HeldPayload } from "./payloads.ts";

/** An entry that the core has accepted and not yet given its index. */
export interface AcceptedEntry<B> extends HeldPayload {
  readonly batch: B;
  /** It is journalled also while the disk is full. */
  readonly makesRoom: boolean;
}

/** Bytes that an entry takes beside its data, as the core counts them. */
const ENTRY_OVERHEAD_BYTES = 12;

/**
 * The log of one replica: its end in memory, the rest in the journal. The core holds a descriptor for each
 * entry; here it is joined to its payload.
 */
export class RaftLog<B> {
  readonly cache: EntryCache<B>;
  readonly #journal: ReplicaJournal;
  readonly #replicaId: number;
  /** Payloads of received entries that the core has not accepted yet, by index. */
  readonly #staged = new Map<number, { readonly term: number; readonly held: HeldPayload }>();
  /**
   * Data of the entries that change the membership, by index, in the journal or being written. They are few, and the
   * core needs them synchronously.
   */
  readonly #confChanges = new Map<number, Uint8Array>();

  constructor(journal: ReplicaJournal, replicaId: number, cache: EntryCache<B>) {
    this.#journal = journal;
    this.#replicaId = replicaId;
    this.cache = cache;
  }

  /** Index of the last durable entry. */
  get lastIndex(): number {
    return this.#journal.lastIndex(this.#replicaId);
  }

  /** Index of the last entry, durable or not. */
  get endIndex(): number {
    return this.cache.lastIndex ?? this.lastIndex;
  }

  /** Term of an entry, durable or not. */
  termAt(index: number): number | undefined {
    return this.cache.at(index)?.term ?? this.#journal.termAt(this.#replicaId, index);
  }

  /** Index of the last entry that changes the membership, as far as it is kept. */
  get lastConfChange(): number | undefined {
    return this.#confChanges.size === 0 ? undefined : Math.max(...this.#confChanges.keys());
  }

  /** Index of the first one above `index`; infinite when there is none. */
  confChangeAbove(index: number): number {
    let first = Number.POSITIVE_INFINITY;
    for (const at of this.#confChanges.keys()) if (at > index && at < first) first = at;
    return first;
  }

  /** Reads the changes of the membership from the journal. Call it first. @throws JOURNAL_CORRUPT, DISK_FAILED */
  async load(): Promise<void> {
    const journal = this.#journal;
    const table = journal.entryTable(this.#replicaId);
    const end = this.lastIndex + 1;
    for (let index = journal.firstIndex(this.#replicaId); index < end; index += 1) {
      if (!isConfChange(table.kindAt(index) ?? 0)) continue;
      for await (const entry of journal.entries(this.#replicaId, index, index + 1)) {
        this.#confChanges.set(index, entry.payload);
      }
    }
  }

  /**
   * The log and the hard state with which a core starts: the journal's, including all entries that are known to be
   * committed.
   * @throws JOURNAL_CORRUPT when they are missing
   */
  start(
    {
      appliedIndex,
      conf,
      hardState,
    }: Pick<CorePartitionConfig, "appliedIndex" | "conf" | "hardState">,
    snapshot: () => CoreSnapshot | undefined,
  ): { readonly hardState: HardState; readonly log: CoreLog } {
    const { lastIndex } = this;
    let commit = Math.max(hardState.commit, appliedIndex);
    if (commit > lastIndex) throw entryMissing(this.#replicaId, commit, lastIndex);
    // All entries of an only voter are committed, up to the first one that may add another voter.
    if (isOnlyVoter(conf, this.#replicaId)) {
      commit = Math.max(commit, Math.min(lastIndex, this.confChangeAbove(appliedIndex)));
    }
    return { hardState: { ...hardState, commit }, log: this.#coreLog(snapshot) };
  }

  /** The durable part of the log as the core reads it: descriptors, made from what the journal has in memory. */
  #coreLog(snapshot: CoreLog["snapshot"]): CoreLog {
    const journal = this.#journal;
    const replicaId = this.#replicaId;
    const facts = journal.entryTable(replicaId);
    const entryAt = (index: number): CoreEntry => {
      const term = facts.termAt(index);
      const kind = facts.kindAt(index) ?? ENTRY_NO_OP;
      let data: Uint8Array | undefined = EMPTY_BYTES;
      if (kind === ENTRY_COMMAND) data = describePayload(facts.payloadBytesAt(index) ?? 0);
      else if (isConfChange(kind)) data = this.#confChanges.get(index);
      if (term !== undefined && data !== undefined) {
        return { index, term, type: coreTypeOf(kind), data };
      }
      throw new Error(`Replica ${replicaId} has no entry ${index}, or not what it changes`);
    };
    return {
      firstIndex: () => journal.firstIndex(replicaId),
      lastIndex: () => journal.lastIndex(replicaId),
      termAt: (index) => journal.termAt(replicaId, index),
      entries: (from, end, bytesMax) => {
        if (from < journal.firstIndex(replicaId)) return undefined;
        const found: CoreEntry[] = [];
        let bytes = 0;
        for (let index = from; index < end; index += 1) {
          const entry = entryAt(index);
          bytes += entry.data.length + ENTRY_OVERHEAD_BYTES;
          if (bytes > bytesMax && found.length > 0) break;
          found.push(entry);
        }
        return found;
      },
      snapshot,
    };
  }

  /**
   * Checks an entry of a current leader's log, which must contain every entry that is committed here. The core does not:
   * it skips entries up to the commit index unseen.
   *
   * @returns how the entry contradicts the committed ones; undefined if it may fit
   */
  contradiction(index: number, term: number, commit: number): string | undefined {
    const committedTerm = this.termAt(commit);
    if (committedTerm === undefined || index === 0) return undefined;
    const ownTerm = index > commit ? undefined : this.termAt(index);
    // Terms never fall in a log.
    const isPossible = index > commit ? term >= committedTerm : term <= committedTerm;
    if (isPossible && (ownTerm ?? term) === term) return undefined;
    return `the leader's entry ${index} has term ${term}, which does not fit the entries that were committed here up to entry ${commit} of term ${committedTerm}`;
  }

  /** True when another entry with one of these indexes is staged: the core has to decide about that one first. */
  hasOtherStaged(entries: readonly CoreEntry[]): boolean {
    return entries.some(({ index, term }) => (this.#staged.get(index)?.term ?? term) !== term);
  }

  /**
   * Keeps the payloads of received entries until the core has accepted or rejected the entries. The buffer of an accepted
   * one passes to the cache, and the others are never released.
   */
  stage(entries: readonly CoreEntry[], payloads: readonly HeldPayload[]): void {
    let at = 0;
    for (const { index, term } of entries) {
      const held = payloads[at];
      at += 1;
      if (held !== undefined) this.#staged.set(index, { term, held });
    }
  }

  #takeStaged({ index, term }: CoreEntry): HeldPayload | undefined {
    const staged = this.#staged.get(index);
    if (staged?.term !== term) return undefined;
    this.#staged.delete(index);
    return staged.held;
  }

  unstage(): void {
    if (this.#staged.size > 0) this.#staged.clear();
  }

  /** Entries from that index on are replaced. @returns those that are in memory */
  cutFrom(index: number): readonly LogEntry<B>[] {
    if (this.#confChanges.size > 0) {
      for (const at of this.#confChanges.keys()) if (at >= index) this.#confChanges.delete(at);
    }
    return this.cache.cutFrom(index);
  }

  /**
   * Adds the core's entries with their payloads, and keeps them in memory until they are applied.
   * @param accepted the entries that were proposed here: the last ones of `entries`
   */
  add(
    entries: readonly CoreEntry[],
    accepted: readonly AcceptedEntry<B>[],
  ): readonly LogEntry<B>[] {
    const added: LogEntry<B>[] = [];
    let at = accepted.length - entries.length;
    for (const entry of entries) {
      const { index, term, data } = entry;
      const own = accepted[at];
      at += 1;
      const kind = own === undefined ? kindOf(entry) : ENTRY_COMMAND;
      if (kind === undefined) throw madeByNewer(`Raft entry ${index}, of an unknown kind`);
      const held = kind === ENTRY_COMMAND ? (own ?? this.#takeStaged(entry)) : undefined;
      const payload = kind === ENTRY_COMMAND ? held?.payload : data;
      assert(payload !== undefined, "The core accepted entry %s without its payload", index);
      if (isConfChange(kind)) this.#confChanges.set(index, data);
      const payloadBytes = payload.length;
      const made = {
        index,
        term,
        kind,
        payloadBytes,
        payload,
        crc: held?.crc,
        buffer: held?.buffer,
        batch: own?.batch,
      };
      this.cache.add(made);
      added.push(made);
    }
    return added;
  }

  /** Drops applied entries from memory, except the last `keptBytes`, which slow replicas may need. */
  dropApplied(appliedIndex: number, keptBytes: number): void {
    this.cache.dropApplied(appliedIndex, keptBytes);
    if (this.#confChanges.size === 0) return;
    const first = this.#journal.firstIndex(this.#replicaId);
    for (const at of this.#confChanges.keys()) if (at < first) this.#confChanges.delete(at);
  }
}
