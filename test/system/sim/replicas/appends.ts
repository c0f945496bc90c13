import { CAUSE_DELETE_KEYS } from "../../../../src/topics/records/deletion-cause.ts";
import { encodeRecords, type RecordFields } from "../../../../src/topics/records/record.ts";
import type { ProduceBatch } from "../../../../src/topics/topics.ts";
import { keptBatch } from "../../../support/stored-batches.ts";
import type { Turn } from "./turn.ts";

/** Finds the texts with which the values begin. No two records have the same. */
export function valuesIn(bytes: Uint8Array): string[] {
  return (
    Buffer.from(bytes)
      .toString("latin1")
      .match(/<value \d+>/g) ?? []
  );
}

/** Appends a batch with any combination of features that the product allows. */
export function append(turn: Turn): Promise<unknown> {
  const { draw, state } = turn;
  if (turn.uses("stored batch"))
    return produce(turn, { records: storedRecords(turn), isFromKafka: true });
  const records = drawRecords(turn);
  if (turn.uses("Kafka producer")) {
    const kafkaProducer = {
      ...nextBatchOf(turn, turn.name("kafka"), records.count),
      mayResume: true,
    };
    return produce(turn, { records, kafkaProducer, isFromKafka: true });
  }
  const isFenced = turn.uses("fencing");
  return produce(turn, {
    records,
    unchanged: turn.uses("unchanged keys") ? unchangedKeys(turn) : undefined,
    expectedNextOffset: turn.uses("expected offset") ? state.nextOffset : undefined,
    producer: turn.uses("producer") ? nextBatchOf(turn, turn.name("p"), 1) : undefined,
    fencingToken: isFenced ? turn.unique() + draw.integer(0, 20) : undefined,
    fencingScope: isFenced ? draw.maybe(0.5, () => turn.name("scope")) : undefined,
    options: turn.uses("record IDs") ? [{ index: 0, id: turn.name("id") }] : undefined,
    transaction: turn.uses("transaction") ? turn.enlistment() : undefined,
  });
}

export function appendDelayed(turn: Turn, delayMsMax: number): Promise<unknown> {
  const id = turn.uses("record IDs") ? turn.name("id") : undefined;
  return produce(turn, {
    records: drawRecords(turn),
    options: [{ index: 0, id, delayMs: turn.draw.integer(1, delayMsMax) }],
    transaction: turn.uses("transaction") ? turn.enlistment() : undefined,
  });
}

export async function openProducer(turn: Turn, level?: "at level 1"): Promise<void> {
  const producerId = turn.name("p");
  const opened = level
    ? await turn.propose({ kind: "open", producerId })
    : await turn.leader.handle.openProducer(producerId);
  if ("epoch" in opened)
    turn.clients.producers.set(producerId, { epoch: opened.epoch, sequence: 0 });
}

async function produce(turn: Turn, batch: ProduceBatch): Promise<void> {
  const { id = "", sequence = 0 } = batch.producer ?? batch.kafkaProducer ?? {};
  const known = turn.clients.producers.get(id);
  try {
    await turn.leader.handle.produce(batch, { sender: { writer: "writer" } });
  } catch (error) {
    if (known !== undefined) known.sequence = Math.min(known.sequence, sequence);
    throw error;
  }
}

/** Sometimes it is a retry. */
function nextBatchOf({ clients, draw }: Turn, id: string, step: number) {
  const known = clients.producers.get(id) ?? { epoch: 0, sequence: 0 };
  clients.producers.set(id, known);
  const batch = { id, ...known };
  if (draw.chance(0.85)) known.sequence += step;
  return batch;
}

/** Sometimes the condition begins just before the window. */
function unchangedKeys(turn: Turn) {
  const { conflictWindowStart, nextOffset } = turn.state;
  const since = turn.draw.integer(Math.max(0, conflictWindowStart - 1), nextOffset);
  return { since, keys: [turn.key()] };
}

function drawRecords(turn: Turn) {
  const { draw } = turn;
  const records = Array.from({ length: draw.scaled(1, 6) }, (): RecordFields => {
    const bytes = turn.uses("large records") ? draw.scaled(100, 6_000) : 0;
    const value = Buffer.from(`<value ${turn.unique()}>`.padEnd(bytes, "."));
    if (draw.chance(0.05)) return { value };
    if (draw.chance(0.9)) return { key: turn.key(), value };
    const cause = turn.isCurrent && draw.chance(0.4) ? CAUSE_DELETE_KEYS : undefined;
    return { key: turn.key(), isTombstone: true, cause };
  });
  return encodeRecords(records);
}

function storedRecords(turn: Turn) {
  const count = turn.draw.integer(2, 12);
  const records = Array.from({ length: count }, () => ({
    key: turn.key().toString(),
    value: `<value ${turn.unique()}>`.padEnd(4_200 / count, "."),
  }));
  const tombstones = turn.draw.chance(0.3) ? [{ key: turn.key().toString(), value: null }] : [];
  return keptBatch([...records, ...tombstones], turn.draw.chance(0.8)).records;
}
