/** The requests with which a transaction reads keys. */
import { partitionName, topicOfName } from "../../base/partitions.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { read } from "../../client-core/reader.ts";
import { openNamed } from "../read/named-partition.ts";
import { readLatest } from "../read/read-latest.ts";
import type { Session } from "../session.ts";
import type { LogRecord } from "../types.ts";
import { Received } from "../values/values.ts";
import type { Condition } from "./request.ts";

const TRIES_MAX = 10;

/** A topic or one of its partitions, as a client reads it. */
export interface Source {
  readonly log: Session;
  readonly name: string;
  readonly partition?: number | undefined;
  readonly signal: AbortSignal;
  /** The library has chosen the partition, and covers the others itself. */
  readonly onePartition?: true;
}

/** What a read has found out about a key in one partition. */
export interface KeyState extends Condition {
  /** The key's last record. It is null if there is none, and undefined if the read began after it. */
  readonly last: LogRecord | null | undefined;
  /** The request has named the partition, so the key may also have records in others. */
  readonly isNamed: boolean;
}

/**
 * Reads keys of any partitions. A topic that is partitioned by client gives a state for each key in each partition, of which
 * only the one with the newest record has `last`.
 */
export async function readStates(source: Source, keys: readonly Uint8Array[]): Promise<KeyState[]> {
  const found = await readLatest(source.log, source, keys);
  return found.flatMap(({ record, snapshots }, at) =>
    snapshots.map(({ partition, topicId, readOffset }) => ({
      name: nameOf(source, partition),
      topicId,
      since: readOffset,
      key: keys[at] as Uint8Array,
      last: record && record.partition === partition ? record : null,
      isNamed: namesPartition(source) || snapshots.length > 1,
    })),
  );
}

function namesPartition({ name, partition }: Source): boolean {
  return partition !== undefined || name !== topicOfName(name);
}

function nameOf({ name }: Source, partition: number | undefined): string {
  return partition === undefined ? topicOfName(name) : partitionName(topicOfName(name), partition);
}

export interface History {
  readonly records: LogRecord[];
  readonly state: KeyState;
}

/**
 * Reads the records of a key in one partition, from an offset on.
 *
 * @throws {LogError} OFFSET_OUT_OF_RANGE if retention or compaction may have removed some of them
 */
export function readHistory(source: Source, key: Uint8Array, from: number): Promise<History> {
  return openNamed(source.name, source.partition, (name) =>
    readRecords({ ...source, name, partition: undefined }, key, from),
  );
}

async function readRecords(source: Source, key: Uint8Array, from: number): Promise<History> {
  const { log, name, signal } = source;
  const { calls } = log;
  const messages = read({
    calls,
    clock: calls.clock,
    random: calls.random,
    topic: name,
    topicId: 0,
    start: { offset: from },
    selection: { key, isNewestFirst: false, requiresUncompacted: true },
    end: "end",
    triesMax: TRIES_MAX,
    waitsForServer: true,
    signal,
  });
  const records: LogRecord[] = [];
  const record = new ConsumedRecord();
  let end = { name, topicId: 0, since: 0 };
  for await (const message of messages) {
    const { partition, topicId, resumeOffset: since } = message;
    message.forEachRecord(record, () => records.push(new Received(record, partition)) > 0);
    end = { name: nameOf(source, partition), topicId, since };
  }
  const last = records.at(-1) ?? (from === 0 ? null : undefined);
  return { records, state: { ...end, key, last, isNamed: namesPartition(source) } };
}
