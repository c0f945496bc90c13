/* Moves dead letters between a consumer group's open records and `PackedLetters`. Every replica does so alike. */
import type { Lanes } from "../lanes.ts";
import { newRecord, type OpenRecord, WAITING } from "../open-record.ts";

/** Whether nothing but their offsets need be known of the other open records of a dead letter's lane. */
export function isPackable(letter: Readonly<OpenRecord>): boolean {
  return (letter.within?.open ?? []).every((one, at) =>
    at === 0 ? one === letter : one.status === WAITING && one.attempts === 0,
  );
}

/**
 * Packs dead letters. The open records behind them become passed records.
 * @param continues frees all lanes that dead letters block, because the consumer group's setting may have changed
 * @param close removes an open record
 * @returns the number of records that became passed
 */
export function packLetters(
  letters: readonly OpenRecord[],
  lanes: Lanes,
  continues: boolean,
  close: (record: OpenRecord) => void,
): number {
  const { packed } = lanes;
  if (continues) {
    packed.freeLanes();
    for (const letter of letters) lanes.leave(letter);
  }
  const packable = letters.filter(isPackable);
  packed.add(packable);
  let passedCount = 0;
  for (const letter of packable) {
    const { within, lane, offset } = letter;
    if (within === undefined) {
      close(letter);
      continue;
    }
    const next = within.open[1]?.offset ?? within.next;
    passedCount += within.open.length - 1;
    lanes.setNext(within, -1);
    for (const record of [...within.open]) close(record);
    packed.lanes.set({ lane, offset, next });
  }
  return passedCount;
}

/** Unpacks up to `count` freed lanes and retried letters. @returns the waiting records, which their lanes already list */
export function unpackLetters(lanes: Lanes, count: number): OpenRecord[] {
  const records: OpenRecord[] = [];
  for (const { lane, offset, next } of lanes.packed.take(count)) {
    const within = lane === 0 ? undefined : lanes.add(lane);
    if (offset >= 0) {
      const record = newRecord(offset, lane, within, 0);
      record.status = WAITING;
      within?.open.push(record);
      records.push(record);
    }
    if (within !== undefined) lanes.setNext(within, next);
  }
  return records;
}
