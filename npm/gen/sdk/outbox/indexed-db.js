// Generated from src/sdk/outbox/indexed-db.ts by "npm run generate -- code". Do not edit.
/*
 * What is used of IndexedDB. The types of browsers are not part of the program's, which runs on servers too.
 */
/**
 * Keeps a page that the user has left from holding the database. WebKit suspends such a page in its back/forward cache
 * with its transactions unfinished, and those of all other pages would wait for them. They are therefore aborted, and
 * repeated if the page is shown again.
 */
function watchSuspension() {
    const page = globalThis;
    const types = ["pagehide", "pageshow"];
    let resume = () => { };
    const watch = {
        /** The transactions to abort. Those that were aborted are removed. */
        open: new Set(),
        /** Undefined unless the page is suspended. */
        resumed: undefined,
        stop() {
            for (const type of types)
                page.removeEventListener?.(type, onEvent);
        },
    };
    const onEvent = ({ persisted, type }) => {
        if (!persisted)
            return;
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
            }
            catch {
                // It is already committing, which needs nothing more from the page.
            }
        }
    };
    for (const type of types)
        page.addEventListener?.(type, onEvent);
    return watch;
}
export function resultOf(request) {
    return new Promise((resolve, reject) => {
        request.onsuccess = () => resolve(request.result);
        request.onerror = () => reject(request.error);
    });
}
/** Of the stores. A page with a higher one may change them. */
const VERSION = 1;
const STORES = ["records", "state"];
/**
 * Opens the database of an outbox: its records by their numbers, and the rest by names.
 * @throws Error when the browser keeps no data, or a newer page has changed it
 */
export async function openDatabase(name) {
    let database;
    try {
        // A browser that keeps nothing may throw here already.
        const { indexedDB } = globalThis;
        if (indexedDB === undefined)
            throw new Error("IndexedDB is not available");
        const opening = indexedDB.open(name, VERSION);
        opening.onupgradeneeded = () => {
            // Records get numbers that only grow.
            opening.result.createObjectStore("records", { autoIncrement: true });
            opening.result.createObjectStore("state");
        };
        database = await resultOf(opening);
    }
    catch (cause) {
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
        close() {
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
        async run(mode, work, durability = "relaxed") {
            const isStrict = durability === "strict";
            try {
                for (;;) {
                    while (!isStrict && suspension.resumed !== undefined)
                        await suspension.resumed;
                    if (isOutdated)
                        throw { name: "VersionError" };
                    const transaction = database.transaction(STORES, mode, { durability });
                    const ended = new Promise((resolve) => {
                        transaction.oncomplete = () => resolve(true);
                        transaction.onabort = () => resolve(false);
                    });
                    const [records, state] = STORES.map((store) => transaction.objectStore(store));
                    const result = work(records, state);
                    // A request that fails aborts the transaction, whose error says more.
                    result.catch(() => { });
                    if (isStrict)
                        transaction.commit?.();
                    else
                        suspension.open.add(transaction);
                    const isCommitted = await ended;
                    const isSuspended = !isStrict && !suspension.open.delete(transaction);
                    if (isCommitted)
                        return await result;
                    if (!isSuspended)
                        throw transaction.error;
                }
            }
            catch (cause) {
                throw toStorageError(cause);
            }
        },
    };
}
const KEEPS_NOTHING = "the browser does not let this page store data; check for a private window or blocked cookies";
const REASONS = {
    QuotaExceededError: "the browser's storage is full; free some space, or wait until the pending records are sent",
    VersionError: "a newer version of this page has upgraded it; reload the page",
    InvalidStateError: "it was closed",
};
function toStorageError(cause) {
    const { name = "" } = (cause ?? {});
    return new Error(`Cannot use the outbox: ${REASONS[name] ?? KEEPS_NOTHING}`, { cause });
}
