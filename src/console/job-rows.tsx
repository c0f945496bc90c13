import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { printJobId } from "../base/job-identity.ts";
import { JobState } from "../gen/proglog/v1/group_service_pb.ts";
import { maxBigInt } from "./bigints.ts";
import { placeOf } from "./hooks.ts";
import { parseJobId } from "./job-input.ts";
import { jobPlace } from "./job-link.ts";
import { hasFailed, type Job, workerOf } from "./jobs.ts";
import { pageOf } from "./pager.tsx";
import { parameter, setParameters } from "./place.ts";
import { byReason } from "./reasons.ts";
import {
  DecodingFailure,
  KeyPreview,
  RecordFacts,
  RecordLink,
  RecordValue,
  readableOffsetOf,
  useShownValue,
  ValuePreview,
} from "./record-view.tsx";
import { queryOf } from "./search.ts";
import { mayConsume } from "./session.ts";
import {
  age,
  ago,
  clockTime,
  count,
  countOf,
  orUnknown,
  textOf,
  UNKNOWN,
  visible,
} from "./text.ts";

const PAGE = 10;
const SHOWN_CHARACTERS = 5_000;

interface Props {
  readonly topic: string;
  readonly group: string | undefined;
  /** What one job is called. */
  readonly item: string;
  readonly jobs: readonly Job[];
  /** @param scope follows the verb on each button @param about describes the jobs in a confirmation */
  readonly buttonsOf: (jobs: readonly Job[], scope: string, about: string) => ComponentChildren;
}

/** One line for each reason, which expands to its jobs. */
export function Reasons(props: Props) {
  const all = useMemo(() => byReason(props.jobs), [props.jobs]);
  const { shown, pager } = pageOf(all, PAGE, "Reasons");
  return (
    <>
      {shown.map(({ pattern, title, jobs }) => (
        <Reason
          key={pattern}
          {...props}
          pageName={pageNameOf(pattern)}
          reason={title}
          jobs={jobs}
          isOnly={all.length === 1}
        />
      ))}
      {pager}
    </>
  );
}

/** Each reason has its own parameter, whose name need not be readable. */
function pageNameOf(pattern: string): string {
  const hash = [...pattern].reduce((sum, one) => (sum * 31 + one.charCodeAt(0)) >>> 0, 0);
  return `page-${hash.toString(36)}`;
}

function Reason(
  props: Props & { readonly pageName: string; readonly reason: string; readonly isOnly: boolean },
) {
  const { reason, jobs, pageName } = props;
  const [isOpen, setOpen] = useState(props.isOnly || parameter(pageName) !== "");
  const toggle = () => {
    setOpen(!isOpen);
    setParameters({ [pageName]: isOpen ? "" : "1" });
  };
  const lastUs = jobs.reduce((last, { failTimeUnixUs: us = 0n }) => maxBigInt(last, us), 0n);
  return (
    <article class="reason" aria-label={visible(reason)}>
      <div class="line">
        <button type="button" aria-expanded={isOpen} onClick={toggle}>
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
export function JobRows(props: Props & { readonly pageName?: string }) {
  const { shown, pager } = pageOf(props.jobs, PAGE, "Records", props.pageName);
  return (
    <>
      {shown.map((job) => (
        <JobRow key={`${job.partition} ${job.offset}`} {...props} job={job} />
      ))}
      {pager}
    </>
  );
}

function JobRow({ topic, group, item, job, buttonsOf }: Props & { readonly job: Job }) {
  const [isOpen, setOpen] = useState(false);
  const { offset, partition } = job;
  const parsed = parseJobId(job.identity ?? "", topic);
  const id = {
    partition: partition && (parsed?.partition ?? partition),
    offset: parsed?.offset ?? offset,
  };
  const record = job.record?.record;
  const name = `${item} ${id.offset}${partition === undefined ? "" : ` of partition ${partition}`}`;
  return (
    <article class="job" aria-label={name}>
      <div class="line">
        <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          <code>
            <span class="soft">{printJobId(id.partition, id.offset)}</span>{" "}
            {record !== undefined && (
              <>
                <b>
                  <KeyPreview bytes={record.key} charactersMax={60} />
                </b>{" "}
                <ValuePreview record={record} />
              </>
            )}
          </code>
        </button>
        <span class={job.state === JobState.QUEUED ? "soft age" : "soft"}>{summaryOf(job)}</span>
        {buttonsOf([job], "", name)}
      </div>
      {isOpen && (
        <JobDetails topic={topic} name={name} job={job}>
          <dt>Job</dt>
          <dd>
            <a href={jobPlace(topic, group, id)}>State and actions</a>
          </dd>
          {(job.blocksKey || job.blockedRecords !== undefined) && (
            <BlockedLink topic={topic} job={job} />
          )}
        </JobDetails>
      )}
    </article>
  );
}

/** Leads to the later records of the job's key. Only a key that is text can be searched for. */
function BlockedLink({ topic, job }: { readonly topic: string; readonly job: Job }) {
  const key = textOf(job.record?.record?.key ?? EMPTY_BYTES);
  if (!key) return null;
  const search = {
    key,
    text: "",
    partition: `${job.partition ?? ""}`,
    place: { offset: job.offset + 1n },
  };
  return (
    <div>
      <dt>Blocks</dt>
      <dd>
        <a href={`${placeOf("topics", topic, "records")}?${queryOf(search)}`}>
          Later records of this key
        </a>
      </dd>
    </div>
  );
}

function summaryOf(job: Job): string {
  const { state, member = "", attempts = 0, blockedRecords, blocksKey } = job;
  if (job.cancelRequested) return `stopping · ${visible(workerOf(member))}`;
  if (state === JobState.RUNNING) return `attempt ${attempts + 1} · ${visible(workerOf(member))}`;
  if (state === JobState.QUEUED) return job.record ? ago(job.record.appendTimeUnixUs) : "";
  return [
    blockedRecords !== undefined && `blocks ${countOf(Number(blockedRecords), "job")}`,
    blocksKey && "blocks its key",
    state === JobState.DEAD_LETTER && "dead letter",
    timeOf(job),
  ]
    .filter(Boolean)
    .join(" · ");
}

function timeOf({ dueTimeUnixUs, failTimeUnixUs }: Job): string {
  if (dueTimeUnixUs === undefined) return failTimeUnixUs === undefined ? "" : ago(failTimeUnixUs);
  const leftMs = Number(dueTimeUnixUs / 1_000n) - Date.now();
  return leftMs > 0 ? `due in ${age(leftMs, Math.round)}` : "due now";
}

/** The children are further terms. */
export function JobDetails(props: {
  readonly topic: string;
  readonly name: string;
  readonly job: Job;
  readonly children: ComponentChildren;
}) {
  const { offset, partition, attempts, reason, member, record: found } = props.job;
  const { failTimeUnixUs, dueTimeUnixUs, leaseEndTimeUnixUs, state } = props.job;
  const record = found?.record;
  const { bytes, error, form } = useShownValue(record?.value ?? EMPTY_BYTES);
  return (
    <div class="job-details">
      {reason && <p class="code">{visible(reason, "\n\t")}</p>}
      <RecordFacts found={found}>
        {props.children}
        <dt>Record</dt>
        <dd>
          <RecordLink
            topic={props.topic}
            partition={partition}
            offset={offset}
            target={found && readableOffsetOf(found)}
          />
        </dd>
        {state === JobState.RUNNING && (
          <div>
            <dt>Attempt</dt>
            <dd>{(attempts ?? 0) + 1}</dd>
            <dt>Worker</dt>
            <dd>{visible(workerOf(member ?? UNKNOWN))}</dd>
            <dt>Leased until</dt>
            <dd>{orUnknown(leaseEndTimeUnixUs, clockTime)}</dd>
          </div>
        )}
        {state !== JobState.RUNNING && hasFailed(props.job) && (
          <div>
            <dt>Failed</dt>
            <dd>{attempts ? countOf(attempts, "attempt") : "without a retry"}</dd>
            <dt>Last failure</dt>
            <dd>{orUnknown(failTimeUnixUs, clockTime)}</dd>
            <dt>Worker</dt>
            <dd>{member ? workerOf(member) : UNKNOWN}</dd>
          </div>
        )}
        {dueTimeUnixUs !== undefined && (
          <div>
            <dt>{attempts ? "Next attempt" : "Due"}</dt>
            <dd>{clockTime(dueTimeUnixUs)}</dd>
          </div>
        )}
      </RecordFacts>
      <DecodingFailure cause={error} />
      {record === undefined ? (
        <p class="soft">
          {mayConsume(props.topic)
            ? "The server did not return this record. Select its offset to look for it."
            : "You need the permission consume to see this record."}
        </p>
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
