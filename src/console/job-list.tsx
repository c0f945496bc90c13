import { useMemo, useState } from "preact/hooks";
import { usePolled } from "./hooks.ts";
import { JobRows, Reasons } from "./job-rows.tsx";
import {
  type Change,
  changeJobs,
  type Job,
  type JobBatch,
  type JobPage,
  nameOf,
  pauseMsAfter,
  readBatch,
  searchJobs,
} from "./jobs.ts";
import { Confirmation, Failure, SearchField } from "./parts.tsx";
import { parameter, setFilter } from "./place.ts";
import { PollFailure } from "./poll-failure.tsx";
import { messageOf } from "./session.ts";
import { useSubjectCheck } from "./subject.tsx";
import { count, countOf, visible } from "./text.ts";
import { PAGE_MAX } from "./topic-state.ts";

interface JobAction {
  readonly verb: string;
  /** Begins the sentence that reports the result. */
  readonly done: string;
  /** The effect of an action that must be confirmed. */
  readonly warning?: string;
  /** Without offsets, `change` applies to the whole list, including the batches that were not read. */
  readonly takesAll?: boolean;
  readonly change: Change;
  /** Replaces `change` if the action applies to a single job. */
  readonly changeOne?: Change;
}

interface JobKind {
  readonly title: string;
  readonly item: string;
  readonly none: string;
  /** Why an action can come too late. */
  readonly late?: string;
  readonly note?: string;
  readonly hasReasons: boolean;
  readonly list: (
    request: { topic: string; pageSize: number; pageToken: string; includeRecords: boolean },
    options: { signal: AbortSignal },
  ) => Promise<JobPage>;
  readonly actions: readonly JobAction[];
}

interface Props {
  readonly kind: JobKind;
  readonly topic: string;
  readonly group?: string | undefined;
  /** Those that can be read, and may have jobs. */
  readonly partitions: readonly { readonly partition: number }[];
  /** Some partitions cannot be read. */
  readonly isIncomplete: boolean;
  readonly onChange?: () => void;
}

/** A list of jobs with a search, and with actions for one job, one reason, or all that were found. */
export function JobList(props: Props) {
  const { kind, topic, partitions, isIncomplete } = props;
  const [text, chosen] = [parameter("search"), parameter("partition")];
  // The list of a whole topic fails at a partition that cannot be read.
  const only = /^\d+$/.test(chosen)
    ? Number(chosen)
    : isIncomplete
      ? partitions[0]?.partition
      : undefined;
  const choices = new Set([
    ...partitions.map(({ partition }) => partition),
    ...(only === undefined ? [] : [only]),
  ]);
  const name = isIncomplete && only === undefined ? undefined : nameOf(topic, only);
  const { polled, batches } = useBatches(kind, name);
  const { error, refresh } = polled;
  const jobs = polled.value?.records;
  const wanted = text.trim();
  const found = useMemo(() => searchJobs(jobs ?? [], wanted), [jobs, wanted]);
  const { buttonsOf, wholeListButtons, report } = useActions(props, refresh);
  const Rows = kind.hasReasons ? Reasons : JobRows;
  const isWhole = !isIncomplete && only === undefined && !batches;
  const scope =
    wanted !== ""
      ? `${count(found.length)} found`
      : `${isWhole ? "all" : "these"} ${count(found.length)}`;
  return (
    <section class="card jobs" aria-label={kind.title}>
      <div class="bar">
        <h2 class="gap">{kind.title}</h2>
        {(text !== "" || found.length > 0) && (
          <SearchField label="Search" text={text} onInput={(search) => setFilter({ search })} />
        )}
        {choices.size > 0 && (
          <select
            aria-label="Partition to list"
            value={only ?? ""}
            onInput={(event) => setFilter({ partition: event.currentTarget.value, part: "" })}
          >
            {!isIncomplete && <option value="">All partitions</option>}
            {[...choices].map((partition) => (
              <option key={partition} value={partition}>
                Partition {partition}
              </option>
            ))}
          </select>
        )}
        {found.length > 0 && buttonsOf(found, scope, wanted && `Search: ${wanted}`)}
        {batches && wanted === "" && name !== undefined && wholeListButtons(name)}
      </div>
      {kind.note && found.length > 0 && <p class="soft note">{kind.note}</p>}
      <PollFailure of={polled} />
      {report}
      {batches}
      {found.length > 0 ? (
        <Rows
          key={`${name} ${wanted}`}
          topic={topic}
          group={props.group}
          item={kind.item}
          jobs={found}
          buttonsOf={buttonsOf}
        />
      ) : (
        error === undefined && (
          <p class="soft">
            {jobs === undefined
              ? "Loading…"
              : jobs.length > 0
                ? `No records${isWhole ? "" : " of this part"} match the search.`
                : isWhole
                  ? kind.none
                  : "There are none in the part of the topic that was read."}
          </p>
        )
      )}
    </section>
  );
}

/** Polls one batch of a list. `batches` has the controls for the others. @param topic undefined to read nothing */
function useBatches({ list }: JobKind, topic: string | undefined) {
  const tokens = parameter("part").split(".").filter(Boolean);
  const goTo = (path: readonly string[]) => setFilter({ part: path.join(".") });
  const first = tokens.at(-1) ?? "";
  // A page token is opaque, so the last batch is found by reading all others, without their records.
  const [isSeeking, setSeeking] = useState(false);
  const polled = usePolled<JobBatch>(
    async (signal) => {
      if (topic === undefined) return { records: [], nextPageToken: "", bytes: 0 };
      const request = { topic, pageSize: PAGE_MAX, includeRecords: !isSeeking };
      const batch = await readBatch(
        (pageToken) => list({ ...request, pageToken }, { signal }),
        first,
      );
      if (isSeeking && !signal.aborted) {
        if (batch.nextPageToken === "") setSeeking(false);
        else goTo([...tokens, batch.nextPageToken]);
      }
      return batch;
    },
    (last) => pauseMsAfter(last?.bytes ?? 0),
    `${topic} ${first} ${isSeeking}`,
  );
  const next = polled.value?.nextPageToken ?? "";
  const batches = (first !== "" || next !== "") && (
    <div class="warning bar">
      <p class="gap">
        The list is too long to read at once. The counts and the search cover only part{" "}
        {tokens.length + 1}.
      </p>
      <button type="button" disabled={first === ""} onClick={() => goTo(tokens.slice(0, -1))}>
        Previous part
      </button>
      <button type="button" disabled={next === ""} onClick={() => goTo([...tokens, next])}>
        Next part
      </button>
      <button type="button" disabled={next === ""} onClick={() => setSeeking(true)}>
        Last part
      </button>
    </div>
  );
  return { polled, batches };
}

/** Returns the buttons of a list's actions. `report` has their confirmation and their last result. */
function useActions({ kind, topic, onChange }: Props, refresh: () => void) {
  /** It keeps its jobs while the list changes, so that none is dropped that the visitor has not selected. */
  const [asked, setAsked] = useState<{ action: JobAction; jobs: readonly Job[]; about: string }>();
  const [result, setResult] = useState<{ text: string; isFailure: boolean }>();
  const [isBusy, setBusy] = useState(false);
  const checkSubject = useSubjectCheck();
  const amount = (value: number) => countOf(value, kind.item.toLowerCase());
  const finish = (text: string, isFailure: boolean) => {
    setResult({ text, isFailure });
    setBusy(false);
    refresh();
    onChange?.();
  };
  const start = (action: () => Promise<void>) => {
    setBusy(true);
    checkSubject()
      .then(action)
      .catch((thrown) => finish(messageOf(thrown), true));
  };
  const run = async ({ change, changeOne = change, done }: JobAction, jobs: readonly Job[]) => {
    const apply = jobs.length === 1 ? changeOne : change;
    const { doneCount, lateCount, unknownCount, error } = await changeJobs(topic, jobs, apply);
    const sentences = [
      doneCount > 0 && `${done} ${amount(doneCount)}.`,
      lateCount > 0 && `It was too late for ${amount(lateCount)} (${kind.late}).`,
      unknownCount > 0 && `The request failed for ${amount(unknownCount)}: ${messageOf(error)}`,
    ];
    finish(sentences.filter(Boolean).join(" "), doneCount < jobs.length);
  };
  const runOnAll = async ({ change, done }: JobAction, name: string) =>
    finish(`${done} ${amount((await change(name, [])).count)}.`, false);
  const button = ({ verb, warning }: JobAction, scope: string, onClick: () => void) => (
    <button
      key={verb}
      type="button"
      class={warning && "danger"}
      disabled={isBusy}
      onClick={onClick}
    >
      {`${verb} ${scope}`.trim()}
    </button>
  );
  return {
    buttonsOf: (jobs: readonly Job[], scope: string, about: string) => (
      <div class="bar">
        {kind.actions.map((action) =>
          button(action, scope, () =>
            action.warning ? setAsked({ action, jobs, about }) : start(() => run(action, jobs)),
          ),
        )}
      </div>
    ),
    wholeListButtons: (name: string) =>
      kind.actions.map(
        (action) =>
          action.takesAll && button(action, "all parts", () => start(() => runOnAll(action, name))),
      ),
    report: (
      <>
        {result?.isFailure ? (
          <Failure text={result.text} />
        ) : (
          result && (
            <p class="notice" role="status">
              {result.text}
            </p>
          )
        )}
        {asked !== undefined && (
          <Confirmation
            title={`${asked.action.verb} ${amount(asked.jobs.length)}?`}
            action={`${asked.action.verb} ${amount(asked.jobs.length)}`}
            onConfirm={() => run(asked.action, asked.jobs)}
            onClose={() => setAsked(undefined)}
          >
            {asked.about && <p class="code">{visible(asked.about)}</p>}
            <p>{asked.action.warning}</p>
          </Confirmation>
        )}
      </>
    ),
  };
}
