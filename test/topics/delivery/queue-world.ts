import assert from "node:assert/strict";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { memberName } from "../../../src/base/member-names.ts";
import type { GroupSettings } from "../../../src/topics/definitions/settings.ts";
import { Isolation } from "../../../src/topics/delivery/isolation.ts";
import { LaneIndex } from "../../../src/topics/delivery/lane-index.ts";
import { PendingSettlements } from "../../../src/topics/delivery/pending-settlements.ts";
import { Picker } from "../../../src/topics/delivery/picker.ts";
import {
  type GroupCommand,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RENEWED,
  readGroupCommand,
  writeGroupCommand,
} from "../../../src/topics/groups/commands.ts";
import type { Delivered, GroupState } from "../../../src/topics/groups/state.ts";
import { GroupTable } from "../../../src/topics/groups/table.ts";
import { MemoryLog } from "./memory-log.ts";

const STEP_MS = 200;
export const LEASE_MS = 10_000;

export interface Job {
  /** 0 stands for no key. */
  readonly key: number;
  readonly takesMs: number;
  readonly ends?: "crash" | "failure" | undefined;
}

export interface QueueOptions {
  /** The jobs of each partition. */
  readonly jobs: readonly (readonly Job[])[];
  readonly settings?: GroupSettings;
  readonly concurrency?: number;
  readonly batchSize?: number;
  readonly isKafka?: boolean;
  readonly hasQueueRules?: boolean;
  /** Each partition gets a new leader, which starts from a snapshot, at this interval. */
  readonly failoverMs?: number;
}

interface Partition {
  readonly jobs: readonly Job[];
  readonly log: MemoryLog;
  table: GroupTable;
  index: LaneIndex;
  isolation: Isolation;
}

interface Batch extends Delivered {
  readonly partition: Partition;
  readonly endMs: number;
  readonly crashes: boolean;
}

function stateOf({ table }: Partition): GroupState {
  return table.get("g")?.state ?? assert.fail("the group is gone");
}

/** A queue with one worker process, which is restarted at once. It acknowledges a batch when its slowest job has ended. */
export class QueueWorld {
  nowMs = 0;
  crashCount = 0;
  /** When each job was done, and the attempts with which it was delivered. */
  readonly doneMs = new Map<Job, number>();
  readonly attempts = new Map<Job, number[]>();
  readonly #options: QueueOptions;
  readonly #partitions: Partition[];
  readonly #batches = new Map<number, Batch>();
  #turn = 0;

  constructor(options: QueueOptions) {
    this.#options = options;
    const queue = {
      leaseMs: LEASE_MS,
      attemptsMax: 154,
      openMax: 10_000,
      continuesPastDeadLetters: 1,
    };
    const settings = { ...queue, ...options.settings };
    this.#partitions = options.jobs.map((jobs, at) => {
      const partition = {
        jobs,
        log: new MemoryLog(),
        table: new GroupTable(),
        ...this.#leader(at),
      };
      for (const { key } of jobs) partition.log.append(key, key);
      this.#apply(partition, {
        kind: "create-group",
        group: "g",
        topicsBefore: 0,
        offset: 0,
        settings,
      });
      return partition;
    });
  }

  get states(): GroupState[] {
    return this.#partitions.map(stateOf);
  }

  get deadLetters() {
    return this.#partitions.flatMap((one) =>
      stateOf(one)
        .deadLetters()
        .map(({ offset, reason }) => ({ job: one.jobs[offset], reason })),
    );
  }

  /** Runs until nothing is left to do, or for that long. */
  run(durationMs = 3_600_000): this {
    const isOver = (one: Partition) =>
      stateOf(one).isQuiet && stateOf(one).position === one.jobs.length;
    const endMs = this.nowMs + durationMs;
    while (this.nowMs < endMs && !this.#partitions.every(isOver)) this.#step();
    return this;
  }

  kill(): void {
    this.crashCount += 1;
    this.#batches.clear();
  }

  #leader(at: number) {
    const others = () => this.states.filter((_, other) => other !== at);
    return { index: new LaneIndex(), isolation: new Isolation(at, others) };
  }

  #apply({ table }: Partition, command: GroupCommand) {
    const { hasQueueRules = true, jobs } = this.#options;
    const writer = new ByteWriter();
    writeGroupCommand(writer, { ...command, hasQueueRules, partitionCount: jobs.length });
    return table.apply(
      readGroupCommand(new ByteReader(writer.bytes)),
      { term: 1, atMs: this.nowMs },
      0,
    );
  }

  #step(): void {
    const { concurrency = 8, failoverMs = Number.POSITIVE_INFINITY } = this.#options;
    this.nowMs += STEP_MS;
    for (const [at, partition] of this.#partitions.entries()) {
      if (this.nowMs % failoverMs === 0) {
        const writer = new ByteWriter();
        partition.table.encode(writer);
        const table = GroupTable.decode(new ByteReader(writer.finish()));
        Object.assign(partition, { table }, this.#leader(at));
      }
      this.#apply(partition, { kind: "tick" });
    }
    for (const [slot, batch] of this.#batches) {
      if (batch.endMs > this.nowMs) this.#settle(batch, [], OUTCOME_RENEWED);
      else if (batch.crashes) this.kill();
      else {
        this.#batches.delete(slot);
        const fails = (offset: number) => batch.partition.jobs[offset]?.ends === "failure";
        const done = batch.offsets.filter((offset) => !fails(offset));
        const lost = this.#settle(batch, done, OUTCOME_DONE);
        this.#settle(batch, batch.offsets.filter(fails), OUTCOME_FAILED);
        for (const offset of done) {
          if (!lost.includes(offset))
            this.doneMs.set(batch.partition.jobs[offset] as Job, this.nowMs);
        }
      }
    }
    for (let slot = 0; slot < concurrency; slot += 1) {
      if (!this.#batches.has(slot) && !this.#partitions.some(() => this.#receive(slot))) break;
    }
  }

  /** @returns the lost offsets */
  #settle({ partition, deliveryId }: Batch, offsets: number[], outcome: number) {
    const settlements = [{ deliveryId, offsets, outcome, delayMs: undefined, reason: "" }];
    const call = { group: "g", member: "", isReceive: false, sequence: 0, settlements };
    const result = this.#apply(partition, { kind: "settle", ...call });
    return result.kind === "settled" ? result.settled.lost : assert.fail(result.kind);
  }

  /** Asks the next partition for a batch. */
  #receive(slot: number): boolean {
    const { batchSize: recordsMax = 1, isKafka: takesOnePerLane } = this.#options;
    this.#turn += 1;
    const partition = this.#partitions[this.#turn % this.#partitions.length] as Partition;
    const { log, index, isolation } = partition;
    const state = stateOf(partition);
    const member = `${memberName({ host: "h", pid: this.crashCount }, "0".repeat(16))}-${slot}`;
    const waiting = [{ member, sequence: 0, recordsMax, bytesMax: 1, takesOnePerLane }];
    const select = isolation.begin(state, state.nowMs);
    const picker = new Picker(state, index, new PendingSettlements(), state.nowMs, waiting, select);
    while (picker.wantsMore && picker.to < log.nextOffset) {
      picker.scan(log.run(picker.to, Math.min(log.nextOffset, picker.to + 100)), log.laneAt);
    }
    const picked = picker.finish("g");
    const outcome = picked && this.#apply(partition, picked.command);
    log.teach(index, state.position, 10_000);
    const delivered = outcome?.kind === "delivered" ? outcome.delivered?.[0] : undefined;
    if (!delivered?.offsets.length) return false;
    const jobs = delivered.offsets.map((offset) => partition.jobs[offset] as Job);
    for (const [at, job] of jobs.entries()) {
      this.attempts.set(job, [...(this.attempts.get(job) ?? []), delivered.attempts[at] ?? 0]);
    }
    const poison = jobs.find(({ ends }) => ends === "crash");
    const endMs = this.nowMs + (poison?.takesMs ?? Math.max(...jobs.map(({ takesMs }) => takesMs)));
    this.#batches.set(slot, { ...delivered, partition, endMs, crashes: poison !== undefined });
    return true;
  }
}
