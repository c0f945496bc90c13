import { EMPTY_BYTES } from "../base/bytes.ts";
import { type Append, AppendQueue } from "./append-queue.ts";
import { type CoreMessage, CoreMessageType } from "./core.ts";
import {
  appendAfter,
  appendWithoutEntries,
  messageCommit,
  messageEntries,
  messageEntryCount,
  messageEntryTerms,
  messageIndex,
  messagePayloadSizes,
  messageTo,
  messageType,
  raiseCommit,
  splitAppend,
} from "./core-messages.ts";
import type { EntryCache } from "./entry-cache.ts";
import { HeldAppends } from "./held-appends.ts";
import type { PayloadSource } from "./payloads.ts";
import type { RaftNode, RaftNodeOptions } from "./raft-node.ts";

/** The payloads of the entries of a message, as in `RaftEnvelope`. */
export interface Payloads {
  readonly payloads: readonly Uint8Array[];
  readonly sources?: readonly PayloadSource[];
}

/** The replica whose messages are sent. */
export interface SendingReplica {
  readonly partitionId: number;
  readonly replicaId: number;
  /** Sends a message, with the payloads of its entries. @returns false when it was dropped */
  send(toReplica: number, message: CoreMessage, payloads: Payloads | undefined): boolean;
  /** Called when a message was dropped: later ones would leave a gap. */
  dropped(toReplica: number): void;
}

/** The part of a node that is needed here. */
interface SendingNode extends Pick<RaftNode, "limits" | "nodeOf" | "whenRoom" | "inTurn"> {
  readonly options: Pick<RaftNodeOptions, "journal" | "clock" | "flowControl"> &
    Partial<Pick<RaftNodeOptions, "listener">>;
}

/**
 * Sends the core's messages. Append messages get the payloads of their entries, from memory or from the journal. They
 * are sent to each replica in order, and no faster than it journals them and the network takes them; other messages
 * do not wait for them.
 *
 * Append messages that no commit waits for are held for a moment first: see {@link HeldAppends}. A message of any
 * other type to that replica releases them.
 */
export class RaftSender {
  readonly #node: SendingNode;
  readonly #replica: SendingReplica;
  readonly #cache: EntryCache<unknown>;
  readonly #queues = new Map<number, AppendQueue>();
  /** Queues whose first message waits for its payloads, or for room. */
  readonly #waiting = new Set<AppendQueue>();
  readonly #held: HeldAppends;
  /** The replica whose rejection the core is processing. */
  #rejecting: number | undefined;
  #isClosed = false;

  /** @param holdMs how long an append message may be held, in milliseconds; 0: not at all */
  constructor(
    node: SendingNode,
    replica: SendingReplica,
    cache: EntryCache<unknown>,
    holdMs: number,
  ) {
    this.#node = node;
    this.#replica = replica;
    this.#cache = cache;
    this.#held = new HeldAppends(node.options.clock, holdMs, (to, message) =>
      this.#enqueue(to, message),
    );
  }

  post(message: CoreMessage): void {
    const to = messageTo(message);
    const type = messageType(message);
    if (type !== CoreMessageType.append) {
      // Waiting messages are of no use before the replica has the snapshot.
      if (type === CoreMessageType.snapshot) this.lost(to);
      this.#held.release(to);
      this.#replica.send(to, message, undefined);
      return;
    }
    // The core sends again from the gap as soon as it accepts a rejection. Of several rejections for one gap it
    // accepts only the first.
    if (this.#rejecting === to && messageEntryCount(message) > 0) this.lost(to);
    this.#held.add(to, message);
  }

  /**
   * The replica has acknowledged all entries up to `index`.
   * @param commit the commit index before this acknowledgement
   */
  arrived(fromReplica: number, index: number, commit: number): void {
    this.#held.acknowledged(fromReplica, index, commit);
    const queue = this.#queues.get(fromReplica);
    if (queue === undefined) return;
    queue.arrived(index, index > commit);
    this.#sendNext(queue);
  }

  /**
   * The replica has rejected the entries after `index`, since an earlier one is missing.
   * @param step passes the rejection to the core, and posts the messages that it sends then
   */
  rejected(fromReplica: number, index: number, step: () => void): void {
    const queue = this.#queues.get(fromReplica);
    // This answers a message that the core did not send, so it may take the answer for an old one.
    if (index === queue?.askedIndex) queue.clear();
    this.#rejecting = fromReplica;
    try {
      step();
    } finally {
      this.#rejecting = undefined;
    }
  }

  /** The connection broke: messages in flight are lost, and the core sends them again. */
  lost(toReplica: number): void {
    this.#queues.get(toReplica)?.clear();
    this.#held.drop(toReplica);
  }

  /** See {@link HeldAppends.matchIndexOf}. */
  matchIndexOf(replicaId: number): number {
    return this.#held.matchIndexOf(replicaId);
  }

  /** The replica has left the partition. A held message is still sent, because it may tell the replica so. */
  removed(replicaId: number): void {
    this.#queues.get(replicaId)?.clear();
  }

  /** This replica does not lead any more: waiting messages are of no use. */
  clear(): void {
    for (const queue of this.#queues.values()) queue.clear();
    this.#queues.clear();
    this.#held.clear();
  }

  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  #queueTo(to: number): AppendQueue {
    const known = this.#queues.get(to);
    if (known !== undefined) return known;
    const { limits, options } = this.#node;
    const { partitionId } = this.#replica;
    const budget = options.flowControl
      .forFollower(this.#node.nodeOf(partitionId, to) ?? "")
      .forPartition(partitionId);
    const queue: AppendQueue = new AppendQueue(to, limits.inflightBytesMax, budget, () =>
      this.#sendNext(queue),
    );
    this.#queues.set(to, queue);
    return queue;
  }

  /** Takes an append message that is not held any longer. One without entries does not overtake entries that wait. */
  #enqueue(to: number, message: CoreMessage): void {
    const queue = this.#queueTo(to);
    const count = messageEntryCount(message);
    if (count === 0) {
      if (queue.first === undefined) this.#replica.send(to, message, undefined);
      else this.#ask(queue, message);
      return;
    }
    let isNew = false;
    for (const append of this.#split(message)) isNew = queue.add(append) || isNew;
    if (isNew) this.#sendNext(queue);
    else this.#ask(queue, appendAfter(message, count));
  }

  /**
   * Asks the replica whether it has the messages that were sent before: without an acknowledgement nothing else may
   * be sent. Does nothing while there is something to send, which will be acknowledged.
   *
   * @param last an append message without entries, after all that was posted
   */
  #ask(queue: AppendQueue, last: CoreMessage): void {
    queue.commit = Math.max(queue.commit, messageCommit(last));
    if (queue.first !== undefined && !queue.isFull) return;
    const question = queue.first === undefined ? last : appendWithoutEntries(queue.first.message);
    raiseCommit(question, queue.commit);
    queue.askedIndex = messageIndex(question);
    this.#replica.send(queue.to, question, undefined);
  }

  #split(message: CoreMessage): readonly Append[] {
    const messageBytesMax = this.#node.limits.messagePayloadBytesMax;
    const sizes = messagePayloadSizes(message);
    const bytes = sizes.reduce((sum, size) => sum + size, 0);
    if (bytes <= messageBytesMax || sizes.length === 1) return [{ message, sizes }];
    let at = 0;
    return splitAppend(message, sizes, messageBytesMax).map((part) => {
      const first = at;
      at += messageEntryCount(part);
      return { message: part, sizes: sizes.slice(first, at) };
    });
  }

  /** Sends what can be sent now. The rest follows when its payloads are read, or when there is room. */
  #sendNext(queue: AppendQueue): void {
    if (this.#waiting.has(queue)) return;
    for (let next = queue.claimFirst(); next !== undefined; next = queue.claimFirst()) {
      const payloads = this.#fromMemory(next);
      // There is another leader's entry now, and the core knows about it.
      if (payloads === "gone") queue.clear();
      else if (payloads === undefined || !this.#sendFirst(queue, payloads)) {
        void this.#sendLater(queue);
        return;
      }
    }
  }

  /** @returns false when there is no room now */
  #sendFirst(queue: AppendQueue, payloads: Payloads): boolean {
    const message = queue.first?.message;
    if (message === undefined) return true;
    raiseCommit(message, queue.commit);
    if (this.#replica.send(queue.to, message, payloads)) queue.sent();
    else if (this.#node.whenRoom(this.#replica.partitionId, queue.to) !== undefined) return false;
    else this.#drop(queue);
    return true;
  }

  async #sendLater(queue: AppendQueue): Promise<void> {
    const { partitionId } = this.#replica;
    this.#waiting.add(queue);
    try {
      await this.#node.inTurn(partitionId, queue.to, () => this.#sendWhenRoom(queue));
    } catch (error) {
      this.#node.options.listener?.attemptFailed?.(error);
      // The journal reports damage to its owner when that needs the entry. Here only the message is lost.
      this.#drop(queue);
    }
    this.#waiting.delete(queue);
    this.#sendNext(queue);
  }

  /** Sends the first message of a queue, with payloads from the journal. */
  async #sendWhenRoom(queue: AppendQueue): Promise<void> {
    await this.#node.whenRoom(this.#replica.partitionId, queue.to);
    const next = queue.claimFirst();
    if (next === undefined) return;
    let read: Payloads | "gone" | undefined;
    // The core may have started again from another entry meanwhile.
    while (!this.#isClosed && queue.first === next) {
      // Payloads from the cache are not kept across a wait, during which their buffers may be reused.
      const payloads = read ?? this.#fromMemory(next);
      if (payloads === undefined) read = await this.#read(next);
      else if (payloads === "gone") this.#drop(queue);
      else if (!this.#sendFirst(queue, payloads))
        await this.#node.whenRoom(this.#replica.partitionId, queue.to);
    }
  }

  #drop(queue: AppendQueue): void {
    queue.clear();
    if (!this.#isClosed) this.#replica.dropped(queue.to);
  }

  /** Undefined: some payloads are only in the journal. "gone": there is another entry in their place. */
  #fromMemory({ message, sizes }: Append): Payloads | undefined | "gone" {
    const sources: PayloadSource[] = [];
    const payloads: Uint8Array[] = [];
    const first = messageIndex(message) + 1;
    const terms = messageEntryTerms(message);
    for (let at = 0; at < terms.length; at += 1) {
      const size = sizes[at] ?? 0;
      const term = terms[at];
      if (size === 0) {
        payloads.push(EMPTY_BYTES);
        sources.push({});
        continue;
      }
      const entry = this.#cache.at(first + at);
      if (entry?.payload === undefined && (entry === undefined || entry.term === term)) {
        return undefined;
      }
      if (entry?.term !== term || entry.payload?.length !== size) return "gone";
      sources.push({ crc: entry.crc, buffer: entry.buffer });
      payloads.push(entry.payload);
    }
    return { payloads, sources };
  }

  async #read({ message, sizes }: Append): Promise<Payloads | "gone"> {
    const { journal } = this.#node.options;
    const { replicaId } = this.#replica;
    const entries = messageEntries(message);
    const first = messageIndex(message) + 1;
    const payloads: Uint8Array[] = [];
    for await (const read of journal.entries(replicaId, first, first + entries.length)) {
      const at = payloads.length;
      const entry = entries[at];
      const size = sizes[at] ?? 0;
      if (entry === undefined || read.index !== entry.index || read.term !== entry.term) {
        return "gone";
      }
      // The payload of a change of membership is in the message.
      if (size > 0 && read.payload.length !== size) return "gone";
      payloads.push(size === 0 ? EMPTY_BYTES : read.payload);
    }
    return payloads.length === entries.length ? { payloads } : "gone";
  }
}
