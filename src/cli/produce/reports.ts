import { namePartitions } from "../../base/partitions.ts";
import type { Failure } from "../../client-core/failure.ts";
import type { UnchangedKeys } from "../../client-core/produce-request.ts";
import type { WriteError, WriteSummary } from "../client/pipelined-writer.ts";
import { printKey } from "../consume/selection.ts";
import { withFix } from "../errors.ts";
import { countRecords } from "../results.ts";
import type { LineNumbers } from "./line-numbers.ts";
import { type LineError, RecordRefusedError } from "./line-splitter.ts";
import type { FailedPartition } from "./topic-writer.ts";

/* What `produce` says about the records that it has, and has not, appended. */

/** The most failed partitions that are reported one by one. */
const DETAILED_MAX = 5;

/** What a report needs to know about the run. */
export interface Run {
  readonly topic: string;
  /** The name of the input. */
  readonly source: string;
  readonly lines: LineNumbers;
  readonly unchanged: UnchangedKeys | undefined;
}

/** @param address of the servers that were called @returns the lines of the report */
export function explainFailure(
  { failure, refused, unknown, missing }: WriteError,
  run: Run,
  address: string,
  hasProducer: boolean,
): string[] {
  const { topic, source, lines } = run;
  const what =
    refused === undefined
      ? `Cannot produce to ${topic} at ${address}`
      : `Cannot append ${lines.ofRefused(refused, failure.metadata)} of ${source}`;
  const told = [...explainCause(what, failure, run)];
  if (missing !== undefined) {
    told.push(`${lines.name(missing)} ${missing.count === 1 ? "was" : "were"} not appended`);
  }
  if (unknown !== undefined) {
    told.push(`${lines.name(unknown)} ${UNKNOWN}`);
    if (!hasProducer) told.push("Set --producer-id to retry safely, without duplicates");
  }
  return [...told, ...batchAdvice(failure)];
}

/** @returns the lines of the report */
export function explainLine(error: LineError, line: number, source: string): readonly string[] {
  const where = `line ${line} of ${source}: ${error.message}`;
  return error instanceof RecordRefusedError
    ? withFix(`Cannot append ${where}`, error.reason)
    : [`Cannot read ${where}`];
}

const UNKNOWN = "may or may not have been appended: the server did not respond";

/** @param recordCount the records that were read @returns the lines of the report */
export function explainPartitions(
  failed: readonly FailedPartition[],
  run: Run,
  recordCount: number,
): string[] {
  const { topic, source, lines } = run;
  const [first] = failed;
  if (first === undefined) return [];
  const { failure, refused } = first;
  const culprit = refused[Number(failure.metadata["recordNumber"])];
  const where = `partition ${first.partition} of ${topic}`;
  const what =
    refused.length === 0
      ? `Cannot produce to ${where}`
      : `Cannot append ${lines.list(culprit === undefined ? refused : [culprit])} of ${source} to ${where}`;
  const told = [...explainCause(what, failure, run), ...batchAdvice(failure)];
  const groups = failed.length > DETAILED_MAX ? [failed] : failed.map((one) => [one]);
  for (const group of groups) {
    const name = namePartitions(group.map(({ partition }) => partition).sort(ascending));
    const missing = group.flatMap((one) => one.missing).sort(ascending);
    const unknown = group.flatMap((one) => one.unknown).sort(ascending);
    const were = missing.length === 1 ? "was" : "were";
    if (missing.length > 0) told.push(`In ${name}, ${lines.list(missing)} ${were} not appended`);
    if (unknown.length > 0) told.push(`In ${name}, ${lines.list(unknown)} ${UNKNOWN}`);
  }
  const openCount = failed.reduce((sum, one) => sum + one.missing.length + one.unknown.length, 0);
  const last = lines.of(recordCount - 1);
  const others = openCount < recordCount ? "All other lines up to there were appended" : undefined;
  const stop = `The command stopped after line ${last}`;
  return [...told, others === undefined ? stop : `${stop}. ${others}`];
}

function ascending(one: number, other: number): number {
  return one - other;
}

function explainCause(what: string, failure: Failure, { topic, unchanged }: Run) {
  const message = describeCondition(failure, topic, unchanged) ?? `${what}: ${failure.message}`;
  return withFix(message, failure.reason);
}

function batchAdvice({ reason }: Failure): string[] {
  const isTooLarge = reason === "BATCH_TOO_LARGE" || reason === "REQUEST_TOO_LARGE";
  return isTooLarge ? ["Try a smaller --batch-records or --batch-bytes"] : [];
}

/** Why --unchanged-since has refused the input, without the names of the API; undefined for other failures. */
function describeCondition(
  { reason, metadata }: Failure,
  topic: string,
  unchanged: UnchangedKeys | undefined,
): string | undefined {
  const { offset, unchangedSince, windowStart, nextOffset } = metadata;
  const what = `Cannot append to topic "${topic}"`;
  if (reason === "CONDITION_EXPIRED") {
    // A server that fails to read the records also names this start of its window, so the two causes look the same.
    return Number(windowStart) === Number(unchangedSince) + 1
      ? `${what}: the server cannot check keys as far back as offset ${unchangedSince}; --unchanged-since must be at least ${windowStart}`
      : `${what}: --unchanged-since must be between ${windowStart} and ${nextOffset}, got ${unchangedSince}`;
  }
  const key = unchanged?.keys[Number(metadata["keyNumber"])];
  if (reason !== "KEY_CHANGED" || key === undefined) return undefined;
  return `${what}: key ${printKey(key)} has a record at offset ${offset}, expected none since offset ${unchangedSince}`;
}

/** @param summaries one for each partition. That of a topic with one partition has no number */
export function describeAppended(
  topic: string,
  summaries: readonly (WriteSummary & { readonly partition?: number })[],
  wasReplaced: boolean,
): string {
  const duplicateCount = summaries.reduce((sum, one) => sum + (one.duplicates?.count ?? 0), 0);
  const records = summaries.reduce((sum, one) => sum + one.records, 0) - duplicateCount;
  const what = `Produced ${countRecords(records)} to ${topic}`;
  const repeated = summaries.find(({ duplicates }) => duplicates !== undefined);
  const within = repeated?.partition === undefined ? "" : ` in partition ${repeated.partition}`;
  const skipped =
    repeated === undefined
      ? ""
      : duplicateCount === 1
        ? `; skipped a duplicate of offset ${repeated.duplicates?.offset}${within}`
        : `; skipped ${duplicateCount} duplicates`;
  if (wasReplaced) return `${what}, which was replaced while the command ran${skipped}`;
  const appended = summaries.filter(({ firstOffset }) => firstOffset !== undefined);
  if (appended.length > 1) return `${what}, in ${appended.length} partitions${skipped}`;
  const { firstOffset, lastOffset = 0, partition } = appended[0] ?? {};
  if (firstOffset === undefined) return what + skipped;
  const where = partition === undefined ? what : `${what}, partition ${partition}`;
  if (records === 1) return `${where}, offset ${firstOffset}${skipped}`;
  const isDense = lastOffset - firstOffset + 1 === records;
  const others = isDense ? "" : ", interleaved with other producers' records";
  return `${where}, offsets ${firstOffset}-${lastOffset}${others}${skipped}`;
}
