import type { AppendCommand } from "../../../src/topics/state/batches.ts";
import type { PartitionCommand } from "../../../src/topics/state/commands.ts";
import type { CommandOutcome } from "../../../src/topics/state/partition-state.ts";

interface Batch {
  readonly firstOffset: number;
  readonly recordCount: number;
  readonly appendTimeUs: number;
  readonly command: AppendCommand;
}

/**
 * What a topic is, written down as history and looked up from scratch each time:
 * slow, and too simple to be wrong in the same way as the state machine. It
 * forgets no producer, so tests must not open more than a topic remembers.
 */
export class TopicTwin {
  readonly batches: Batch[] = [];
  readonly opens: { readonly id: string; readonly epoch: number }[] = [];
  readonly clocks: { readonly batch: number; readonly clockUs: number }[] = [];
  start = 0;

  get next(): number {
    let count = 0;
    for (const batch of this.batches) count += batch.recordCount;
    return count;
  }

  apply(command: PartitionCommand, raftIndex: number): CommandOutcome | "refused" {
    switch (command.kind) {
      case "append":
        return this.#append(command);
      case "open":
      case "open-above": {
        const epoch = raftIndex + (command.kind === "open" ? 0 : command.idBase);
        this.opens.push({ id: command.producerId, epoch });
        return { kind: "opened", epoch };
      }
      case "trim":
      case "trim-counted":
        if (command.beforeOffset > this.next) return "refused";
        if (command.beforeOffset > this.start) this.start = command.beforeOffset;
        return { kind: "trimmed", firstOffset: this.start };
      case "settings":
      case "group":
      case "transaction":
      case "change-delayed":
      case "cancel-delayed":
      case "release":
      case "keep-jobs":
      case "trim-keeping":
      case "kafka-offset":
      case "forget-kafka-producers":
      case "reset-id-times":
      case "erase-copies":
        throw new Error("The twin has no settings, no groups and no delays");
      case "clock":
        this.clocks.push({ batch: this.batches.length, clockUs: command.clockUs });
        return { kind: "clock" };
      case "archived":
      case "register-schedule":
      case "delete-schedule":
      case "sizes":
      case "index-keys":
      case "erase-keys":
      case "erase-marked-keys":
      case "erase-keys-except":
      case "settings-promising":
      case "end-promise":
      case "split":
      case "finish-split":
      case "prune":
      case "walked-deadlines":
      case "note-deletion":
      case "erase-trimmed":
      case "note-erased":
      case "remove-tombstones":
      case "compact":
      case "restore":
      case "restore-state":
      case "end-restore":
      case "end-restore-above":
      case "end-restore-exact":
        throw new Error("The twin is not archived, not compacted, and not restored");
    }
  }

  /** Batches of one epoch of a producer, in order. */
  ofProducer(id: string, epoch: number): Batch[] {
    return this.batches.filter(
      ({ command: { producer } }) => producer?.id === id && producer.epoch === epoch,
    );
  }

  epochOf(id: string): number | undefined {
    return this.opens.findLast((open) => open.id === id)?.epoch;
  }

  /** Why a batch is not appended; the reasons in the order in which they count. */
  reason(command: AppendCommand): string | undefined {
    const { producer, fencingToken, fencingScope, expectedNextOffset } = command;
    const current = producer && this.epochOf(producer.id);
    const mine = producer ? this.ofProducer(producer.id, producer.epoch) : [];
    const isCurrent = producer !== undefined && producer.epoch === current;
    if (isCurrent && producer.sequence < mine.length - 32) return "SEQUENCE_TOO_OLD";
    const tokens = this.batches
      .filter((batch) => batch.command.fencingScope === fencingScope)
      .map((batch) => batch.command.fencingToken ?? 0);
    if (fencingToken !== undefined && tokens.some((token) => token > fencingToken)) return "FENCED";
    if (producer !== undefined) {
      if (current === undefined || producer.epoch > current) return "PRODUCER_UNKNOWN";
      if (producer.epoch < current) return "PRODUCER_FENCED";
      if (producer.sequence > mine.length) return "SEQUENCE_GAP";
    }
    if (expectedNextOffset !== undefined && expectedNextOffset !== this.next) {
      return "OFFSET_MISMATCH";
    }
    return undefined;
  }

  #append(command: AppendCommand): CommandOutcome | "refused" {
    const { producer } = command;
    if (producer !== undefined && producer.epoch === this.epochOf(producer.id)) {
      const mine = this.ofProducer(producer.id, producer.epoch);
      const first = mine[producer.sequence];
      if (first !== undefined && producer.sequence >= mine.length - 32) {
        const { firstOffset, recordCount, appendTimeUs } = first;
        return { kind: "appended", firstOffset, recordCount, appendTimeUs, duplicate: true };
      }
    }
    if (this.reason(command) !== undefined) return "refused";
    let lastUs = 0;
    for (const [at, { appendTimeUs }] of [...this.batches, { appendTimeUs: 0 }].entries()) {
      for (const { batch, clockUs } of this.clocks) {
        if (batch === at) lastUs = Math.min(lastUs, clockUs);
      }
      lastUs = Math.max(lastUs, appendTimeUs);
    }
    const batch: Batch = {
      firstOffset: this.next,
      recordCount: command.recordCount,
      appendTimeUs: Math.max(command.clockUs, lastUs),
      command,
    };
    this.batches.push(batch);
    const { firstOffset, recordCount, appendTimeUs } = batch;
    return { kind: "appended", firstOffset, recordCount, appendTimeUs, duplicate: false };
  }
}
