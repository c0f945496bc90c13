import { forEachOf } from "./for-each.ts";

/** One page of a list whose newest item comes first. It may be empty although another page follows. */
export interface Page<Item> {
  readonly records: readonly Item[];
  /** Empty on the last page. */
  readonly nextPageToken: string;
}

export interface MergeOptions<Item> {
  readonly partitions: readonly number[];
  /** The number of first pages that are read at the same time. */
  readonly callsAtOnce: number;
  readPage(partition: number, pageToken: string): Promise<Page<Item>>;
}

/** The rest of a partition's list. */
interface Rest<Item> {
  readonly partition: number;
  /** The next item is last. */
  items: Item[];
  nextPageToken: string;
}

/**
 * Merges the paged lists of several partitions by append time, newest first. It holds one page of each partition, and reads
 * the next one only when that is needed. A partition keeps its order even if its leader's clock was set back.
 */
export async function* newestFirst<Item extends { readonly appendTimeUnixUs: bigint }>({
  partitions,
  callsAtOnce,
  readPage,
}: MergeOptions<Item>): AsyncGenerator<readonly [item: Item, partition: number], void> {
  /** Those that have items. The one with the newest item is last. */
  const ordered: Rest<Item>[] = [];
  const timeOf = (rest: Rest<Item> | undefined) => rest?.items.at(-1)?.appendTimeUnixUs ?? 0n;
  const insert = (rest: Rest<Item>) => {
    if (rest.items.length === 0) return;
    const time = timeOf(rest);
    const before = ordered.findLastIndex(
      (other) =>
        timeOf(other) < time || (timeOf(other) === time && other.partition < rest.partition),
    );
    ordered.splice(before + 1, 0, rest);
  };
  const refill = async (rest: Rest<Item>) => {
    do {
      const page = await readPage(rest.partition, rest.nextPageToken);
      rest.items = page.records.toReversed();
      rest.nextPageToken = page.nextPageToken;
    } while (rest.items.length === 0 && rest.nextPageToken !== "");
    insert(rest);
  };
  await forEachOf(partitions, callsAtOnce, (partition) =>
    refill({ partition, items: [], nextPageToken: "" }),
  );
  for (let rest = ordered.pop(); rest !== undefined; rest = ordered.pop()) {
    yield [rest.items.pop() as Item, rest.partition];
    if (rest.items.length === 0 && rest.nextPageToken !== "") await refill(rest);
    else insert(rest);
  }
}
