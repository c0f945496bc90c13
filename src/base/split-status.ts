/* Describes an unfinished split, for the command line and the console. */

import { namePartitions } from "./partitions.ts";

interface Split {
  readonly pruning: boolean;
  readonly awaitedOutcomes: number;
  readonly replicas: readonly {
    readonly serverId: string;
    readonly pendingBytes?: bigint | undefined;
  }[];
}

interface Status {
  readonly split?: Split | undefined;
}

/** The parts of a `GetTopicResponse` that tell of a split. */
interface Described {
  readonly status?: Status | undefined;
  readonly partitions: readonly {
    readonly partition: number;
    readonly status?: Status | undefined;
  }[];
}

/** @returns a phrase for each thing that remains to be done; none unless a partition reports an unfinished split */
export function describeSplit(
  { status, partitions }: Described,
  printSize: (bytes: number) => string,
): string[] {
  const splits = [{ status }, ...partitions].flatMap((one) => one.status?.split ?? []);
  if (splits.length === 0) return [];
  const unknown = partitions.flatMap((one) => (one.status === undefined ? one.partition : []));
  const awaited = splits.reduce((sum, { awaitedOutcomes }) => sum + awaitedOutcomes, 0);
  const replicas = splits.flatMap((one) => one.replicas);
  const rewriting = replicas.flatMap(({ pendingBytes }) => pendingBytes ?? []);
  const bytes = rewriting.reduce((sum, one) => sum + Number(one), 0);
  const silent = new Set(replicas.flatMap((one) => (one.pendingBytes ? [] : one.serverId)));
  const phrases = [
    unknown.length > 0 && `the progress of ${namePartitions(unknown)} is unknown`,
    splits.some(({ pruning }) => pruning) && "deliveries wait until the jobs have been divided",
    awaited > 0 && `waiting for ${awaited} of the jobs and transactions that were running`,
    rewriting.length > 0 &&
      `${printSize(bytes)} to divide in ${rewriting.length} ${rewriting.length === 1 ? "replica" : "replicas"}`,
    ...[...silent].map(
      (serverId) =>
        `the progress on server ${serverId} is unknown (if it is down, start or replace it)`,
    ),
  ].filter((phrase) => phrase !== false);
  return phrases.length > 0 ? phrases : ["finishing"];
}
