import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { encodeText } from "../base/bytes.ts";
import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import { deleteKey } from "./delete-key.ts";
import { expiryUsOf } from "./expiry.ts";
import { GrantedKeys, grantedKeys, keysPlace } from "./granted-keys.tsx";
import { placeOf } from "./hooks.ts";
import { KeyList, PAGE_KEYS } from "./key-list.ts";
import { Confirmation, Failure, Table } from "./parts.tsx";
import { pageParameter, setFilter } from "./place.ts";
import { KeyPreview, ValuePreview } from "./record-view.tsx";
import type { ListedRecord } from "./record-window.ts";
import { queryOf, searchOfKey } from "./search.ts";
import { log, may, messageOf } from "./session.ts";
import { clockTime, count } from "./text.ts";
import type { Layout } from "./topic-state.ts";

/**
 * The keys of a topic with their latest records.
 * @param props.layout the same object for as long as the topic keeps its ID
 * @param props.query the prefix, as the page's address has it
 */
export function KeysPart(props: {
  readonly layout: Layout;
  readonly query: string;
  readonly onChange: () => void;
}) {
  const { layout, query } = props;
  const topic = layout.name;
  const granted = grantedKeys(topic).find((pattern) => pattern.endsWith("*"));
  const prefix = new URLSearchParams(query).get("prefix") ?? granted?.slice(0, -1) ?? "";
  /** Grows when the same prefix is listed again. */
  const [turn, setTurn] = useState(0);
  const [doomed, setDoomed] = useState<Uint8Array>();
  const [done, setDone] = useState<string>();
  const remove = async (key: Uint8Array) => {
    const { keepsHistory } = await deleteKey(topic, key);
    setDone(
      keepsHistory
        ? "The key was deleted. Its records stay readable, because this topic has erase-deleted-keys off."
        : "The key was deleted.",
    );
    setTurn(turn + 1);
    props.onChange();
  };
  const find = (event: Event) => {
    event.preventDefault();
    setDone(undefined);
    const wanted = `${new FormData(event.currentTarget as HTMLFormElement).get("prefix")}`;
    if (wanted === prefix) {
      setFilter({});
      setTurn(turn + 1);
    } else location.hash = keysPlace(topic, wanted);
  };
  return (
    <section aria-label="Keys">
      <form class="bar" onSubmit={find}>
        <PrefixField prefix={prefix} />
        <button type="submit">List</button>
      </form>
      <GrantedKeys topic={topic} part="keys" />
      {done !== undefined && <p role="status">{done}</p>}
      <Pages
        key={`${layout.id} ${turn} ${prefix}`}
        layout={layout}
        prefix={prefix}
        onRetry={() => setTurn(turn + 1)}
        onDelete={may(Action.DELETE) ? setDoomed : undefined}
      />
      {doomed !== undefined && (
        <Confirmation
          title="Delete this key?"
          action="Delete"
          onConfirm={() => remove(doomed)}
          onClose={() => setDoomed(undefined)}
        >
          <p class="word">
            <KeyPreview bytes={doomed} charactersMax={200} />
          </p>
          <p>
            Unless the topic has erase-deleted-keys off, this permanently erases all records of the
            key, beginning at once.
          </p>
        </Confirmation>
      )}
    </section>
  );
}

function PrefixField({ prefix }: { readonly prefix: string }) {
  const [typed, setTyped] = useState({ over: prefix, text: prefix });
  if (typed.over !== prefix) setTyped({ over: prefix, text: prefix });
  return (
    <input
      name="prefix"
      type="search"
      placeholder="Key prefix"
      aria-label="Key prefix"
      autocomplete="off"
      value={typed.text}
      onInput={(event) => setTyped({ over: prefix, text: event.currentTarget.value })}
    />
  );
}

/** Undefined if the visitor may not delete keys. */
type OnDelete = ((key: Uint8Array) => void) | undefined;

/** One list, whose topic and prefix do not change. */
function Pages(props: {
  readonly layout: Layout;
  readonly prefix: string;
  /** Lists the same page again. */
  readonly onRetry: () => void;
  readonly onDelete: OnDelete;
}) {
  const { layout, prefix, onDelete } = props;
  const stop = useMemo(() => new AbortController(), []);
  const list = useMemo(() => new KeyList(log, layout.name, encodeText(prefix), stop.signal), []);
  const [page, setPage] = pageParameter();
  const wanted = page * PAGE_KEYS;
  const top = useRef<HTMLDivElement>(null);
  /** The position of the first key of the page that is shown. */
  const [first, setFirst] = useState<number>();
  const [error, setError] = useState<string>();
  useEffect(() => () => stop.abort(), []);
  useEffect(() => {
    list.read(wanted).then(
      () => setFirst(wanted),
      (thrown) => setError(messageOf(thrown)),
    );
  }, [wanted]);
  const isBusy = first !== wanted;
  const start = Math.max(0, (first ?? 0) - list.firstKept);
  const shown = first === undefined ? [] : list.records.slice(start, start + PAGE_KEYS);
  const end = wanted + shown.length;
  const turn = (by: number) => () => {
    if (isBusy) return;
    setPage(page + by);
    top.current?.scrollIntoView({ block: "nearest" });
  };
  const state = () => {
    if (isBusy) return error === undefined ? "Loading…" : "The keys could not be listed.";
    if (shown.length > 0)
      return `Keys ${count(wanted + 1)} to ${count(end)}${list.isComplete ? ` of ${count(list.count)}` : ""}`;
    if (page > 0) return "The list ends before this page.";
    return prefix === "" ? "This topic has no keys." : "No keys begin with this prefix.";
  };
  const partitions = layout.partitionCount > 1 ? ["Partition"] : [];
  const showsExpiry = shown.some((found) => expiryUsOf(found) !== undefined);
  return (
    <>
      <div ref={top} />
      <Failure text={error} />
      {error !== undefined && (
        <p>
          <button type="button" onClick={props.onRetry}>
            Try again
          </button>
        </p>
      )}
      {shown.length > 0 && (
        <Table
          columns={[
            "Key",
            "Latest value",
            "Appended",
            ...(showsExpiry ? ["Expires"] : []),
            ...partitions,
            "Offset",
            ...(onDelete ? ["Action"] : []),
          ]}
          isText
        >
          {shown.map((found) => (
            <Row
              key={`${found.partition}-${found.offset}`}
              topic={layout.name}
              found={found}
              showsExpiry={showsExpiry}
              onDelete={onDelete}
            />
          ))}
        </Table>
      )}
      <div class="bar pager">
        <span class="soft gap" role="status">
          {state()}
        </span>
        {(list.count > PAGE_KEYS || page > 0) && (
          <>
            <button type="button" disabled={wanted <= list.firstKept} onClick={turn(-1)}>
              Previous
            </button>
            <button type="button" disabled={!isBusy && end >= list.count} onClick={turn(1)}>
              Next
            </button>
          </>
        )}
      </div>
      {shown.length > 0 && (
        <p class="soft note">
          Select a key to see its history. Deleted and expired keys are omitted. To see later
          changes, select List again.
        </p>
      )}
    </>
  );
}

function Row(props: {
  readonly topic: string;
  readonly found: ListedRecord;
  readonly showsExpiry: boolean;
  readonly onDelete: OnDelete;
}) {
  const { topic, found, showsExpiry, onDelete } = props;
  const { partition, offset, appendTimeUnixUs, record } = found;
  if (record === undefined) return null;
  const history = queryOf(searchOfKey(record.key));
  const expiryUs = expiryUsOf(found);
  return (
    <tr>
      <th scope="row" class="word">
        <a href={`${placeOf("topics", topic, "records")}?${history}`}>
          <KeyPreview bytes={record.key} charactersMax={200} />
        </a>
      </th>
      <td class="word">
        <ValuePreview record={record} />
      </td>
      <td data-label="Appended">
        <span class="unbroken">{clockTime(appendTimeUnixUs)}</span>
      </td>
      {showsExpiry && (
        <td data-label="Expires">
          <span class="unbroken">{expiryUs === undefined ? "never" : clockTime(expiryUs)}</span>
        </td>
      )}
      {partition !== undefined && <td data-label="Partition">{partition}</td>}
      <td data-label="Offset">{`${offset}`}</td>
      {onDelete && (
        <td>
          <button type="button" class="danger" onClick={() => onDelete(record.key)}>
            Delete…
          </button>
        </td>
      )}
    </tr>
  );
}
