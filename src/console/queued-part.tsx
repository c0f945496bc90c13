import { useRef, useState } from "preact/hooks";
import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import { usePolled } from "./hooks.ts";
import { JobRows } from "./job-rows.tsx";
import { pauseMsAfter } from "./jobs.ts";
import { Failure } from "./parts.tsx";
import { findQueued, type QueuedPage, type QueuePlace, queuesOf } from "./queued-search.ts";
import { bytesOf } from "./record-window.ts";
import { groups, topics } from "./session.ts";

/** A page that needs a long search is read less often. */
const PAUSE_MS_PER_OFFSET = 100;

/** The jobs that wait for a worker, page by page. */
export function QueuedJobs({ found }: { readonly found: Group }) {
  /** The places at which the pages after the first begin. */
  const [path, setPath] = useState<readonly QueuePlace[]>([]);
  const from = path.at(-1);
  const latest = useRef(found);
  latest.current = found;
  const { value, error } = usePolled<QueuedPage>(
    (signal) => findQueued({ groups, topics }, latest.current, from, signal),
    pauseAfter,
    `${from?.partition} ${from?.offset} ${from?.isThorough}`,
  );
  const { jobs = [], skipped = [], next } = value ?? {};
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
      {jobs.length === 0 && error === undefined && (
        <p class="soft">
          {value === undefined
            ? "Loading…"
            : isWhole
              ? "No jobs are queued."
              : "There are none in the part of the topic that was searched."}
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

function inPartition(partition: number | undefined): string {
  return partition === undefined ? "" : ` of partition ${partition}`;
}

function pauseAfter(page: QueuedPage | undefined): number {
  const { jobs = [], searchedCount = 0 } = page ?? {};
  const bytes = jobs.reduce((sum, { record }) => sum + (record ? bytesOf(record) : 0), 0);
  return Math.max(pauseMsAfter(bytes), searchedCount * PAUSE_MS_PER_OFFSET);
}
