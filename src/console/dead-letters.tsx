import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { partitionName } from "../base/partitions.ts";
import type { AsideRecord, Group } from "../gen/proglog/v1/group_service_pb.ts";
import { usePolled } from "./hooks.ts";
import { Failure } from "./parts.tsx";
import { RecordFacts, RecordLink, RecordValue, readableOffsetOf } from "./record-view.tsx";
import { groups, messageOf } from "./session.ts";
import { count, formOf, visible } from "./text.ts";

/** The list is also read whenever the number of dead letters changes. */
const EVERY_MS = 15_000;
const PAGE = 10;
const SHOWN_CHARACTERS = 5_000;

/** The records that a group has given up, which wait for a decision. */
export function DeadLetters(props: { readonly found: Group; readonly onChange: () => void }) {
  const { topic, name: group, status, partitions, incomplete } = props.found;
  const [chosen, setChosen] = useState<number>();
  const holders = partitions.filter((one) => one.status?.asideRecords);
  // The list of a whole topic ends at a partition that cannot be read.
  const only =
    holders.find(({ partition }) => partition === chosen) ?? (incomplete ? holders[0] : undefined);
  if (incomplete && only === undefined) {
    return (
      <section class="card" aria-label="Dead letters">
        <h2>Dead letters</h2>
        <p class="soft">The partitions that could be read have no dead letters.</p>
      </section>
    );
  }
  return (
    <Letters
      key={only?.partition}
      topic={topic}
      partition={only?.partition}
      group={group}
      total={(only?.status ?? status)?.asideRecords ?? 0}
      onChange={props.onChange}
    >
      {holders.length > 0 && (
        <select
          aria-label="Partition of the dead letters"
          value={only?.partition ?? ""}
          onInput={({ currentTarget: { value } }) =>
            setChosen(value === "" ? undefined : Number(value))
          }
        >
          {!incomplete && <option value="">All partitions</option>}
          {holders.map((one) => (
            <option key={one.partition} value={one.partition}>
              Partition {one.partition} ({count(one.status?.asideRecords ?? 0)})
            </option>
          ))}
        </select>
      )}
    </Letters>
  );
}

/** @param props.partition the only one to list @param props.total the number of dead letters */
function Letters(props: {
  readonly topic: string;
  readonly partition: number | undefined;
  readonly group: string;
  readonly total: number;
  readonly onChange: () => void;
  readonly children: ComponentChildren;
}) {
  const { topic, group, total, onChange } = props;
  const nameOf = (partition = props.partition) =>
    partition === undefined ? topic : partitionName(topic, partition);
  const [mistake, setMistake] = useState<string>();
  /** The tokens of the pages after the first, up to the one that is shown. */
  const [pages, setPages] = useState<readonly string[]>([]);
  const pageToken = pages.at(-1) ?? "";
  const request = {
    topic: nameOf(),
    group,
    pageSize: PAGE,
    pageToken,
    includeRecords: true,
    includePartitions: true,
  };
  const { value, error, refresh } = usePolled(
    (signal) => groups.listAside(request, { signal }),
    EVERY_MS,
    pageToken,
  );
  useEffect(refresh, [total]);
  const { records = [], nextPageToken = "" } = value ?? {};
  useEffect(() => {
    if (value?.records.length === 0 && pages.length > 0) setPages(pages.slice(0, -1));
  }, [value]);
  const decide = async (method: "retryAside" | "skipAside", letter?: AsideRecord) => {
    try {
      await groups[method]({
        topic: nameOf(letter?.partition),
        group,
        offsets: letter ? [letter.offset] : [],
      });
      setMistake(undefined);
      refresh();
      onChange();
    } catch (thrown) {
      setMistake(messageOf(thrown));
    }
  };
  return (
    <section class="card" aria-label="Dead letters">
      <header>
        <h2 class="gap">Dead letters</h2>
        {props.children}
        {records.length > 0 && (
          <button type="button" onClick={() => void decide("retryAside")}>
            Retry all {count(total)}
          </button>
        )}
      </header>
      <Failure text={mistake ?? error} />
      {value !== undefined && records.length === 0 && (
        <p class="soft">This group has no dead letters.</p>
      )}
      {records.map((letter) => (
        <Letter
          key={`${letter.partition} ${letter.offset}`}
          partition={letter.partition ?? props.partition}
          topic={topic}
          letter={letter}
          onRetry={() => void decide("retryAside", letter)}
          onSkip={() => void decide("skipAside", letter)}
        />
      ))}
      {(pages.length > 0 || nextPageToken !== "") && (
        <div class="bar">
          <button
            type="button"
            disabled={pages.length === 0}
            onClick={() => setPages(pages.slice(0, -1))}
          >
            Previous
          </button>
          <button
            type="button"
            disabled={nextPageToken === ""}
            onClick={() => setPages([...pages, nextPageToken])}
          >
            Next
          </button>
        </div>
      )}
    </section>
  );
}

function Letter(props: {
  readonly topic: string;
  readonly partition: number | undefined;
  readonly letter: AsideRecord;
  readonly onRetry: () => void;
  readonly onSkip: () => void;
}) {
  const { offset, attempts, reason, record: found } = props.letter;
  const bytes = found?.record?.value;
  const form = useMemo(() => bytes && formOf(bytes), [bytes]);
  const { topic, partition } = props;
  const where = `${offset}${partition === undefined ? "" : ` of partition ${partition}`}`;
  return (
    <article class="letter" aria-label={`Dead letter ${where}`}>
      <div>
        <h3>
          <RecordLink
            topic={topic}
            partition={partition}
            offset={offset}
            target={found && readableOffsetOf(found)}
          />{" "}
          <span class="badge">{attempts === 1 ? "1 attempt" : `${attempts} attempts`}</span>
        </h3>
        <p class="failure">{visible(reason) || "The member gave no reason."}</p>
        {found !== undefined && <RecordFacts found={found} />}
      </div>
      {bytes === undefined || form === undefined ? (
        <p class="soft">The server did not return this record. Select its offset to look for it.</p>
      ) : found?.record?.deletion ? (
        <p class="soft">This record is a tombstone.</p>
      ) : (
        <RecordValue
          label={`Value at offset ${where}`}
          bytes={bytes}
          form={form}
          charactersMax={SHOWN_CHARACTERS}
        />
      )}
      <div class="bar">
        <button type="button" onClick={props.onRetry}>
          Retry
        </button>
        <button type="button" class="danger" onClick={props.onSkip}>
          Skip
        </button>
      </div>
    </article>
  );
}
