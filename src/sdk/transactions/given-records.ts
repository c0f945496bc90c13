import { topicOfName } from "../../base/partitions.ts";
import type { LogRecord } from "../types.ts";
import type { History, KeyState, Source } from "./key-reads.ts";
import { ReadSet } from "./read-set.ts";

/** The reads of a test job, which find the records that `recordsOf` returns for a topic, and no others. */
export function readsOfGiven(recordsOf: (topic: string) => Promise<LogRecord[]>): ReadSet {
  const readHistory = async (source: Source, key: Uint8Array, from: number): Promise<History> => {
    const name = topicOfName(source.name);
    const all = await recordsOf(name);
    const own = all.filter((record) => record.key.join() === key.join());
    const state: KeyState = {
      name,
      topicId: 0,
      since: all.length,
      key,
      last: own.at(-1) ?? null,
      isNamed: false,
    };
    return { records: own.filter(({ offset }) => offset >= from), state };
  };
  const readStates = (source: Source, keys: readonly Uint8Array[]) =>
    Promise.all(keys.map(async (key) => (await readHistory(source, key, 0)).state));
  return new ReadSet({ readHistory, readStates });
}
