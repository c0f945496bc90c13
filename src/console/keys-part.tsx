import { useEffect, useMemo, useState } from "preact/hooks";
import { encodeText } from "../base/bytes.ts";
import { namePartitions } from "../base/partitions.ts";
import { GrantedKeys, grantedKeys, keysPlace } from "./granted-keys.tsx";
import { placeOf } from "./hooks.ts";
import { KeyList, PAGE_KEYS } from "./key-list.ts";
import { Failure, Table } from "./parts.tsx";
import { DecodedPreview, ValuePreview } from "./record-view.tsx";
import type { ListedRecord } from "./record-window.ts";
import { queryOf, searchOfKey } from "./search.ts";
import { log, messageOf } from "./session.ts";
import { asSentence, clockTime, count } from "./text.ts";
import type { Layout } from "./topic-state.ts";

/**
 * The keys of a topic with their latest records.
 * @param props.layout the same object for as long as the topic keeps its ID
 * @param props.query the prefix, as the page's address has it
 */
export function KeysPart({ layout, query }: { readonly layout: Layout; readonly query: string }) {
  const topic = layout.name;
  const granted = grantedKeys(topic).find((pattern) => pattern.endsWith("*"));
  const prefix = new URLSearchParams(query).get("prefix") ?? granted?.slice(0, -1) ?? "";
  /** Grows when the same prefix is listed again. */
  const [turn, setTurn] = useState(0);
  const find = (event: Event) => {
    event.preventDefault();
    const wanted = `${new FormData(event.currentTarget as HTMLFormElement).get("prefix")}`;
    if (wanted === prefix) setTurn(turn + 1);
    else location.hash = keysPlace(topic, wanted);
  };
  return (
    <section aria-label="Keys">
      <form class="bar" onSubmit={find}>
        <PrefixField prefix={prefix} />
        <button type="submit">List</button>
      </form>
      <GrantedKeys topic={topic} part="keys" />
      <Pages key={`${layout.id} ${turn} ${prefix}`} layout={layout} prefix={prefix} />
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

/** One list, whose props do not change. */
function Pages({ layout, prefix }: { readonly layout: Layout; readonly prefix: string }) {
  const stop = useMemo(() => new AbortController(), []);
  const list = useMemo(() => new KeyList(log, layout, encodeText(prefix), stop.signal), []);
  const [wanted, setWanted] = useState(0);
  /** The position of the first key of the page that is shown. */
  const [first, setFirst] = useState<number>();
  useEffect(() => () => stop.abort(), []);
  useEffect(() => {
    // It fails only when the list is no longer shown.
    list.read(wanted).then(
      () => setFirst(wanted),
      () => {},
    );
  }, [wanted]);
  const isBusy = first !== wanted;
  const start = Math.max(0, (first ?? 0) - list.firstKept);
  const shown = first === undefined ? [] : list.records.slice(start, start + PAGE_KEYS);
  const end = wanted + shown.length;
  const [cause] = list.missing.values();
  const isFailed = list.missing.size === layout.partitionCount;
  const isWhole = list.isComplete && cause === undefined;
  const turn = (by: number) => () => {
    if (!isBusy) setWanted(wanted + by);
  };
  const state = () => {
    if (isBusy) return "Loading…";
    if (shown.length > 0)
      return `Keys ${count(wanted + 1)} to ${count(end)}${isWhole ? ` of ${count(list.count)}` : ""}`;
    if (isFailed) return "The keys could not be listed.";
    if (!isWhole) return "No keys were found in the partitions that could be read.";
    return prefix === "" ? "This topic has no keys." : "No keys begin with this prefix.";
  };
  const partitions = layout.partitionCount > 1 ? ["Partition"] : [];
  return (
    <>
      {isFailed && <Failure text={messageOf(cause)} />}
      {!isFailed && cause !== undefined && (
        <p class="warning" role="alert">
          This list may lack keys of{" "}
          {namePartitions([...list.missing.keys()].sort((a, b) => a - b))}.{" "}
          {asSentence(messageOf(cause))}
        </p>
      )}
      {shown.length > 0 && (
        <Table columns={["Key", "Latest value", "Appended", ...partitions, "Offset"]} isText>
          {shown.map((found) => (
            <Row key={`${found.partition}-${found.offset}`} topic={layout.name} found={found} />
          ))}
        </Table>
      )}
      <div class="bar pager">
        <span class="soft gap" role="status">
          {state()}
        </span>
        {list.count > PAGE_KEYS && (
          <>
            <button type="button" disabled={wanted <= list.firstKept} onClick={turn(-PAGE_KEYS)}>
              Previous
            </button>
            <button type="button" disabled={!isBusy && end >= list.count} onClick={turn(PAGE_KEYS)}>
              Next
            </button>
          </>
        )}
      </div>
      {shown.length > 0 && (
        <p class="soft note">
          Select a key to see its history. Deleted keys are omitted. To see later changes, select
          List again.
        </p>
      )}
    </>
  );
}

function Row({ topic, found }: { readonly topic: string; readonly found: ListedRecord }) {
  const { partition, offset, appendTimeUnixUs, record } = found;
  if (record === undefined) return null;
  const history = queryOf(searchOfKey(record.key));
  return (
    <tr>
      <th scope="row" class="word">
        <a href={`${placeOf("topics", topic, "records")}?${history}`}>
          <DecodedPreview bytes={record.key} charactersMax={200} isNarrow />
        </a>
      </th>
      <td class="word">
        <ValuePreview record={record} />
      </td>
      <td data-label="Appended">
        <span class="unbroken">{clockTime(appendTimeUnixUs)}</span>
      </td>
      {partition !== undefined && <td data-label="Partition">{partition}</td>}
      <td data-label="Offset">{`${offset}`}</td>
    </tr>
  );
}
