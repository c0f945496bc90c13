import { count, countRecords } from "./text.ts";
import type { Found } from "./use-records.ts";

/** Says how many records a list has, and which part of the topic it has not read. */
export function ListState(props: {
  readonly found: Found;
  readonly isFiltered: boolean;
  readonly follows: boolean;
  readonly onWant: (end: "first" | "last") => void;
  readonly onStop: () => void;
}) {
  const { found, isFiltered, follows, onWant } = props;
  const { records, hasOlder, isAtEnd, isBusy, skipped } = found;
  const button = (title: string, onClick: () => void) => (
    <button type="button" class="quiet" onClick={onClick}>
      {title}
    </button>
  );
  const verb = isFiltered ? "Search" : "Load";
  return (
    <p class="state" role="status">
      {!isBusy
        ? summaryOf(found, isFiltered, follows)
        : isFiltered
          ? `Searched ${found.searched}, ${count(records.length)} found.`
          : "Loading…"}
      {skipped > 0n &&
        ` (up to ${count(skipped)} omitted at the dashed lines, because they arrived too quickly)`}{" "}
      {isBusy && isFiltered && button("Stop", props.onStop)}
      {!isBusy && hasOlder && button(`${verb} earlier`, () => onWant("first"))}
      {!isBusy && !isAtEnd && !follows && button(`${verb} later`, () => onWant("last"))}
    </p>
  );
}

function summaryOf(found: Found, isFiltered: boolean, follows: boolean): string {
  const { records, hasOlder, isAtEnd, error } = found;
  const isPart = hasOlder || (!isAtEnd && !follows);
  if (records.length > 0) {
    const amount = countRecords(records.length);
    const part = isPart || error !== undefined ? `${amount} loaded` : amount;
    if (!follows || error !== undefined) return part;
    return `${part}, ${isAtEnd ? "waiting for more" : "catching up"}`;
  }
  if (error !== undefined) return "The records could not be read.";
  if (!isFiltered) return isPart ? "No records at or after this position." : "No records to show.";
  return isPart
    ? `The search is incomplete. It has found nothing in ${found.searched}.`
    : "No records match the search.";
}
