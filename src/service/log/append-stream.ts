import { onAbort } from "../../base/abortable.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { Wakeup } from "../../base/wakeup.ts";
import {
  checkRecordsBelong,
  type PartitionedTopic,
  partitionRequired,
} from "../../topics/records/partitioning.ts";
import type { Acknowledgement } from "../../topics/topics.ts";
import { ANY_PART } from "../access/topic-use.ts";
import { LARGE_MESSAGE_BYTES } from "../admission/intake.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import type { Rule, TopicRequest } from "../operation.ts";
import { operation, TO_LEADER, withUse } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import type { AppendRequest } from "./append.ts";
import { checkOnce, deletedByBatch, itemBytesOf, meterAppend, useOfBatch } from "./append.ts";
import { partitionOfBatch } from "./append-partition.ts";
import { auditDeletions } from "./deleted-keys.ts";
import {
  answerRetry,
  type BatchLayout,
  type BatchPlace,
  errorOfStream,
  placeOfBatch,
} from "./earlier-layouts.ts";
import { appendAtLeader, readsFirst } from "./leader-append.ts";

/** What one stream may have in flight while another caller appends. It is about as much work as single requests may be. */
const SHARED_PIPELINE = { pipelineBatchesMax: 32, pipelineBytesMax: 256 * KIB };

/** The memory of a batch in flight beside its items: its request, its proposal and their promises. */
const ENTRY_BYTES = KIB;

/** Batches of one stream that are steps of its trace: the first ones. */
const TRACED_BATCHES_MAX = 100;

export interface AppendStreamRequest extends TopicRequest {
  /**
   * The batches, grouped as they arrived. Asking for the next group releases the memory of the previous one. A batch
   * repeats the topic of the stream, or has an empty name.
   */
  readonly batches: AsyncIterable<Iterable<AppendRequest>>;
  /** Returns the first batch without consuming it. */
  readonly firstBatch: () => AppendRequest | undefined;
}

const TO_FIRST_BATCH: Rule<AppendStreamRequest> = {
  ...withUse(TO_LEADER, () => ANY_PART),
  partitionOf({ firstBatch }, topic) {
    const batch = firstBatch();
    return batch && partitionOfBatch(batch, topic);
  },
};

/** Appends a stream of batches to one partition, in order, with many of them in flight. */
export const APPEND_STREAM = operation(
  { ...TO_FIRST_BATCH, followsGrowth: true, informsProducers: true },
  async (node, request: AppendStreamRequest, context) => new AppendPipeline(node, request, context),
);

/** Authorizes one batch of a stream, with the grants that its caller has now. @throws as `Guard.allowPart` and `checkAppend` */
export function allowBatch(batch: AppendRequest, context: RequestContext): void {
  const { guard, limits } = context.server;
  const { narrowUse, resource } = context.access;
  if (narrowUse !== undefined) guard?.allowPart(context, useOfBatch(batch, limits));
  else guard?.allowDeletion(context, resource?.topic ?? "", deletedByBatch(batch));
}

/** A batch whose acknowledgement has not been returned yet. */
interface Entry {
  byteCount: number;
  /** What the call retains for its decoded items, and later for its duplicates. */
  readonly itemBytes: number;
  answer: Acknowledgement | undefined;
  refusal: { readonly thrown: unknown } | undefined;
}

/**
 * The batches of one stream: many in flight, answered in the order sent. One side takes them from the client, as long
 * as there is room; the other gives out the answers that are due together.
 */
export class AppendPipeline {
  readonly #node: NodeSource;
  readonly #context: RequestContext;
  /** The caller was authorized for this topic. */
  readonly #topicName: string;
  /** Set if the batches name a partitioned topic, of which {@link #topicName} is one partition. */
  readonly #routedIn: PartitionedTopic | undefined;
  #layout: BatchLayout;
  /** Ends this stream's claim on fair turns. Invariant: it is set only while `#pendingCount` is above 0. */
  #release: (() => void) | undefined;
  /** The entries that wait for the topic. The others wait only for the client, which must not throttle other callers. */
  #pendingCount = 0;
  readonly #entries: Entry[] = [];
  #bytes = 0;
  /** Batches that were answered: the number of the first entry. */
  #answered = 0;
  #isInputOver = false;
  #inputError: unknown;
  #isStopped = false;
  /** The last batch may be proposed later, or again, so the next one must not overtake it. */
  #isHeld = false;
  /** The result of the last batch. */
  #last: Promise<unknown> | undefined;
  readonly #due = new Wakeup();
  readonly #room = new Wakeup();
  readonly #unsubscribe: readonly (() => void)[];

  /**
   * Begins to take the batches. When the server drains, it takes nothing more, and answers what is under
   * way. When the call is aborted, it ends at once: what was submitted continues, and its results are dropped.
   */
  constructor(
    node: NodeSource,
    { topic, routedIn, batches }: AppendStreamRequest,
    context: RequestContext,
  ) {
    this.#node = node;
    this.#topicName = topic;
    this.#routedIn = routedIn;
    this.#layout = { partitionCount: routedIn?.partitionCount };
    this.#context = context;
    this.#unsubscribe = [
      onAbort(context.server.draining, () => this.#stop()),
      context.whenAborted(() => this.#stop()),
    ];
    void this.#take(batches);
  }

  /**
   * Waits for the next acknowledgements, in the order of the batches. Returns undefined at the end.
   * @throws the error of a refused batch, after all earlier batches have been acknowledged
   * @throws the reason why the stream ended early: an abort, a drain or an error of the input
   */
  async next(): Promise<readonly Acknowledgement[] | undefined> {
    for (;;) {
      const { reason } = this.#context;
      if (reason !== undefined) {
        // Batches in flight may still be appended.
        const error = this.#entries.length > 0 ? withOutcome(reason, "unknown") : reason;
        throw numbered(error, this.#answered);
      }
      const due = this.#takeDue();
      if (due.length > 0) return due;
      const first = this.#entries[0];
      if (first?.refusal !== undefined) throw first.refusal.thrown;
      if (first === undefined && this.#isOver()) return undefined;
      await this.#due.wait();
    }
  }

  close(): void {
    for (const end of this.#unsubscribe) end();
    this.#stop();
  }

  /** @throws when the end is not the client's */
  #isOver(): boolean {
    if (this.#isInputOver) {
      if (this.#inputError !== undefined) throw this.#inputError;
      return true;
    }
    if (!this.#isStopped) return false;
    throw numbered(this.#context.server.draining.reason, this.#answered);
  }

  #takeDue(): Acknowledgement[] {
    const due: Acknowledgement[] = [];
    for (const { answer, byteCount, itemBytes } of this.#entries) {
      if (answer === undefined) break;
      due.push(answer);
      this.#bytes -= byteCount;
      this.#context.free(itemBytes);
    }
    this.#entries.splice(0, due.length);
    this.#answered += due.length;
    if (due.length > 0) this.#room.wake();
    return due;
  }

  /** Called once for each entry, when the topic has acknowledged or refused it. */
  #decided(): void {
    this.#pendingCount -= 1;
    if (this.#pendingCount > 0) return;
    this.#last = undefined;
    this.#release?.();
    this.#release = undefined;
  }

  async #take(input: AppendStreamRequest["batches"]): Promise<void> {
    const { meter } = this.#context;
    try {
      for await (const batches of input) {
        for (const batch of batches) {
          // One message can have far more records than a single request.
          while (meter?.exceeds("records") === true && !this.#isStopped) {
            meter.checkFreeBy(this.#context.giveUpMs);
            await meter.whenFreeOrThrow(this.#context);
          }
          const itemBytes = ENTRY_BYTES + itemBytesOf(batch);
          while (!this.#isStopped && !(this.#hasRoom() && this.#tryRetain(itemBytes)))
            await this.#room.wait();
          if (this.#isStopped) return;
          this.#start(batch, itemBytes);
        }
        // Asking for more releases the room of these messages. While others wait for it, that must follow their use.
        while (
          this.#context.budgets.intake?.hasWaiting &&
          this.#bytes > LARGE_MESSAGE_BYTES &&
          !this.#isStopped
        ) {
          await this.#room.wait();
        }
      }
      this.#isInputOver = true;
    } catch (thrown) {
      this.#isInputOver = true;
      this.#inputError = thrown;
    } finally {
      this.#due.wake();
    }
  }

  #hasRoom(): boolean {
    const { server } = this.#context;
    const { caller } = this.#context.access;
    if (this.#isHeld || !this.#isWithin(server.limits)) return false;
    if (caller === undefined || this.#isWithin(SHARED_PIPELINE)) return true;
    return server.guard?.turns.isContended(caller) !== true;
  }

  /**
   * Reserves memory for a batch.
   * @returns false if the batch must wait until earlier ones release theirs
   * @throws RATE_LIMITED if there is neither enough memory nor an earlier batch
   */
  #tryRetain(itemBytes: number): boolean {
    const refusal = this.#context.retain(itemBytes);
    if (refusal !== undefined && this.#entries.length === 0)
      throw numbered(refusal, this.#answered);
    return refusal === undefined;
  }

  #isWithin({ pipelineBatchesMax, pipelineBytesMax }: typeof SHARED_PIPELINE): boolean {
    return this.#entries.length < pipelineBatchesMax && this.#bytes < pipelineBytesMax;
  }

  #start(batch: AppendRequest, itemBytes: number): void {
    const { meter, server } = this.#context;
    const { caller } = this.#context.access;
    const entry: Entry = { byteCount: 0, itemBytes, answer: undefined, refusal: undefined };
    const number = this.#answered + this.#entries.length;
    this.#entries.push(entry);
    this.#pendingCount += 1;
    if (caller !== undefined) this.#release ??= server.guard?.turns.occupy(caller);
    if (meter !== undefined) meterAppend(batch, meter);
    const refuse = (thrown: unknown) => {
      const address = {
        topic: this.#topicName,
        ...(this.#routedIn && { routedIn: this.#routedIn }),
      };
      entry.refusal = {
        thrown: numbered(errorOfStream(this.#node, address, batch, thrown), number),
      };
      this.#decided();
      this.#stop();
    };
    try {
      allowBatch(batch, this.#context);
      entry.byteCount = checkOnce(batch, server.limits);
      this.#bytes += entry.byteCount;
      // A stream may last for days, and its trace must end somewhere.
      const span = number < TRACED_BATCHES_MAX ? this.#context.span : undefined;
      const sender = this.#context;
      const owner = sender.access.producerOwner;
      const { topic, earlier, partitionCount } = this.#placeOf(batch);
      const options = { span, sender, owner, partitionCount };
      const routedIn = this.#routedIn;
      const own = routedIn?.isByKey === false ? { ...batch, routedIn } : batch;
      const waits = earlier === undefined && readsFirst(topic, own, sender);
      let answering: Promise<Acknowledgement>;
      if (earlier !== undefined) answering = answerRetry(topic, earlier, batch, options);
      else if (waits && this.#last !== undefined)
        answering = this.#last.then(() => appendAtLeader(this.#node, topic, own, options, sender));
      else answering = appendAtLeader(this.#node, topic, own, options, sender);
      this.#last = answering;
      if (earlier === undefined) auditDeletions(this.#topicName, batch, answering, sender);
      const holds = waits || (owner !== undefined && batch.unchanged !== undefined);
      this.#isHeld = holds;
      const { buffer } = batch;
      answering.then((answer) => {
        buffer?.release();
        entry.answer = answer;
        if (holds) this.#isHeld = false;
        this.#decided();
        this.#due.wake();
      }, refuse);
    } catch (thrown) {
      refuse(thrown);
    }
  }

  /** @throws FIELD_INVALID when the batch names another than the first one; as `NodeSource.topicOf` */
  #placeOf(batch: AppendRequest): BatchPlace {
    const { topic: named, topicId = 0 } = batch;
    const routedIn = this.#routedIn;
    const first = routedIn?.name ?? this.#topicName;
    if (named !== "" && named !== first)
      throw fieldError(
        "batches.topic",
        `expected "${first}" as in the first batch, got "${named}"`,
      );
    const address = { topic: this.#topicName, topicId, ...(routedIn && { routedIn }) };
    const place = placeOfBatch(this.#node, address, batch, this.#layout);
    this.#layout = place;
    const { topic } = place;
    if (place.earlier !== undefined) return place;
    // Without a producer, only a refusal at this point keeps the next batches from being appended.
    if (batch.producer === undefined && topic.partition && topic.splitGate?.hasSplit && !routedIn)
      checkRecordsBelong(topic.partition, batch.records);
    if (routedIn === undefined) return place;
    const partition = partitionOfBatch(batch, routedIn);
    if (typeof partition !== "number" || partition === topic.partition?.index) return place;
    throw partitionRequired(
      routedIn,
      `a stream appends to only one: its first batch selected partition ${topic.partition?.index}, and this batch belongs to partition ${partition}`,
    );
  }

  /** Takes no more batches; those in flight are still answered. */
  #stop(): void {
    this.#isStopped = true;
    this.#room.wake();
    this.#due.wake();
  }
}

export function numbered(thrown: unknown, batchNumber: number): unknown {
  if (!(thrown instanceof ProglogError)) return thrown;
  return new ProglogError(thrown.reason, thrown.message, {
    metadata: { ...thrown.metadata, batchNumber },
    cause: thrown,
  });
}
