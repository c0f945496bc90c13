import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { maxBigInt } from "./bigints.ts";
import { byReason, hasFailed, type Job, workerOf } from "./jobs.ts";
import { usePage } from "./pager.tsx";
import {
  DecodedPreview,
  DecodingFailure,
  RecordFacts,
  RecordLink,
  RecordValue,
  readableOffsetOf,
  useShownValue,
  ValuePreview,
} from "./record-view.tsx";
import { age, ago, clockTime, count, countOf, orUnknown, UNKNOWN, visible } from "./text.ts";

const PAGE = 10;
const SHOWN_CHARACTERS = 5_000;

interface Props {
  readonly topic: string;
  /** What one job is called. */
  readonly item: string;
  readonly jobs: readonly Job[];
  /** @param scope follows the verb on each button @param about describes the jobs in a confirmation */
  readonly buttonsOf: (jobs: readonly Job[], scope: string, about: string) => ComponentChildren;
}

/** One line for each reason, which expands to its jobs. */
export function Reasons(props: Props) {
  const all = useMemo(() => byReason(props.jobs), [props.jobs]);
  const { shown, pager } = usePage(all, PAGE, "", "Reasons");
  return (
    <>
      {shown.map(([reason, jobs]) => (
        <Reason key={reason} {...props} reason={reason} jobs={jobs} isOnly={all.length === 1} />
      ))}
      {pager}
    </>
  );
}

function Reason(props: Props & { readonly reason: string; readonly isOnly: boolean }) {
  const { reason, jobs } = props;
  const [isOpen, setOpen] = useState(props.isOnly);
  const lastUs = jobs.reduce((last, { failTimeUnixUs: us = 0n }) => maxBigInt(last, us), 0n);
  return (
    <article class="reason" aria-label={visible(reason)}>
      <div class="line">
        <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          <span class="badge">{count(jobs.length)}</span> <strong>{visible(reason)}</strong>
        </button>
        <span class="soft">{lastUs > 0n && `last ${ago(lastUs)}`}</span>
        {props.buttonsOf(jobs, count(jobs.length), reason)}
      </div>
      {isOpen && <JobRows {...props} />}
    </article>
  );
}

/** One line for each job, which expands to its failure and its record. */
export function JobRows(props: Props) {
  const { shown, pager } = usePage(props.jobs, PAGE, "", "Records");
  return (
    <>
      {shown.map((job) => (
        <JobRow key={`${job.partition} ${job.offset}`} {...props} job={job} />
      ))}
      {pager}
    </>
  );
}

function JobRow({ topic, item, job, buttonsOf }: Props & { readonly job: Job }) {
  const [isOpen, setOpen] = useState(false);
  const { offset, partition } = job;
  const record = job.record?.record;
  const name = `${item} ${offset}${partition === undefined ? "" : ` of partition ${partition}`}`;
  return (
    <article class="job" aria-label={name}>
      <div class="line">
        <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          <code>
            <span class="soft">
              {partition === undefined ? `${offset}` : `${partition}:${offset}`}
            </span>{" "}
            {record !== undefined && (
              <>
                <b>
                  <DecodedPreview bytes={record.key} charactersMax={60} isNarrow />
                </b>{" "}
                <ValuePreview record={record} />
              </>
            )}
          </code>
        </button>
        <span class="soft">{timeOf(job)}</span>
        {buttonsOf([job], "", name)}
      </div>
      {isOpen && <JobDetails topic={topic} name={name} job={job} />}
    </article>
  );
}

function timeOf({ dueTimeUnixUs, failTimeUnixUs }: Job): string {
  if (dueTimeUnixUs === undefined) return failTimeUnixUs === undefined ? "" : ago(failTimeUnixUs);
  const leftMs = Number(dueTimeUnixUs / 1_000n) - Date.now();
  return leftMs > 0 ? `due in ${age(leftMs)}` : "due now";
}

function JobDetails(props: { readonly topic: string; readonly name: string; readonly job: Job }) {
  const { offset, partition, attempts, reason, member, record: found } = props.job;
  const { failTimeUnixUs, dueTimeUnixUs } = props.job;
  const record = found?.record;
  const { bytes, error, form } = useShownValue(record?.value ?? EMPTY_BYTES);
  return (
    <div class="job-details">
      {reason && <p class="code">{visible(reason, "\n\t")}</p>}
      <RecordFacts found={found}>
        <dt>Record</dt>
        <dd>
          <RecordLink
            topic={props.topic}
            partition={partition}
            offset={offset}
            target={found && readableOffsetOf(found)}
          />
        </dd>
        {hasFailed(props.job) && (
          <div>
            <dt>Failed</dt>
            <dd>{attempts ? countOf(attempts, "attempt") : "without a retry"}</dd>
            <dt>Last failure</dt>
            <dd>{orUnknown(failTimeUnixUs, clockTime)}</dd>
            <dt>Worker</dt>
            <dd>{member ? workerOf(member) : UNKNOWN}</dd>
          </div>
        )}
        {attempts !== undefined && dueTimeUnixUs !== undefined && (
          <div>
            <dt>Next attempt</dt>
            <dd>{clockTime(dueTimeUnixUs)}</dd>
          </div>
        )}
      </RecordFacts>
      <DecodingFailure cause={error} />
      {record === undefined ? (
        <p class="soft">The server did not return this record. Select its offset to look for it.</p>
      ) : record.deletion ? (
        <p class="soft">This record is a tombstone.</p>
      ) : (
        <RecordValue
          label={`Value of ${props.name}`}
          bytes={bytes}
          form={form}
          charactersMax={SHOWN_CHARACTERS}
        />
      )}
    </div>
  );
}
