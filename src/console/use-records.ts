import { useEffect, useRef } from "preact/hooks";
import { pause, useStateOf } from "./hooks.ts";
import { type ListedRecord, type RecordWindow, type Statuses, windowOf } from "./record-window.ts";
import type { Place, Source } from "./search.ts";
import { isUnavailable, log, messageOf, topics } from "./session.ts";
import { asSentence, count } from "./text.ts";

/** Interval of requests for new records. */
const LOOK_MS = 500;
/** The same while there are more than anybody can read, which costs the server little. */
const BUSY_LOOK_MS = 1_000;
const BUSY_RECORDS = 50;
/** The server checks every partition for each such request, so the interval grows with their number. */
const LOOK_PARTITION_MS = 2;
/** A long list is checked for erased records less often, so that this takes a fifth of the time at most. */
const PRUNE_PAUSE_FACTOR = 5;
/** After a failure. */
const RETRY_MS = 2_000;
/** Rows to read ahead; a search continues until it has so many. */
const ROWS_WANTED = 300;

export interface Found {
  readonly records: readonly ListedRecord[];
  readonly hasOlder: boolean;
  readonly isAtEnd: boolean;
  /** A search or a page is on its way. */
  readonly isBusy: boolean;
  /** How far a search has come, in words. */
  readonly searched: string;
  readonly skipped: bigint;
  /** The first record at or after the offset, time or cursor of the search. */
  readonly target?: ListedRecord | undefined;
  readonly error: string | undefined;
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

/**
 * The records that a search has found so far. The search continues as the list is scrolled.
 * @param statuses those of the partitions, which tell when listed records have been removed
 */
export function useRecords(source: Source, follows: boolean, statuses?: Statuses) {
  const { search } = source;
  const [found, setFound] = useStateOf(source, NOTHING);
  const wanted = useRef({ older: 0, newer: 0, follows, statuses, wake: () => {} });
  Object.assign(wanted.current, { follows, statuses });
  useEffect(() => wanted.current.wake(), [follows]);
  useEffect(() => {
    const stop = new AbortController();
    const isFromEnd = search.place === "end";
    Object.assign(wanted.current, {
      older: isFromEnd ? ROWS_WANTED : 0,
      newer: isFromEnd ? 0 : ROWS_WANTED,
    });
    const [window, place] = windowOf(log, topics, source);
    void read(window, place, source, wanted.current, stop.signal, (target, error) => {
      const { older, newer } = wanted.current;
      const { records, hasOlder, isAtEnd, skipped } = window;
      setFound({
        records,
        hasOlder,
        isAtEnd,
        skipped,
        target,
        error,
        isBusy: error === undefined && ((older > 0 && hasOlder) || (newer > 0 && !isAtEnd)),
        ...detailsOf(window, source),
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
  const stop = () => {
    Object.assign(wanted.current, { older: 0, newer: 0 });
    setFound({ ...found, isBusy: false });
  };
  return { found, want, stop };
}

function isMerged({ layout, partition }: Source): boolean {
  return layout.partitionCount > 1 && partition === undefined;
}

function detailsOf(window: RecordWindow, source: Source) {
  const { searchedFrom, searchedTo } = window;
  if (!isMerged(source))
    return { searched: `offsets ${count(searchedFrom)} to ${count(searchedTo)}` };
  return {
    searched: `${count(searchedTo - searchedFrom)} offsets`,
    cursorAfter: (record: ListedRecord) => window.cursorAfter(record),
  };
}

interface Wanted {
  /** Rows before the first one, and after the last one. */
  older: number;
  newer: number;
  follows: boolean;
  statuses: Statuses | undefined;
  wake: () => void;
}

async function read(
  window: RecordWindow,
  place: Place,
  source: Source,
  wanted: Wanted,
  stop: AbortSignal,
  show: (target: ListedRecord | undefined, error?: string) => void,
): Promise<void> {
  const leastMs = isMerged(source) ? source.layout.partitionCount * LOOK_PARTITION_MS : 0;
  let target: ListedRecord | undefined;
  let pruned: { statuses?: Statuses; nextMs: number } = { nextMs: 0 };
  const prune = async () => {
    const { statuses } = wanted;
    const startMs = Date.now();
    if (statuses === undefined || statuses === pruned.statuses || startMs < pruned.nextMs) return;
    await window.prune(statuses, stop);
    pruned = { statuses, nextMs: startMs + PRUNE_PAUSE_FACTOR * (Date.now() - startMs) };
  };
  for (let isOpen = false; !stop.aborted;) {
    let restMs = LOOK_MS;
    try {
      if (!isOpen) await window.open(place, stop);
      isOpen = true;
      await prune();
      const before = window.records.length;
      if (wanted.older > 0 && window.hasOlder) {
        await window.older(stop);
        wanted.older -= window.records.length - before;
        restMs = 0;
      } else if (wanted.follows || (wanted.newer > 0 && !window.isAtEnd)) {
        await window.newer(stop, wanted.follows);
        if (typeof place === "object") target ??= window.records[before];
        wanted.newer -= window.records.length - before;
        const isBusy = window.records.length - before > BUSY_RECORDS;
        restMs = !window.isAtEnd && !wanted.follows ? 0 : isBusy ? BUSY_LOOK_MS : LOOK_MS;
      }
      if (!stop.aborted) show(target);
    } catch (thrown) {
      if (stop.aborted) return;
      const advice =
        isMerged(source) && isUnavailable(thrown)
          ? " To read one partition, enter its number."
          : "";
      show(target, advice === "" ? messageOf(thrown) : asSentence(messageOf(thrown)) + advice);
      restMs = RETRY_MS;
    }
    if (restMs === 0) continue;
    const woken = new AbortController();
    wanted.wake = () => woken.abort();
    await pause(Math.max(restMs, leastMs), AbortSignal.any([stop, woken.signal]));
  }
}
