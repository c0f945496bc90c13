import type { Span, Tracer } from "../base/environment.ts";
import type { CoreMessage } from "./core.ts";
import { messageEntryCount, messageIndex } from "./core-messages.ts";

/** Entries whose steps are open at the same time; of those before them the steps end early. */
const ENTRIES_MAX = 64;

/** The most traces that one message continues. */
export const TRACES_PER_MESSAGE_MAX = 8;

const NO_SPANS: readonly Span[] = [];

interface ProposedEntry {
  readonly index: number;
  /** Its commands, if it was proposed here. */
  readonly batch?: readonly { readonly span?: Span | undefined }[] | undefined;
}

interface TracedEntry {
  readonly index: number;
  /** The steps that it is for. */
  readonly parents: readonly Span[];
  /** These are of this replica, and end when the entry is applied. */
  readonly isReceived: boolean;
  /** Until it is durable here. */
  stores: readonly Span[];
  /** Until another replica has it, by its id. */
  readonly copies: Map<number, readonly Span[]>;
  isApplied: boolean;
}

/** Records what becomes of a replica's entries that are part of traces. Without any each call costs a comparison. */
export class EntryTraces {
  readonly #tracer: Tracer;
  #entries: TracedEntry[] = [];

  constructor(tracer: Tracer) {
    this.#tracer = tracer;
  }

  /** Entries are handed to the journal, of which the last ones were proposed here. */
  proposed(entries: readonly ProposedEntry[]): void {
    for (const { index, batch = [] } of entries) {
      const parents: Span[] = [];
      for (const { span } of batch) if (span !== undefined) parents.push(span);
      if (parents.length > 0) this.#add(index, parents, false);
    }
  }

  /** Entries have come from the leader, the last one at `index`. */
  received(index: number, traceparents: readonly string[], partitionId: number): void {
    const attributes = { "proglog.topic.id": partitionId };
    const parents = traceparents.flatMap((traceparent) => {
      return this.#tracer.begin("proglog.receive", { traceparent }, attributes) ?? [];
    });
    if (parents.length > 0) this.#add(index, parents, true);
  }

  #add(index: number, parents: readonly Span[], isReceived: boolean): void {
    if (this.#entries.length === ENTRIES_MAX) endAll(this.#entries.shift());
    const stores = parents.map((parent) => parent.child("proglog.sync"));
    const copies = new Map<number, readonly Span[]>();
    this.#entries.push({ index, parents, isReceived, stores, copies, isApplied: false });
  }

  /** Entries up to `index` are durable here. */
  stored(index: number): void {
    for (const entry of this.#entries) {
      if (entry.index > index) continue;
      for (const span of entry.stores) span.end();
      entry.stores = [];
    }
  }

  /**
   * An append message is sent to another replica.
   * @returns the trace contexts to send with it; undefined when its entries are part of none
   */
  sent(toReplica: number, toNode: string, message: CoreMessage): readonly string[] | undefined {
    if (this.#entries.length === 0) return undefined;
    const previousIndex = messageIndex(message);
    const lastIndex = previousIndex + messageEntryCount(message);
    const traceparents: string[] = [];
    for (const { copies, index, parents } of this.#entries) {
      if (index <= previousIndex || index > lastIndex || copies.has(toReplica)) continue;
      const attributes = { "proglog.server.id": toNode };
      const spans = parents.map((span) => span.child("proglog.replicate", attributes, "client"));
      copies.set(toReplica, spans);
      traceparents.push(...spans.map(({ traceparent }) => traceparent));
    }
    return traceparents.length === 0 ? undefined : traceparents.slice(0, TRACES_PER_MESSAGE_MAX);
  }

  /** Another replica has all up to `index`. */
  acknowledged(byReplica: number, index: number): void {
    if (this.#entries.length === 0) return;
    for (const entry of this.#entries) {
      if (entry.index > index) continue;
      for (const span of entry.copies.get(byReplica) ?? []) span.end();
      entry.copies.set(byReplica, []);
    }
    this.#dropDone();
  }

  /** The entry at `index` is about to be applied. @returns steps that end when it is */
  applying(index: number): readonly Span[] {
    if (this.#entries.length === 0) return NO_SPANS;
    const found = this.#entries.find((entry) => entry.index === index);
    return found?.parents.map((parent) => parent.child("proglog.apply")) ?? [];
  }

  applied(index: number, steps: readonly Span[]): void {
    if (this.#entries.length === 0) return;
    for (const span of steps) span.end();
    for (const entry of this.#entries) {
      if (entry.index > index || entry.isApplied) continue;
      entry.isApplied = true;
      if (entry.isReceived) for (const span of entry.parents) span.end();
    }
    this.#dropDone();
  }

  #dropDone(): void {
    this.#entries = this.#entries.filter(({ copies, isApplied, stores }) => {
      const isOpen = stores.length > 0 || [...copies.values()].some((spans) => spans.length > 0);
      return isOpen || !isApplied;
    });
  }

  /** Nobody will hear what becomes of them. */
  close(): void {
    for (const entry of this.#entries) endAll(entry);
    this.#entries = [];
  }
}

function endAll(entry: TracedEntry | undefined): void {
  if (entry === undefined) return;
  for (const span of [...entry.stores, ...[...entry.copies.values()].flat()]) span.end();
  if (entry.isReceived && !entry.isApplied) for (const span of entry.parents) span.end();
}
