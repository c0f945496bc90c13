/* A backup ends at the stable offset, but the state of its topic also describes the records after it. */
import { elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { MIB, toOffset } from "../../base/units.ts";
import type { CapturedPartition } from "../../storage/record-block.ts";
import type { TopicSettings } from "../definitions/settings.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import { Schedule } from "../delays/schedule.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import { decodePartitionData, encodePartitionData } from "../state/partition-data.ts";

const READ_LIMITS = { recordsMax: 1_000, bytesMax: MIB };

/** Captures the state as it is at the call, for a backup that ends at the stable offset. */
export async function captureStable(
  replica: PartitionMachine,
  settings: TopicSettings,
): Promise<Pick<CapturedPartition, "nextOffset" | "state" | "transactions">> {
  const { state, reader } = replica;
  const { stableOffset, nextOffset: logEndOffset, transactions: table } = state;
  const whole = { nextOffset: stableOffset, state: state.encode("backup", settings) };
  if (table.lastUseUs === 0) return whole;
  const [oldest] = table.open();
  const transactions = {
    lastUseUs: table.lastUseUs,
    openSinceUs: oldest?.beginUs,
    hasConsumers: !state.groups.isEmpty || !state.kafkaOffsets.isUnused,
    logEndOffset,
    heldCount: table.countCommitted(stableOffset, logEndOffset),
  };
  if (stableOffset === logEndOffset) return { ...whole, transactions };
  const isBeforeHeld = (offset: number) => table.countCommitted(stableOffset, offset + 1) === 0;
  const firstHeld = firstNotBefore(stableOffset, logEndOffset, isBeforeHeld);
  const timeAt = (offset: number) => reader.appendTimeAt(toOffset(offset));

  // A restore itself drops the record IDs, Kafka's batches and the waiting records beyond the end of the state.
  const data = decodePartitionData(whole.state);
  data.nextOffset = stableOffset;
  // This time separates the saved records from the later ones. It is 0 if the record has been trimmed meanwhile.
  data.lastAppendTimeUs = (await timeAt(stableOffset)) || data.lastAppendTimeUs;
  data.timeResets = data.timeResets.filter((offset) => offset <= stableOffset);
  data.conflictFloor = Math.min(data.conflictFloor, stableOffset);
  data.producers.forgetFrom(stableOffset);
  const released = await findReleased(replica, stableOffset, logEndOffset);
  if (released.length > 0) data.delays.waiting = withDue(data.delays.waiting, released);
  const heldSinceUs = firstHeld < logEndOffset ? await timeAt(firstHeld) : undefined;
  return {
    nextOffset: stableOffset,
    state: encodePartitionData(data, "backup"),
    transactions: { ...transactions, heldSinceUs },
  };
}

/** The delayed records whose copies are in [first, endOffset). Without those copies, they must be released again. */
async function findReleased(
  { state, uncommitted }: PartitionMachine,
  first: number,
  endOffset: number,
) {
  const originals: number[] = [];
  const copy: FoundCopy = { originalOffset: 0, start: 0 };
  for (let next = state.delays.copies.nextFrom(first); next < endOffset;) {
    const run = await uncommitted.readKept(next, { ...READ_LIMITS, endOffset });
    if (run === undefined) break;
    for (let at = 0; at < run.count; at += 1) {
      const end = elementAt(run.ends, at);
      // A canceled record stays canceled.
      if (findCopy(run.bytes, elementAt(run.starts, at), end, copy) && copy.start < end)
        originals.push(copy.originalOffset);
    }
    next = state.delays.copies.nextFrom(run.resumeOffset);
  }
  return originals;
}

function withDue(waiting: Schedule, offsets: readonly number[]): Schedule {
  const all = [...waiting, ...offsets.map((offset) => ({ offset, dueMs: 0 }))];
  const merged = new Schedule();
  for (const { offset, dueMs } of all.sort((left, right) => left.offset - right.offset))
    merged.add(offset, dueMs);
  return merged;
}
