import type { ComponentChildren } from "preact";
import { useCallback, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { TopicStatus } from "../gen/proglog/v1/topic_service_pb.ts";
import { maxBigInt } from "./bigints.ts";
import { ExportDialog } from "./export-dialog.tsx";
import { GrantedKeys } from "./granted-keys.tsx";
import { placeOf, useStateOf } from "./hooks.ts";
import { ListState } from "./list-state.tsx";
import { Dialog, Failure } from "./parts.tsx";
import { ProduceForm } from "./produce-form.tsx";
import { RecordDetails } from "./record-details.tsx";
import { DelayMark, KeyPreview, ValuePreview } from "./record-view.tsx";
import type { ListedRecord } from "./record-window.ts";
import {
  keyOfSearch,
  matchOf,
  parsePlace,
  parseQuery,
  partitionOfSearch,
  printPlace,
  queryOf,
  type Search,
  type Source,
} from "./search.ts";
import { clockTime } from "./text.ts";
import type { Layout } from "./topic-state.ts";
import { useRecords } from "./use-records.ts";
import { VirtualList } from "./virtual-list.tsx";

const LATEST: Search = { key: "", text: "", partition: "", place: "end" };

/**
 * A topic's records as they come, or those that a search finds.
 * @param props.layout the same object for as long as the topic keeps its ID
 * @param props.query the search, as the page's address has it
 * @param props.children shown above the list while it is empty
 */
export function RecordsPart(props: {
  readonly layout: Layout;
  readonly statuses: readonly (TopicStatus | undefined)[];
  readonly query: string;
  readonly onChange: () => void;
  readonly children: ComponentChildren;
}) {
  const { layout, query } = props;
  const topic = layout.name;
  const form = useRef<HTMLFormElement>(null);
  /** Grows when the same search begins anew. */
  const [turn, setTurn] = useState(0);
  const source = useMemo(() => sourceOf(layout, query), [layout, query, turn]);
  const { search, fault } = source;
  const [follows, setFollows] = useStateOf(source, search.place === "end");
  const [chosen, setChosen] = useStateOf<string | undefined>(source, undefined);
  const [isExporting, setExporting] = useState(false);
  const [mistake, setMistake] = useState<string>();
  /** A record to start from in the form for a new one; true: an empty form. */
  const [draft, setDraft] = useState<ListedRecord | true>();
  const { found, want, stop } = useRecords(source, follows, props.statuses);
  const { records } = found;

  const keyOf = useCallback((row: number) => idOf(records[row]), [records]);
  const row = chosen === undefined ? -1 : records.findIndex((one) => idOf(one) === chosen);
  const record = records[row];

  // An ordinary effect runs after the form is shown, and could erase what has been typed by then.
  useLayoutEffect(() => form.current?.reset(), [query]);

  const find = (wanted: Search) => {
    const next = queryOf(wanted);
    if (next === query) setTurn(turn + 1);
    else location.hash = placeOf("topics", topic, "records") + (next && `?${next}`);
  };
  const look = (event: Event) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    try {
      const place = parsePlace(`${fields.get("place")}`);
      const [key, text] = [`${fields.get("key")}`, `${fields.get("text")}`];
      const partition = `${fields.get("partition") ?? ""}`.trim();
      const wanted = { key, ...matchOf(fields.get("match")), text, partition, place };
      // A search that does not fit the topic leaves the list as it is.
      partitionOfSearch(wanted, layout);
      setMistake(undefined);
      find(wanted);
    } catch (thrown) {
      setMistake((thrown as RangeError).message);
    }
  };
  const follow = () => {
    // Back to the end, unless the list is there.
    if (!follows && !found.isAtEnd) find({ ...search, place: "end" });
    setFollows(!follows);
  };
  const offsetDigits = useMemo(
    () => `${records.reduce((most, { offset }) => maxBigInt(most, offset), 0n)}`.length,
    [records],
  );
  const isPartitioned = layout.partitionCount > 1;
  const { cursorAfter } = found;
  const isFiltered = search.key !== "" || search.text !== "";

  return (
    <section class="records" aria-label="Records">
      <form ref={form} class="bar" onSubmit={look}>
        <input
          name="text"
          type="search"
          placeholder="Find text"
          aria-label="Find text"
          defaultValue={search.text}
        />
        <input
          name="key"
          type="search"
          placeholder="Key"
          aria-label="Key"
          autocomplete="off"
          defaultValue={search.key}
        />
        {/* Only the link to a binary key selects the escaped notation. */}
        <label class="check">
          <input
            name="match"
            type="checkbox"
            value={search.match ?? "prefix"}
            defaultChecked={search.match !== undefined}
          />
          {search.match === "escaped" ? "Escaped" : "Prefix"}
        </label>
        {isPartitioned && (
          <input
            name="partition"
            type="search"
            class="short"
            inputMode="numeric"
            placeholder="Partition"
            aria-label="Partition"
            title={`0 to ${layout.partitionCount - 1}, or empty for all partitions`}
            autocomplete="off"
            defaultValue={search.partition}
          />
        )}
        <input
          name="place"
          placeholder="Offset or time"
          aria-label="Go to an offset or a time"
          title="An offset, a cursor, 14:30, 2026-12-24 14:30, or 10m for ten minutes ago"
          autocomplete="off"
          defaultValue={printPlace(search.place)}
        />
        <button type="submit">Find</button>
        <span class="gap" />
        <button type="button" onClick={follow}>
          {follows ? "Pause" : "Follow"}
        </button>
        <button type="button" class="main" onClick={() => setDraft(true)}>
          Append…
        </button>
        <button type="button" onClick={() => setExporting(true)}>
          Export…
        </button>
      </form>
      <GrantedKeys topic={topic} part="records" />
      <Failure text={mistake ?? fault ?? found.error} />
      {records.length === 0 && props.children}
      <ListState
        found={found}
        isFiltered={isFiltered}
        follows={follows}
        onWant={want}
        onStop={() => {
          stop();
          if (!found.isAtEnd) setFollows(false);
        }}
      />
      <div class="split">
        <div
          class={isPartitioned ? "list partitioned" : "list"}
          style={{ "--offset-width": `${offsetDigits}ch` }}
        >
          <div class="head row" aria-hidden="true">
            {isPartitioned && <span class="partition">Part.</span>}
            <span class="offset">Offset</span>
            <span class="time">Time</span>
            <span>Key</span>
            <span>Value</span>
          </div>
          <VirtualList
            key={source}
            label={`Records of ${topic}`}
            count={records.length}
            keyOf={keyOf}
            classOf={(at) =>
              records[at] === found.target ? "target" : records[at]?.isAfterGap ? "after-gap" : ""
            }
            chosen={row}
            onChoose={(at) => {
              // It would move away.
              setFollows(false);
              setChosen(idOf(records[at]));
            }}
            sticks={follows}
            onEnd={(isAtEnd) => {
              if (follows && !isAtEnd) setFollows(false);
            }}
            onNear={want}
            rowOf={(at) => {
              const { partition, offset, appendTimeUnixUs, record: content } = records[at] ?? {};
              if (offset === undefined || content === undefined) return null;
              return (
                <>
                  {isPartitioned && (
                    <span class="partition">
                      <span class="unseen">Partition </span>
                      {partition}
                    </span>
                  )}
                  <span class="offset">{`${offset}`}</span>
                  <span class="time">{clockTime(appendTimeUnixUs ?? 0n)}</span>
                  <span>
                    <KeyPreview bytes={content.key} charactersMax={60} />
                  </span>
                  <span>
                    <DelayMark record={content} />
                    <ValuePreview record={content} />
                  </span>
                </>
              );
            }}
          />
        </div>
        {record !== undefined && (
          <RecordDetails
            topic={topic}
            record={record}
            cursor={cursorAfter && !isFiltered ? () => cursorAfter(record) : undefined}
            onAgain={() => setDraft(record)}
            onClose={() => setChosen(undefined)}
          />
        )}
      </div>
      {isExporting && <ExportDialog source={source} onClose={() => setExporting(false)} />}
      {draft !== undefined && (
        <Dialog title={`Append to ${topic}`} onClose={() => setDraft(undefined)}>
          <ProduceForm
            layout={layout}
            partition={draft === true ? source.partition : draft.partition}
            draft={draft === true ? undefined : draft.record}
            searchedKey={keyOfSearch(search)}
            onDone={() => {
              props.onChange();
              // It comes next in a list that is at the end; another one keeps its place.
              if (found.isAtEnd) setFollows(true);
            }}
          />
        </Dialog>
      )}
    </section>
  );
}

function idOf(record: ListedRecord | undefined): string {
  return `${record?.partition ?? 0}-${record?.offset}`;
}

/** @returns with `fault` the latest records: somebody has typed an address that cannot be read */
function sourceOf(layout: Layout, query: string): Source & { readonly fault?: string } {
  try {
    const search = parseQuery(query);
    return { layout, search, partition: partitionOfSearch(search, layout) };
  } catch (thrown) {
    return { layout, search: LATEST, partition: undefined, fault: (thrown as RangeError).message };
  }
}
