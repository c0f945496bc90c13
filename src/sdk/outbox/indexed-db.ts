/*
 * What is used of IndexedDB. The types of browsers are not part of the program's, which runs on servers too.
 */

interface DbRequest<T> {
  readonly result: T;
  readonly error: unknown;
  onsuccess: () => void;
  onerror: () => void;
}

interface OpenRequest extends DbRequest<Database> {
  onupgradeneeded: () => void;
}

export interface ObjectStore {
  get(key: string | number): DbRequest<unknown>;
  /** The first ones, in the order of their keys. */
  getAll(range: undefined, countMax: number): DbRequest<unknown[]>;
  getAllKeys(range: undefined, countMax: number): DbRequest<number[]>;
  count(): DbRequest<number>;
  add(value: unknown): DbRequest<number>;
  put(value: unknown, key: string): DbRequest<unknown>;
  delete(key: string | number): DbRequest<undefined>;
}

interface Transaction {
  readonly error: unknown;
  objectStore(name: string): ObjectStore;
  abort(): void;
  commit?(): void;
  oncomplete: () => void;
  onabort: () => void;
}

interface Database {
  transaction(
    stores: readonly string[],
    mode: "readonly" | "readwrite",
    options: { readonly durability: "strict" | "relaxed" },
  ): Transaction;
  createObjectStore(name: string, options?: { readonly autoIncrement: boolean }): ObjectStore;
  close(): void;
  onversionchange: () => void;
}

interface Factory {
  open(name: string, version: number): OpenRequest;
}

interface Page {
  addEventListener?(type: string, listener: (event: PageEvent) => void): void;
  removeEventListener?(type: string, listener: (event: PageEvent) => void): void;
}

interface PageEvent {
  readonly type: string;
  /** The page enters or leaves the back/forward cache. */
  readonly persisted: boolean;
}

/**
 * Keeps a page that the user has left from holding the database. WebKit suspends such a page in its back/forward cache
 * with its transactions unfinished, and those of all other pages would wait for them. They are therefore aborted, and
 * repeated if the page is shown again.
 */
function watchSuspension() {
  const page = globalThis as Page;
  const types = ["pagehide", "pageshow"];
  let resume = () => {};
  const watch = {
    /** The transactions to abort. Those that were aborted are removed. */
    open: new Set<Transaction>(),
    /** Undefined unless the page is suspended. */
    resumed: undefined as Promise<void> | undefined,
    stop(): void {
      for (const type of types) page.removeEventListener?.(type, onEvent);
    },
  };
  const onEvent = ({ persisted, type }: PageEvent) => {
    if (!persisted) return;
    if (type === "pageshow") {
      watch.resumed = undefined;
      resume();
      return;
    }
    watch.resumed ??= new Promise((resolve) => {
      resume = resolve;
    });
    for (const transaction of watch.open) {
      try {
        transaction.abort();
        watch.open.delete(transaction);
      } catch {
        // It is already committing, which needs nothing more from the page.
      }
    }
  };
  for (const type of types) page.addEventListener?.(type, onEvent);
  return watch;
}

export function resultOf<T>(request: DbRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** Of the stores. A page with a higher one may change them. */
const VERSION = 1;
const STORES = ["records", "state"] as const;

export type Work<T> = (records: ObjectStore, state: ObjectStore) => Promise<T>;

/**
 * Opens the database of an outbox: its records by their numbers, and the rest by names.
 * @throws Error when the browser keeps no data, or a newer page has changed it
 */
export async function openDatabase(name: string) {
  let database: Database;
  try {
    // A browser that keeps nothing may throw here already.
    const { indexedDB } = globalThis as { readonly indexedDB?: Factory };
    if (indexedDB === undefined) throw new Error("IndexedDB is not available");
    const opening = indexedDB.open(name, VERSION);
    opening.onupgradeneeded = () => {
      // Records get numbers that only grow.
      opening.result.createObjectStore("records", { autoIncrement: true });
      opening.result.createObjectStore("state");
    };
    database = await resultOf(opening);
  } catch (cause) {
    throw toStorageError(cause);
  }
  let isOutdated = false;
  // A newer page wants to change it, and waits until nobody uses it.
  database.onversionchange = () => {
    isOutdated = true;
    database.close();
  };
  const suspension = watchSuspension();
  return {
    close(): void {
      suspension.stop();
      database.close();
    },
    /**
     * Does `work` as a whole or not at all.
     * @param work waits for nothing but requests of these stores, and may be repeated
     * @param durability "strict": resolves when it is on disk. `work` must make all its requests at once, so that
     *   they are also committed if the user leaves the page
     * @throws Error when the browser cannot keep it
     */
    async run<T>(
      mode: "readonly" | "readwrite",
      work: Work<T>,
      durability: "strict" | "relaxed" = "relaxed",
    ): Promise<T> {
      const isStrict = durability === "strict";
      try {
        for (;;) {
          while (!isStrict && suspension.resumed !== undefined) await suspension.resumed;
          if (isOutdated) throw { name: "VersionError" };
          const transaction = database.transaction(STORES, mode, { durability });
          const ended = new Promise<boolean>((resolve) => {
            transaction.oncomplete = () => resolve(true);
            transaction.onabort = () => resolve(false);
          });
          const [records, state] = STORES.map((store) => transaction.objectStore(store));
          const result = work(records as ObjectStore, state as ObjectStore);
          // A request that fails aborts the transaction, whose error says more.
          result.catch(() => {});
          if (isStrict) transaction.commit?.();
          else suspension.open.add(transaction);
          const isCommitted = await ended;
          const isSuspended = !isStrict && !suspension.open.delete(transaction);
          if (isCommitted) return await result;
          if (!isSuspended) throw transaction.error;
        }
      } catch (cause) {
        throw toStorageError(cause);
      }
    },
  };
}

const KEEPS_NOTHING =
  "the browser does not let this page store data; check for a private window or blocked cookies";
const REASONS: Readonly<Record<string, string>> = {
  QuotaExceededError:
    "the browser's storage is full; free some space, or wait until the pending records are sent",
  VersionError: "a newer version of this page has upgraded it; reload the page",
  InvalidStateError: "it was closed",
};

function toStorageError(cause: unknown): Error {
  const { name = "" } = (cause ?? {}) as { readonly name?: string };
  return new Error(`Cannot use the outbox: ${REASONS[name] ?? KEEPS_NOTHING}`, { cause });
}
