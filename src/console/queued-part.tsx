import { useMemo, useRef, useState } from "preact/hooks";
import type { Group, Job } from "../gen/proglog/v1/group_service_pb.ts";
import { pause, usePolled } from "./hooks.ts";
import { JobRows } from "./job-rows.tsx";
import { pauseMsAfter } from "./jobs.ts";
import { Failure } from "./parts.tsx";
import {
  findQueued,
  type OffsetRange,
  type QueuedPage,
  type QueuePlace,
  queuesOf,
} from "./queued-search.ts";
import { bytesOf } from "./record-window.ts";
import { groups, log, topics } from "./session.ts";

/** A page whose refresh needs a long search is read less often. */
const PAUSE_MS_PER_CALL = 100;
const PAUSE_MS_MAX = 60_000;
const RANGES_MAX = 3;

/** The jobs that wait for a worker, page by page. */
export function QueuedJobs({ found }: { readonly found: Group }) {
  /** The places at which the pages after the first begin. */
  const [path, setPath] = useState<readonly QueuePlace[]>([]);
  const from = path.at(-1);
  const { value, error, isStopped, setStopped } = useSearch(found, from);
  const { jobs = [], searched = [], skipped = [], next, isUnfinished } = value ?? {};
  const partitions = queuesOf(found).flatMap(({ partition }) => partition ?? []);
  const isWhole = !(from || next || skipped.length > 0 || found.incomplete);
  const goTo = (place: QueuePlace) => setPath([...path, place]);
  return (
    <section class="card jobs" aria-label="Queued jobs">
      <div class="bar">
        <h2 class="gap">Queued jobs</h2>
        {partitions.length > 1 && (
          <select
            aria-label="Go to a partition"
            value=""
            onInput={({ currentTarget }) => goTo({ partition: +currentTarget.value, offset: 0n })}
          >
            <option value="" disabled>
              Go to a partition
            </option>
            {partitions.map((partition) => (
              <option key={partition} value={partition}>
                Partition {partition}
              </option>
            ))}
          </select>
        )}
      </div>
      <Failure text={error} />
      {isUnfinished && (
        <div class="bar">
          <p class="gap soft">
            {isStopped ? "The search was stopped." : "Searching…"} {searchedText(searched)}
          </p>
          <button type="button" onClick={() => setStopped(!isStopped)}>
            {isStopped ? "Continue" : "Stop"}
          </button>
        </div>
      )}
      {skipped.map(({ partition, offset, endOffset }) => (
        <div key={partition} class="warning bar">
          <p class="gap">
            The search skipped offsets between {`${offset} and ${endOffset}`}
            {inPartition(partition)}, where most jobs have run or are about to. Some may still be
            queued.
          </p>
          <button type="button" onClick={() => goTo({ partition, offset, isThorough: true })}>
            Search them
          </button>
        </div>
      ))}
      <JobRows
        topic={found.topic}
        group={found.name}
        item="Queued job"
        jobs={jobs}
        buttonsOf={() => null}
      />
      {jobs.length === 0 && !isUnfinished && error === undefined && (
        <p class="soft">
          {value === undefined
            ? "Loading…"
            : isWhole
              ? "No jobs are queued."
              : `No queued jobs were found. ${searchedText(searched)}`}
        </p>
      )}
      {(from || next) && (
        <div class="bar pager">
          <span class="soft" role="status">
            {next && `The next page begins at offset ${next.offset}${inPartition(next.partition)}.`}
          </span>
          <button type="button" disabled={!from} onClick={() => setPath(path.slice(0, -1))}>
            Previous
          </button>
          <button type="button" disabled={!next} onClick={() => next && goTo(next)}>
            Next
          </button>
        </div>
      )}
    </section>
  );
}

/** Keeps a page up to date, unless its search has been stopped. */
function useSearch(found: Group, from: QueuePlace | undefined) {
  const key = `${from?.partition} ${from?.offset} ${from?.isThorough}`;
  const [stoppedKey, setStoppedKey] = useState<string>();
  if (stoppedKey !== undefined && stoppedKey !== key) setStoppedKey(undefined);
  const isStopped = stoppedKey === key;
  const latest = useRef(found);
  latest.current = found;
  const kept = useMemo<{ page?: QueuedPage; isRefresh?: boolean }>(() => ({}), [key]);
  const { value = kept.page, error } = usePolled<QueuedPage | undefined>(
    async (signal, show) => {
      const last = kept.page;
      if (isStopped) return last;
      kept.isRefresh = last !== undefined && !last.isUnfinished;
      const onProgress = async (partial: QueuedPage) => {
        signal.throwIfAborted();
        kept.page = partial;
        show(partial);
        while (document.hidden && !signal.aborted) await pause(PAUSE_MS_MAX, signal);
      };
      const options = { from, last, signal, onProgress };
      kept.page = await findQueued({ groups, log, topics }, latest.current, options);
      return kept.page;
    },
    (page) => pauseAfter(page?.jobs ?? [], (kept.isRefresh && page?.askedCount) || 0),
    `${key} ${isStopped}`,
  );
  const setStopped = (stops: boolean) => setStoppedKey(stops ? key : undefined);
  return { value, error, isStopped, setStopped };
}

function searchedText(searched: readonly OffsetRange[]): string {
  const ranges = searched
    .filter(({ offset, endOffset }) => endOffset > offset)
    .map(
      ({ partition, offset, endOffset }) =>
        `${offset} to ${endOffset - 1n}${inPartition(partition)}`,
    );
  if (ranges.length === 0) return "";
  const earlier = ranges.length > RANGES_MAX ? ", after earlier partitions" : "";
  return `Searched offsets ${ranges.slice(-RANGES_MAX).join(", ")}${earlier}.`;
}

function inPartition(partition: number | undefined): string {
  return partition === undefined ? "" : ` of partition ${partition}`;
}

function pauseAfter(jobs: readonly Job[], askedCount: number): number {
  const bytes = jobs.reduce((sum, { record }) => sum + (record ? bytesOf(record) : 0), 0);
  return Math.max(pauseMsAfter(bytes), Math.min(askedCount * PAUSE_MS_PER_CALL, PAUSE_MS_MAX));
}
