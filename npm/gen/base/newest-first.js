// Generated from src/base/newest-first.ts by "npm run generate -- code". Do not edit.
import { forEachOf } from "./for-each.js";
/**
 * Merges the lists of several partitions by append time, newest first. It holds one page of each partition, and loads the next
 * one only when that is needed. A partition keeps its order even if its leader's clock was set back.
 */
export class NewestFirst {
    /** Those with a waiting item. The one with the newest is last. */
    #ready = [];
    /** Those whose next item must be known before any can be taken. */
    #unknown = [];
    #loadPages;
    #loading;
    /** @param loadPages loads the next page of each list, which may be empty, and settles only when all its calls have */
    constructor(all, loadPages) {
        this.#loadPages = loadPages;
        for (const list of all)
            this.#place(list);
    }
    /** Returns undefined at the end. After a failure, the next call continues at the same item. */
    async take() {
        while (this.#unknown.length > 0)
            await this.load();
        const list = this.#ready.pop();
        const next = list?.waiting.pop();
        if (list === undefined || next === undefined)
            return undefined;
        this.#place(list);
        return [next.record, list.partition];
    }
    /** Loads pages until each partition has a waiting item or has ended. */
    async load() {
        while (this.#unknown.length > 0) {
            this.#loading ??= this.#loadPages(this.#unknown).finally(() => {
                this.#loading = undefined;
                for (const list of this.#unknown.splice(0))
                    this.#place(list);
            });
            await this.#loading;
        }
    }
    #place(list) {
        if (list.waiting.length > 0) {
            const at = this.#ready.findLastIndex((other) => isNewer(list, other));
            this.#ready.splice(at + 1, 0, list);
        }
        else if (list.hasMore)
            this.#unknown.push(list);
    }
}
/** Of equal times, the highest partition comes first. That is the reverse of the order of a forward read. */
function isNewer(one, other) {
    const lead = (one.waiting.at(-1)?.timeUs ?? 0) - (other.waiting.at(-1)?.timeUs ?? 0);
    return (lead || one.partition - other.partition) > 0;
}
/** {@link NewestFirst} for the responses of a method with page tokens. */
export async function* newestFirst({ partitions, callsAtOnce, readPage, }) {
    const lists = partitions.map((partition) => ({ partition, waiting: [], hasMore: true, pageToken: "" }));
    const load = async (list) => {
        const { records, nextPageToken } = await readPage(list.partition, list.pageToken);
        for (const record of records.toReversed())
            list.waiting.push({ record, timeUs: Number(record.appendTimeUnixUs) });
        list.pageToken = nextPageToken;
        list.hasMore = nextPageToken !== "";
    };
    const merged = new NewestFirst(lists, (some) => forEachOf(some, callsAtOnce, load));
    for (let next = await merged.take(); next; next = await merged.take())
        yield next;
}
