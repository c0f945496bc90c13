// Generated from src/sdk/outbox/indexed-db.ts by "npm run generate". Do not edit.
/*
 * What is used of IndexedDB. The types of browsers are not part of the program's, which runs on servers too.
 */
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
    return {
        close: () => database.close(),
        /**
         * Does `work` as a whole or not at all.
         * @param work waits for nothing but requests of these stores
         * @param durability "strict": resolves when it is on disk
         * @throws Error when the browser cannot keep it
         */
        async run(mode, work, durability = "relaxed") {
            try {
                if (isOutdated)
                    throw { name: "VersionError" };
                const transaction = database.transaction(STORES, mode, { durability });
                const ended = new Promise((resolve, reject) => {
                    transaction.oncomplete = () => resolve();
                    transaction.onabort = () => reject(transaction.error);
                });
                const [records, state] = STORES.map((store) => transaction.objectStore(store));
                const result = work(records, state);
                // A request that fails aborts the transaction, whose error says more.
                result.catch(() => { });
                await ended;
                return await result;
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
