import { useEffect, useRef, useState } from "preact/hooks";
import { namePartitions, partitionName } from "../base/partitions.ts";
import { pause } from "./hooks.ts";
import { MergedWindow } from "./merged-window.ts";
import { type ListedRecord, RecordWindow } from "./record-window.ts";
import { keyOfSearch, placeInPartition, type Search } from "./search.ts";
import { log, messageOf, topics } from "./session.ts";
import { asSentence, count } from "./text.ts";
import type { Layout } from "./topic-state.ts";

/** Interval of requests for new records. */
const LOOK_MS = 500;
/** The same while there are more than anybody can read, which costs the server little. */
const BUSY_LOOK_MS = 1_000;
const BUSY_RECORDS = 50;
/** The server checks every partition for each such request, so the interval grows with their number. */
const LOOK_PARTITION_MS = 2;
/** After a failure. */
const RETRY_MS = 2_000;
/** Rows to read ahead; a search continues until it has so many. */
const ROWS_WANTED = 300;

interface Found {
  readonly records: readonly ListedRecord[];
  readonly hasOlder: boolean;
  readonly isAtEnd: boolean;
  /** A search or a page is on its way. */
  readonly isBusy: boolean;
  /** How far a search has come, in words. */
  readonly searched: string;
  readonly skipped: bigint;
  readonly error: string | undefined;
  /** Names the partitions whose records the list may lack. */
  readonly warning?: string | undefined;
  /** Set for a list of several partitions. */
  readonly cursorAfter?: ((record: ListedRecord) => string) | undefined;
}

const NOTHING: Found = {
  records: [],
  hasOlder: false,
  isAtEnd: false,
  isBusy: true,
  searched: "no offsets",
  skipped: 0n,
  error: undefined,
};

/** What a list shows. */
export interface Source {
  readonly layout: Layout;
  readonly search: Search;
  /** The only partition to read. */
  readonly partition: number | undefined;
}

/** The records that a search has found so far. It goes on where the list is scrolled to. */
export function useRecords(source: Source, follows: boolean) {
  const { search } = source;
  const [found, setFound] = useState(NOTHING);
  const wanted = useRef({ older: 0, newer: 0, follows, wake: () => {} });
  wanted.current.follows = follows;
  useEffect(() => wanted.current.wake(), [follows]);
  useEffect(() => {
    const stop = new AbortController();
    setFound(NOTHING);
    const isFromEnd = search.place === "end";
    Object.assign(wanted.current, {
      older: isFromEnd ? ROWS_WANTED : 0,
      newer: isFromEnd ? 0 : ROWS_WANTED,
    });
    const window = windowOf(source);
    void read(window, source, wanted.current, stop.signal, (error) => {
      const { older, newer } = wanted.current;
      const { records, hasOlder, isAtEnd, skipped } = window;
      setFound({
        records,
        hasOlder,
        isAtEnd,
        skipped,
        error,
        isBusy: (older > 0 && hasOlder) || (newer > 0 && !isAtEnd),
        ...detailsOf(window),
      });
    });
    return () => stop.abort();
  }, [source]);
  const want = (end: "first" | "last") => {
    const { current } = wanted;
    if (end === "first") current.older = ROWS_WANTED;
    else current.newer = ROWS_WANTED;
    current.wake();
  };
  const stop = () => Object.assign(wanted.current, { older: 0, newer: 0 });
  return { found, want, stop };
}

function windowOf({ layout, search, partition }: Source): RecordWindow | MergedWindow {
  const topic = layout.name;
  const filter = {
    key: keyOfSearch(search),
    isPrefix: search.match === "prefix",
    text: search.text,
  };
  if (partition !== undefined) {
    return new RecordWindow(log, topics, partitionName(topic, partition), filter);
  }
  return layout.partitionCount === 1
    ? new RecordWindow(log, topics, topic, filter)
    : new MergedWindow(log, topics, layout, filter);
}

function detailsOf(window: RecordWindow | MergedWindow) {
  if (window instanceof RecordWindow) {
    return { searched: `offsets ${count(window.searchedFrom)} to ${count(window.searchedTo)}` };
  }
  const { missing } = window;
  const which = namePartitions(missing.map(({ partition }) => partition));
  return {
    searched: `${count(window.searchedCount)} offsets`,
    warning:
      missing[0] && `This list may lack records of ${which}. ${asSentence(missing[0].error)}`,
    cursorAfter: (record: ListedRecord) => window.cursorAfter(record),
  };
}

interface Wanted {
  /** Rows before the first one, and after the last one. */
  older: number;
  newer: number;
  follows: boolean;
  wake: () => void;
}

async function read(
  window: RecordWindow | MergedWindow,
  { search, layout, partition }: Source,
  wanted: Wanted,
  stop: AbortSignal,
  show: (error?: string) => void,
): Promise<void> {
  const isMerged = window instanceof MergedWindow;
  const leastMs = isMerged ? layout.partitionCount * LOOK_PARTITION_MS : 0;
  const open = () =>
    isMerged
      ? window.open(search.place, stop)
      : window.open(placeInPartition(search.place, partition ?? 0), stop);
  for (let isOpen = false; !stop.aborted;) {
    let restMs = LOOK_MS;
    try {
      if (!isOpen) await open();
      isOpen = true;
      const before = window.records.length;
      if (wanted.older > 0 && window.hasOlder) {
        await window.older(stop);
        wanted.older -= window.records.length - before;
        restMs = 0;
      } else if (wanted.follows || (wanted.newer > 0 && !window.isAtEnd)) {
        await window.newer(stop, wanted.follows);
        wanted.newer -= window.records.length - before;
        const isBusy = window.records.length - before > BUSY_RECORDS;
        restMs = !window.isAtEnd && !wanted.follows ? 0 : isBusy ? BUSY_LOOK_MS : LOOK_MS;
      } else if (isMerged && window.missing.length > 0) {
        show();
        await window.retry(stop);
        restMs = RETRY_MS;
      }
      if (!stop.aborted) show();
    } catch (thrown) {
      if (stop.aborted) return;
      show(messageOf(thrown));
      restMs = RETRY_MS;
    }
    if (restMs === 0) continue;
    const woken = new AbortController();
    wanted.wake = () => woken.abort();
    await pause(Math.max(restMs, leastMs), AbortSignal.any([stop, woken.signal]));
  }
}
