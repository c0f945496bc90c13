import { useMemo, useState } from "preact/hooks";
import { printJobId } from "../base/job-identity.ts";
import { type Job, JobState } from "../gen/proglog/v1/group_service_pb.ts";
import { healthOf } from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { type JobId, parseDue, parseJobId } from "./job-input.ts";
import { jobPlace } from "./job-link.ts";
import { JobDetails } from "./job-rows.tsx";
import { stateOf } from "./job-state.ts";
import { nameOf } from "./jobs.ts";
import { JobsOfKey } from "./jobs-of-key.tsx";
import { Badge, Confirmation, Failure, Heading } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { randomId } from "./random-id.ts";
import { groups, mayConsume, topics } from "./session.ts";
import { visible } from "./text.ts";
import { type Layout, layoutOf, PAGE_MAX, PARTITIONS_MS, readTopic } from "./topic-state.ts";

const EVERY_MS = 1_000;
const SLOW_MS = 5_000;
const RECORD_MS = 60_000;

/** Looks up one job, and follows its state. */
export function JobPage({ topic, query }: { readonly topic: string; readonly query: string }) {
  const fields = new URLSearchParams(query);
  const listing = usePolled(
    (signal) =>
      groups.listGroups({ topic, pageSize: PAGE_MAX }, { signal, timeoutMs: PARTITIONS_MS }),
    SLOW_MS,
    topic,
  );
  const described = usePolled((signal) => readTopic(topics, topic, signal), SLOW_MS, topic);
  const { topic: foundTopic } = described.value ?? {};
  const layout = useMemo(() => foundTopic && layoutOf(foundTopic), [foundTopic?.id]);
  const all = listing.value?.groups ?? [];
  const group = fields.get("group") || all[0]?.name;
  const found = all.find(({ name }) => name === group);
  const health = found && listing.error === undefined ? healthOf(found) : undefined;
  const text = fields.get("id")?.trim() ?? "";
  // A key can look like an ID.
  const parsed = fields.has("key") ? undefined : parseJobId(text, topic);
  // The libraries' IDs have partition 0 also if the topic is not partitioned.
  const isWhole = parsed?.partition === 0 && layout?.partitionCount === 1;
  const id = isWhole ? { ...parsed, partition: undefined } : parsed;
  const send = (event: SubmitEvent) => {
    event.preventDefault();
    const entered = new FormData(event.currentTarget as HTMLFormElement);
    location.hash = jobPlace(topic, group, `${entered.get("id")}`);
  };
  const heading = (
    <Heading
      title={id ? `Job ${printJobId(id.partition, id.offset)}` : "Find a job"}
      above={[
        ["Topics", placeOf()],
        [topic, placeOf("topics", topic)],
        ...(group ? [[group, placeOf("topics", topic, "groups", group)] as const] : []),
      ]}
    />
  );
  if (group === undefined) {
    return (
      <>
        {heading}
        <Failure text={listing.error} />
        {listing.value && (
          <p class="card empty">This topic has no consumer groups, so its records have no state.</p>
        )}
      </>
    );
  }
  return (
    <>
      {heading}
      <form class="bar" onSubmit={send}>
        <select
          aria-label="Consumer group"
          value={group}
          onInput={(event) => location.assign(jobPlace(topic, event.currentTarget.value, text))}
        >
          {[...new Set([...all.map(({ name }) => name), group])].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <input
          key={text}
          name="id"
          aria-label="Job"
          placeholder="3-17, or a key"
          defaultValue={text}
          required
          autocomplete="off"
        />
        <button type="submit">Find</button>
      </form>
      {(health?.text === "paused" || health?.text === "stopped") && (
        <p class="warning">The consumer group is {health.text}.</p>
      )}
      {text === "" ? (
        <p class="soft">
          Enter a job's ID, such as 3-17, its idempotency key, or the key of its record.
        </p>
      ) : layout === undefined ? (
        <Failure text={described.error} />
      ) : id ? (
        <>
          <JobCard key={`${layout.id} ${group} ${text}`} layout={layout} group={group} id={id} />
          <a class="soft" href={`${jobPlace(topic, group, text)}&key`}>
            Search for the key {visible(text)} instead
          </a>
        </>
      ) : (
        <JobsOfKey layout={layout} group={group} name={text} />
      )}
    </>
  );
}

function JobCard(props: { readonly layout: Layout; readonly group: string; readonly id: JobId }) {
  const { layout, group } = props;
  const { name: topic, id: topicId } = layout;
  const { partition, ...position } = props.id;
  const request = { topic: nameOf(topic, partition), topicId, group, ...position };
  const polled = usePolled<Job | undefined>(
    async (signal) => (await groups.getJob(request, { signal, timeoutMs: PARTITIONS_MS })).job,
    (last) => (last?.ended === false ? EVERY_MS : SLOW_MS),
    "",
  );
  const { value: job, error, refresh } = polled;
  // The record can be large, and reading it needs a further permission.
  const content = usePolled(
    async (signal) =>
      job && mayConsume(topic)
        ? (await groups.getJob({ ...request, includeRecord: true }, { signal })).job?.record
        : undefined,
    RECORD_MS,
    `${job?.offset}`,
  );
  // The server names the blocking job by the offset of its delivery, which differs if it was delayed.
  const blocking = usePolled(
    async (signal) => {
      const offset = job?.blockingOffset;
      if (offset === undefined) return undefined;
      return (await groups.getJob({ topic: request.topic, group, offset }, { signal })).job;
    },
    RECORD_MS,
    `${job?.blockingOffset}`,
  );
  if (job === undefined)
    return error === undefined ? <p class="soft">Loading…</p> : <Failure text={error} />;
  const record = content.value;
  const state = stateOf(error === undefined ? job : undefined);
  const blocker = job.blockingOffset !== undefined && {
    partition: job.partition,
    offset: blocking.value?.originalOffset ?? job.blockingOffset,
  };
  return (
    <section class="card" aria-label="State of the job">
      <div class="bar">
        <p class="gap" role="status">
          <Badge status={state} /> {state.meaning}
        </p>
        <JobActions
          request={{
            ...request,
            ...(record && { appendTimeUnixUs: record.appendTimeUnixUs }),
            allGroups: job.state === JobState.DELAYED,
          }}
          isWaiting={state.isWaiting === true}
          isRunning={error === undefined && job.state === JobState.RUNNING && !job.cancelRequested}
          onChange={refresh}
        />
      </div>
      {error === undefined ? <Failure text={content.error} /> : <PollFailure of={polled} />}
      <JobDetails topic={topic} name="the job" job={{ ...job, ...(record && { record }) }}>
        {blocker && (
          <div>
            <dt>Waits for</dt>
            <dd>
              <a href={jobPlace(topic, group, blocker)}>
                Job {printJobId(blocker.partition, blocker.offset)}
              </a>{" "}
              ({stateOf({ state: job.blockingState }).text})
            </dd>
          </div>
        )}
      </JobDetails>
    </section>
  );
}

/** A dialog stays open when the job starts meanwhile, so that it can report that the change came too late. */
function JobActions(props: {
  readonly request: { topic: string; group: string; offset: bigint; allGroups: boolean };
  readonly isWaiting: boolean;
  readonly isRunning: boolean;
  readonly onChange: () => void;
}) {
  const { request, isWaiting, isRunning, onChange } = props;
  const [open, setOpen] = useState<"cancel" | "stop" | "reschedule">();
  const close = () => setOpen(undefined);
  const cancel = async () => {
    const includeRunning = open === "stop";
    const { job } = await groups.cancelJob({ ...request, includeRunning }).finally(onChange);
    if (job?.state === JobState.CANCELED || (includeRunning && job?.cancelRequested)) return;
    throw new RangeError(`The job was not canceled, because it is ${stateOf(job).text}.`);
  };
  // If a response is lost, the same entry must not run the job a second time.
  const attempt = useMemo(() => ({ text: "", requestId: "" }), [open]);
  const reschedule = async (fields: FormData) => {
    const text = `${fields.get("due")}`;
    if (text !== attempt.text) Object.assign(attempt, { text, requestId: randomId() });
    const { requestId } = attempt;
    await groups.rescheduleJob({ ...request, requestId, due: parseDue(text) }).finally(onChange);
  };
  const shared =
    request.allGroups &&
    "The job is still delayed, so this applies to all consumer groups of the topic.";
  return (
    <div class="bar">
      <button type="button" disabled={!isWaiting} onClick={() => setOpen("reschedule")}>
        Reschedule…
      </button>
      <button type="button" class="danger" disabled={!isWaiting} onClick={() => setOpen("cancel")}>
        Cancel…
      </button>
      {isRunning && (
        <button type="button" class="danger" onClick={() => setOpen("stop")}>
          Stop…
        </button>
      )}
      {open === "stop" && (
        <Confirmation
          title="Stop this job?"
          action="Stop the job"
          onConfirm={cancel}
          onClose={close}
        >
          <p>
            Its worker is asked to stop, and the job is canceled unless it finishes first. What it
            has done so far is not undone.
          </p>
        </Confirmation>
      )}
      {open === "cancel" && (
        <Confirmation
          title="Cancel this job?"
          action="Cancel the job"
          onConfirm={cancel}
          onClose={close}
        >
          <p>
            {shared || "The group does not run a canceled job."} Readers of the topic still see its
            record.
          </p>
        </Confirmation>
      )}
      {open === "reschedule" && (
        <Confirmation
          title="Reschedule this job"
          action="Reschedule"
          onConfirm={reschedule}
          onClose={close}
        >
          <p>
            {shared ||
              "The job keeps its place in the order of its key, so later jobs wait for it."}
          </p>
          <label>
            New time
            <input
              name="due"
              required
              placeholder="now, in 10m, 14:30, 2030-12-24 14:30"
              autocomplete="off"
            />
          </label>
        </Confirmation>
      )}
    </div>
  );
}
