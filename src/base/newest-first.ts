import { forEachOf } from "./for-each.ts";

/** The part of one partition's list that has been loaded, newest first. */
export interface PagedList<Item> {
  readonly partition: number;
  /** The items that have not been taken. The next one is last. */
  readonly waiting: { readonly record: Item; readonly timeUs: number }[];
  /** False once the last page has arrived. */
  readonly hasMore: boolean;
}

/**
 * Merges the lists of several partitions by append time, newest first. It holds one page of each partition, and loads the next
 * one only when that is needed. A partition keeps its order even if its leader's clock was set back.
 */
export class NewestFirst<Item, List extends PagedList<Item>> {
  /** Those with a waiting item. The one with the newest is last. */
  readonly #ready: List[] = [];
  /** Those whose next item must be known before any can be taken. */
  readonly #unknown: List[] = [];
  readonly #loadPages: (lists: readonly List[]) => Promise<unknown>;
  #loading: Promise<unknown> | undefined;

  /** @param loadPages loads the next page of each list, which may be empty, and settles only when all its calls have */
  constructor(all: readonly List[], loadPages: (lists: readonly List[]) => Promise<unknown>) {
    this.#loadPages = loadPages;
    for (const list of all) this.#place(list);
  }

  /** Returns undefined at the end. After a failure, the next call continues at the same item. */
  async take(): Promise<readonly [item: Item, partition: number] | undefined> {
    while (this.#unknown.length > 0) await this.load();
    const list = this.#ready.pop();
    const next = list?.waiting.pop();
    if (list === undefined || next === undefined) return undefined;
    this.#place(list);
    return [next.record, list.partition];
  }

  /** Loads pages until each partition has a waiting item or has ended. */
  async load(): Promise<void> {
    while (this.#unknown.length > 0) {
      this.#loading ??= this.#loadPages(this.#unknown).finally(() => {
        this.#loading = undefined;
        for (const list of this.#unknown.splice(0)) this.#place(list);
      });
      await this.#loading;
    }
  }

  #place(list: List): void {
    if (list.waiting.length > 0) {
      const at = this.#ready.findLastIndex((other) => isNewer(list, other));
      this.#ready.splice(at + 1, 0, list);
    } else if (list.hasMore) this.#unknown.push(list);
  }
}

/** Of equal times, the highest partition comes first. That is the reverse of the order of a forward read. */
function isNewer(one: PagedList<unknown>, other: PagedList<unknown>): boolean {
  const lead = (one.waiting.at(-1)?.timeUs ?? 0) - (other.waiting.at(-1)?.timeUs ?? 0);
  return (lead || one.partition - other.partition) > 0;
}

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

interface TokenList<Item> extends PagedList<Item> {
  hasMore: boolean;
  pageToken: string;
}

/** {@link NewestFirst} for the responses of a method with page tokens. */
export async function* newestFirst<Item extends { readonly appendTimeUnixUs: bigint }>({
  partitions,
  callsAtOnce,
  readPage,
}: MergeOptions<Item>): AsyncGenerator<readonly [item: Item, partition: number], void> {
  const lists = partitions.map(
    (partition): TokenList<Item> => ({ partition, waiting: [], hasMore: true, pageToken: "" }),
  );
  const load = async (list: TokenList<Item>) => {
    const { records, nextPageToken } = await readPage(list.partition, list.pageToken);
    for (const record of records.toReversed())
      list.waiting.push({ record, timeUs: Number(record.appendTimeUnixUs) });
    list.pageToken = nextPageToken;
    list.hasMore = nextPageToken !== "";
  };
  const merged = new NewestFirst<Item, TokenList<Item>>(lists, (some) =>
    forEachOf(some, callsAtOnce, load),
  );
  for (let next = await merged.take(); next; next = await merged.take()) yield next;
}
