/* How the command line and the console describe the erasure of deleted keys. */

import { printNames } from "./text.ts";

/** The status of a partition counts no more tombstones than this. */
export const COUNTED_TOMBSTONES_MAX = 10_000;

/** `KeyErasureStatus` of the API. */
interface Erasure {
  readonly waitingTombstones?: number | undefined;
  readonly waitingFor: number;
  readonly dueTimeUnixUs?: bigint | undefined;
  readonly rewritingServers: readonly string[];
  readonly unfinishedJobs: readonly Job[];
  readonly keepsTombstones?: boolean;
}

/** `UnfinishedJob` of the API. */
interface Job {
  readonly group: string;
  readonly jobId: string;
}

export function printJob({ group, jobId }: Job): string {
  return `${jobId === "" ? "a corrupt job" : `job ${jobId}`} of group ${group}`;
}

type Status = { readonly keyErasure?: Erasure | undefined } | undefined;

/** `GetTopicResponse` of the API. */
interface Described {
  readonly topic?:
    | {
        readonly effectiveSettings?:
          | { readonly eraseDeletedKeys?: boolean | undefined }
          | undefined;
      }
    | undefined;
  readonly status?: Status;
  readonly partitions: readonly { readonly status?: Status }[];
}

/** Values of the API's `KeyErasureWait`. */
const WAIT = { nothing: 1, index: 2, dueTime: 3, transaction: 4, archive: 5, job: 6 } as const;

/**
 * Says what remains of the deleted keys of a topic, and why.
 * @returns clauses, of which there are none if the topic erases no keys and has no unfinished erasure
 */
export function describeErasure(
  { topic, status, partitions }: Described,
  printTime: (unixUs: bigint) => string,
): readonly string[] {
  const statuses = partitions.length === 0 ? [status] : partitions.map((one) => one.status);
  const known = statuses.flatMap((one) => one?.keyErasure ?? []);
  const isOn = topic?.effectiveSettings?.eraseDeletedKeys === true;
  if (!isOn && known.length === 0) return [];
  const waiting = known.filter(({ waitingFor }) => waitingFor !== WAIT.nothing);
  const servers = [...new Set(known.flatMap(({ rewritingServers }) => rewritingServers))].sort();
  const noun = servers.length === 1 ? "server" : "servers";
  // With `auto`, a partition reports nothing before its first deletion.
  const isAuto = topic?.effectiveSettings?.eraseDeletedKeys === undefined;
  const isUnknown = (one: Status) => (isOn ? !one?.keyErasure : isAuto && one === undefined);
  const unknownCount = statuses.filter(isUnknown).length;
  const where =
    partitions.length === 0 ? "" : ` in ${unknownCount} of ${statuses.length} partitions`;
  const clauses = [
    ...[...Map.groupBy(waiting, ({ waitingFor }) => waitingFor)].map(([cause, own]) =>
      describeWait(cause, own, printTime),
    ),
    servers.length > 0 &&
      `erased records may remain in the files of ${noun} ${printNames(servers.map((name) => ({ name })))}`,
    unknownCount > 0 && `unknown${where}, because no leader has reported it`,
  ].filter((clause) => clause !== false);
  if (clauses.length === 0) clauses.push("nothing is waiting");
  if (known.some(({ keepsTombstones }) => keepsTombstones))
    clauses.push("tombstones stay until an update sets tombstone-retention");
  return clauses;
}

function describeWait(
  cause: number,
  erasures: readonly Erasure[],
  printTime: (unixUs: bigint) => string,
): string {
  const counts = erasures.flatMap(({ waitingTombstones }) => waitingTombstones ?? []);
  const sum = counts.reduce((all, count) => all + count, 0);
  const bound = counts.some((count) => count >= COUNTED_TOMBSTONES_MAX) ? "at least " : "";
  const count = counts.length < erasures.length ? "an unknown number of" : `${bound}${sum}`;
  const subject = count === "1" ? "1 tombstone waits" : `${count} tombstones wait`;
  if (cause === WAIT.index) return `${subject} while the topic is searched for them`;
  if (cause === WAIT.transaction) return `${subject} for an open transaction to end`;
  if (cause === WAIT.archive) return `${subject} for the archive to catch up`;
  if (cause === WAIT.job) {
    const jobs = new Set(erasures.flatMap(({ unfinishedJobs }) => unfinishedJobs.map(printJob)));
    const names = printNames([...jobs].map((name) => ({ name })));
    return `${subject}, and a key is erased only after its jobs have run or are canceled: ${names}`;
  }
  const times = erasures.flatMap(({ dueTimeUnixUs }) => dueTimeUnixUs ?? []);
  if (cause !== WAIT.dueTime || times.length === 0) return `${subject} for an unknown reason`;
  const latest = BigInt(Math.max(...times.map(Number)));
  const which = times.length === 1 ? "the erasure that is" : "erasures of which the last is";
  return `${subject} for ${which} due at ${printTime(latest)}`;
}
