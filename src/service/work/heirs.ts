/*
 * A request that names jobs by the partition to which they were appended, after that was split (ADR 109). Only the record tells
 * which partition has inherited a job. A partition that lacks one therefore reports its splits in an error, and the server that the
 * client has called asks the other *heirs* in turn. The client never gets that error.
 */
import { hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { partitionName } from "../../base/partitions.ts";
import { isHeir, type Split, splitAfter, splitOffsetOf } from "../../topics/state/splits.ts";
import type { Partition } from "../../topics/topics.ts";
import type { TopicRequest } from "../operation.ts";

/** What a partition reports about the offsets that may be elsewhere. */
interface Report {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  readonly partitionCount: number;
  readonly splits: readonly Pick<Split, "offset" | "countBefore">[];
  /** The number of jobs that the partition has changed itself. */
  readonly count: number;
  /** It knows that the one job of the request was canceled. */
  readonly isCanceled: boolean;
}

/** A job whose record no heir has. */
export interface RemovedJob {
  /** The partition to which it was appended. */
  readonly partition: number;
  readonly isCanceled: boolean;
}

/** The fields of a request for one heir. */
export type HeirAddress = Required<Pick<TopicRequest, "topic" | "topicId">>;

/**
 * @throws WRONG_PARTITION with a {@link Report}, if another partition may have inherited the record at `offset`
 */
export function referToHeirs(
  { partition, splitGate }: Partition,
  offset: number,
  { count = 0, isCanceled = false } = {},
): void {
  const lineage = splitGate?.lineage;
  if (lineage === undefined || partition === undefined || offset >= splitOffsetOf(lineage)) return;
  const { id: topicId, name: topic, partitionCount } = partition.topic;
  const splits = lineage.splits.map((one) => `${one.offset}/${one.countBefore}`).join(",");
  const metadata = { topic, topicId, partition: partition.index, partitionCount, splits, count };
  throw new ProglogError(
    "WRONG_PARTITION",
    `Cannot find offset ${offset} in partition ${partition.index} of topic "${topic}": a split may have given it to another partition`,
    {
      metadata: {
        ...metadata,
        isCanceled: `${isCanceled}`,
        outcome: count > 0 ? "unknown" : "none",
      },
    },
  );
}

/** @throws `thrown` unless it comes from {@link referToHeirs} */
function reportIn(thrown: unknown): Report {
  if (!hasReason(thrown, "WRONG_PARTITION")) throw thrown;
  const { topic = "", topicId, partition, partitionCount, splits, count } = thrown.metadata;
  if (splits === undefined) throw thrown;
  return {
    topic,
    topicId: Number(topicId),
    partition: Number(partition),
    partitionCount: Number(partitionCount),
    splits: splits.split(",").map((text) => {
      const [offset = 0, countBefore = 1] = text.split("/").map(Number);
      return { offset, countBefore };
    }),
    count: Number(count),
    isCanceled: thrown.metadata["isCanceled"] === "true",
  };
}

/**
 * Yields the other heirs of these offsets, each with those that it may have. A parent precedes its children, so it answers for
 * the jobs that are still running in it.
 * @param latest returns the last report, whose topic may have been split again
 */
function* askedHeirs(first: Report, offsets: readonly number[], latest: () => Report) {
  for (let heir = 0; heir < latest().partitionCount; heir += 1) {
    const inherited = offsets.filter((offset) => {
      const split = splitAfter(first, offset);
      return split !== undefined && isHeir(heir, first.partition, split);
    });
    if (heir === first.partition || inherited.length === 0) continue;
    const address = { topic: partitionName(first.topic, heir), topicId: first.topicId };
    yield { address, offsets: inherited };
  }
}

/**
 * Serves a request for one job in the partition that has it.
 * @param serve without an address, it serves the request as it came
 * @param ifRemoved gives the result if no partition has the job
 */
export async function serveAtHeir<Result>(
  offset: number,
  serve: (address?: HeirAddress) => Promise<Result>,
  ifRemoved: (removed: RemovedJob) => Result,
): Promise<Result> {
  let report: Report;
  try {
    return await serve();
  } catch (thrown) {
    report = reportIn(thrown);
  }
  const first = report;
  let { isCanceled } = report;
  for (const { address } of askedHeirs(first, [offset], () => report)) {
    try {
      return await serve(address);
    } catch (thrown) {
      report = reportIn(thrown);
      isCanceled ||= report.isCanceled;
    }
  }
  const partition = first.partition % (splitAfter(first, offset)?.countBefore ?? 1);
  return ifRemoved({ partition, isCanceled });
}

/**
 * Changes several jobs in the partitions that have them.
 * @param serve returns the number of jobs that it has changed
 * @param first the error with which the request has ended as it came
 * @throws that error unless it refers to heirs; the error of an heir, whose outcome is unknown if another has changed jobs
 */
export async function countAtHeirs(
  offsets: readonly number[],
  first: unknown,
  serve: (address: HeirAddress, offsets: readonly number[]) => Promise<number>,
): Promise<number> {
  let report = reportIn(first);
  let { count } = report;
  for (const heir of askedHeirs(report, offsets, () => report)) {
    if (count === offsets.length) break;
    try {
      count += await serve(heir.address, heir.offsets).catch((thrown: unknown) => {
        report = reportIn(thrown);
        return report.count;
      });
    } catch (thrown) {
      throw count > 0 && thrown instanceof ProglogError ? withOutcome(thrown, "unknown") : thrown;
    }
  }
  return count;
}
