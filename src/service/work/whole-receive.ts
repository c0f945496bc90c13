/*
 * A Receive that names a partitioned topic (ADR 106). It applies its settlements, and then repeats these steps:
 *
 * 1. Ask each leader which of its partitions are ready, and which have already delivered to this call. The server keeps
 *    nothing between calls, so this is how a retry finds its records.
 * 2. Receive from one ready partition after the other, without waiting, until one has records.
 * 3. If none is ready, join the long polls that all idle workers of the group share.
 */

import { Backoff, NO_JITTER } from "../../base/backoff.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { waitFor } from "../../base/wait.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";
import { checkNotGrown, type PartitionedTopic } from "../../topics/records/partitioning.ts";
import type { RequestContext } from "../context.ts";
import { groupRefusal, RECEIVE, type Receipt, type ReceiveRequest } from "../groups.ts";
import { CONSUME_WAIT_MS_MAX, toCount } from "../limits.ts";
import type { Operation } from "../operation.ts";
import { PARTITION_BYTES } from "../readiness/find-ready.ts";
import type { ReadinessReport, UnavailablePartition } from "../readiness/local-partitions.ts";
import { type AskServer, PartitionSearch } from "../readiness/partition-search.ts";
import type { SharedPolls } from "../readiness/shared-polls.ts";
import { sharedWaitEndMs } from "../routing/leader-search.ts";
import type { ForwardPart, WholeOperation, WholeTopic } from "../whole-topic.ts";
import {
  afterSettling,
  type ForwardSettle,
  merge,
  type Settled,
  type SettledPart,
  settleParts,
} from "./whole-settle.ts";

/** A call that has found no records waits this long from its start for unavailable partitions, even beyond its `wait`. */
const FAILOVER_MS = 5_000;
const FAILOVER_POLL_MS = 250;

/** The pause after a round in which ready partitions had no records. Usually, another member was faster. */
const PAUSE_MS_MIN = 1;
const PAUSE_MS_MAX = 100;

/** Its multiples select the partitions evenly for each group, however the calls of different groups alternate. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

/** The response of another server, of which only these fields are decoded. */
export interface RelayedReceipt {
  readonly response: Uint8Array;
  readonly recordCount: number;
  readonly canceled: readonly number[];
}

/** The records of one partition. */
interface Delivery {
  readonly partition: number;
  readonly receipt: Receipt | RelayedReceipt;
  /** The time from the start of the whole call to the start of this part. */
  readonly beforeMs: number;
}

export interface WholeReceipt {
  readonly whole: PartitionedTopic;
  readonly settled: Settled;
  readonly delivery: Delivery | undefined;
  readonly allSettled: boolean;
}

/** The calls to other servers. The front end supplies them. */
export interface RemoteWork {
  readonly askServer: (context: RequestContext) => AskServer;
  readonly receive: ForwardPart<ReceiveRequest, Receipt | RelayedReceipt>;
  readonly settle: ForwardSettle;
}

/** What the calls of one server share. */
interface Shared {
  readonly remote: RemoteWork;
  readonly polls: SharedPolls;
  /** From 0 to below 1: where the last round began in its list of ready partitions. */
  turn: number;
}

const RECEIVE_PART: Operation<ReceiveRequest, Receipt | RelayedReceipt> = RECEIVE;

/** `RECEIVE`, which also accepts the name of a partitioned topic. Each server has its own instance. */
export function receiveOperation(
  remote: RemoteWork,
  polls: SharedPolls,
): WholeOperation<ReceiveRequest, Receipt | WholeReceipt> {
  const shared = { remote, polls, turn: 0 };
  return {
    ...RECEIVE,
    followsGrowth: true,
    serveWhole: (whole, request) => new WholeReceive(whole, request, shared).run(),
    meterResult(result, meter) {
      const receipt = "whole" in result ? result.delivery?.receipt : result;
      if (receipt !== undefined) meter.use("records", summarize(receipt).recordCount);
      return result;
    },
  };
}

function summarize(receipt: Receipt | RelayedReceipt): Omit<RelayedReceipt, "response"> {
  if ("response" in receipt) return receipt;
  const { received, settled } = receipt.result;
  return { recordCount: received.records.attempts.length, canceled: settled.canceled ?? [] };
}

class WholeReceive {
  readonly #whole: WholeTopic;
  readonly #request: ReceiveRequest;
  readonly #shared: Shared;
  readonly #startMs: number;
  readonly #partitions: readonly number[];
  #settled: SettledPart[] = [];
  #delivery: Delivery | undefined;

  constructor(whole: WholeTopic, request: ReceiveRequest, shared: Shared) {
    this.#whole = whole;
    this.#request = request;
    this.#shared = shared;
    this.#startMs = whole.context.server.clock.monotonicMs();
    this.#partitions = allPartitions(whole.topic.partitionCount);
  }

  async run(): Promise<WholeReceipt> {
    const { context, topic } = this.#whole;
    const refusal = context.retain(topic.partitionCount * PARTITION_BYTES);
    if (refusal !== undefined) throw refusal;
    const settles = this.#request.settlements.length > 0;
    if (settles) {
      const request = { ...this.#request, isOfReceive: true };
      this.#settled = await settleParts(this.#whole, request, this.#shared.remote.settle);
    }
    let allSettled = false;
    try {
      allSettled = await this.#find();
    } catch (thrown) {
      // After a growth, and on a server that stops, the member gets the result of its settlements and calls again.
      const endsEarly = hasReason(thrown, "PARTITION_REQUIRED") || hasReason(thrown, "DRAINING");
      const hasWaited = this.#request.waitMs > 0 && hasReason(thrown, "PARTITION_REQUIRED");
      if (!settles && !hasWaited) throw thrown;
      if (!endsEarly) throw hasReason(thrown, "GROUP_ASIDE_FULL") ? thrown : afterSettling(thrown);
    }
    return { whole: topic, settled: merge(this.#settled), delivery: this.#delivery, allSettled };
  }

  get #elapsedMs(): number {
    return this.#whole.context.server.clock.monotonicMs() - this.#startMs;
  }

  /** Ends when the call has a response. @returns whether all partitions are settled */
  async #find(): Promise<boolean> {
    const { context } = this.#whole;
    const waitMs = Math.min(this.#request.waitMs, CONSUME_WAIT_MS_MAX);
    const failoverMs = Math.min(FAILOVER_MS, sharedWaitEndMs(context) - this.#startMs);
    const backoff = new Backoff(NO_JITTER, PAUSE_MS_MIN, PAUSE_MS_MAX);
    if (waitMs > 0) context.cancelIfClientEnds();
    for (let isFirst = true; ; isFirst = false) {
      const isLate = this.#elapsedMs >= waitMs;
      const { allSettled, delivered, ready, unavailable } = await this.#search(0);
      if (delivered.length > 0) {
        for (const partition of delivered) if (await this.#receive(partition)) break;
        return false;
      }
      if (await this.#receiveAny(ready)) return false;
      // These rounds may have passed the last records, such as tombstones, so the partitions are asked once more.
      if (isFirst && ready.length > 0) continue;
      const [missing] = unavailable;
      if (unavailable.length === this.#partitions.length) this.#checkExists(unavailable);
      if (isLate && missing === undefined) return allSettled;
      if (isLate && missing !== undefined && this.#elapsedMs >= failoverMs)
        throw this.#errorOf(missing);
      if (ready.length > 0) await waitFor(context.server.clock, backoff.nextDelayMs(), context);
      const leftMs = isLate ? FAILOVER_POLL_MS : Math.ceil(waitMs - this.#elapsedMs);
      if (leftMs > 0 && (await this.#receiveAny((await this.#search(leftMs)).ready))) return false;
    }
  }

  /** @throws as `PartitionSearch.run`; PARTITION_REQUIRED or TOPIC_NOT_FOUND if the topic has grown or is gone */
  async #search(waitMs: number): Promise<ReadinessReport> {
    const { context, node, topic } = this.#whole;
    const { group, member, sequence } = this.#request;
    const query = {
      topic: topic.name,
      topicId: topic.id,
      partitionCount: topic.partitionCount,
      partitions: this.#partitions,
      group,
      member,
      // Other members share a poll that waits.
      sequence: waitMs === 0 ? sequence : 0,
      waitMs,
    };
    const { polls, remote } = this.#shared;
    const search = new PartitionSearch(node, query, context, polls, remote.askServer(context));
    const report = await search.run();
    const present = node.view.partitioned(topic.name);
    checkNotGrown(present, topic.id);
    if (present?.id !== topic.id) throw topicNotFound(topic.name);
    return report;
  }

  /**
   * A partition that refuses the call, for example because its group has stopped, does not hold up the others.
   * @returns whether the call has a response
   * @throws the first refusal if no partition has records; at once an error after which records may have been delivered
   */
  async #receiveAny(ready: readonly number[]): Promise<boolean> {
    if (ready.length === 0) return false;
    this.#shared.turn = (this.#shared.turn + GOLDEN_RATIO) % 1;
    const first = Math.floor(this.#shared.turn * ready.length);
    let refusal: ProglogError | undefined;
    for (const partition of [...ready.slice(first), ...ready.slice(0, first)]) {
      try {
        if (await this.#receive(partition)) return true;
      } catch (thrown) {
        const isOver = this.#whole.context.reason !== undefined;
        if (isOver || !(thrown instanceof ProglogError)) throw thrown;
        if (thrown.metadata["outcome"] === "unknown") throw thrown;
        refusal ??= thrown;
      }
    }
    if (refusal !== undefined) throw refusal;
    return false;
  }

  /** @returns whether the partition has delivered records, or has reported a cancellation */
  async #receive(partition: number): Promise<boolean> {
    const whole = this.#whole;
    const max = whole.context.responseBytesMax(this.#request.answerBytesMax);
    const bytesMax = toCount(this.#request.bytesMax, { fallback: max, max });
    const request = { ...this.#request, settlements: [], bytesMax, waitMs: 0 };
    const beforeMs = Math.floor(this.#elapsedMs);
    const receipt = await whole.run(RECEIVE_PART, partition, request, this.#shared.remote.receive);
    const { canceled, recordCount } = summarize(receipt);
    if (recordCount > 0) this.#delivery = { partition, receipt, beforeMs };
    if (canceled.length > 0)
      this.#settled.push({
        partition,
        canceled,
        lost: [],
        lostCount: 0,
        leaseEndsAfterMs: undefined,
      });
    return recordCount > 0 || canceled.length > 0;
  }

  /** @throws GROUP_NOT_FOUND */
  #checkExists(unavailable: readonly UnavailablePartition[]): void {
    if (unavailable.some(({ error }) => error.reason === "GROUP_NOT_FOUND"))
      throw groupRefusal("GROUP_NOT_FOUND", this.#whole.topic.name, this.#request.group);
  }

  #errorOf({ error, partition }: UnavailablePartition): ProglogError {
    const { name } = this.#whole.topic;
    const reason = error.reason === "GROUP_NOT_FOUND" ? error.reason : "NO_QUORUM";
    const { group } = this.#request;
    const metadata = { topic: partitionName(name, partition), group, partition, outcome: "none" };
    const message = `${error.message}. The available partitions have no records to deliver`;
    return new ProglogError(reason, message, { metadata });
  }
}
