// Generated from src/sdk/outbox/store.ts by "npm run generate -- code". Do not edit.
import { randomId } from "../../client-core/random.js";
import { openDatabase, resultOf } from "./indexed-db.js";
/** Opens what all pages with the same outbox share, in the browser's database. @throws Error */
export async function openStore(outbox) {
    const { run, close } = await openDatabase(`proglog-outbox-${outbox}`);
    const change = (work) => run("readwrite", work);
    const get = (name) => run("readonly", (_, state) => resultOf(state.get(name)));
    const leaseIn = async (state) => (await resultOf(state.get("lease")));
    const id = await change(async (_, state) => {
        const known = await resultOf(state.get("id"));
        if (typeof known === "string")
            return known;
        const made = randomId();
        await resultOf(state.put(made, "id"));
        return made;
    });
    return {
        /** Of the outbox, not of the page. */
        id,
        close,
        async add(record) {
            await run("readwrite", (records) => resultOf(records.add(record)), "strict");
        },
        count: () => run("readonly", (records) => resultOf(records.count())),
        /** The oldest records of one topic, up to limits; undefined when there is none. */
        async oldest(countMax, bytesMax) {
            const [numbers, all] = await run("readonly", (records) => Promise.all([
                resultOf(records.getAllKeys(undefined, countMax)),
                resultOf(records.getAll(undefined, countMax)),
            ]));
            const topic = all[0]?.topic;
            if (topic === undefined)
                return undefined;
            let count = 0;
            let bytes = 0;
            for (const record of all) {
                bytes += record.value.length;
                // A duplicate leaves no trace in the topic, so it could not tell whether its batch was appended.
                if (count > 0 && (record.options ?? all[0]?.options) !== undefined)
                    break;
                if (record.topic !== topic || (count > 0 && bytes > bytesMax))
                    break;
                count += 1;
            }
            return { topic, numbers: numbers.slice(0, count), records: all.slice(0, count) };
        },
        /**
         * Takes or prolongs the right to send.
         * @returns "other" when another page has it; "new" when another one had it before
         */
        lease: (holder, durationMs) => change(async (_, state) => {
            const nowMs = Date.now();
            const known = await leaseIn(state);
            const isMine = known?.holder === holder;
            // Somebody may have set the clock back.
            const isHeld = known !== undefined && Math.abs(known.endMs - nowMs) <= durationMs;
            if (!isMine && isHeld && known.endMs > nowMs)
                return "other";
            await resultOf(state.put({ holder, endMs: nowMs + durationMs }, "lease"));
            return isMine ? "mine" : "new";
        }),
        /** Gives the right to send back. */
        release: (holder) => change(async (_, state) => {
            if ((await leaseIn(state))?.holder === holder)
                await resultOf(state.delete("lease"));
        }),
        /** Number of the last record of a batch of which nobody knows whether it was appended. */
        unsure: async () => (await get("unsure")),
        /** Notes which batch is sent next; undefined: what was sent is not in the topic. @returns false for who may not send */
        setUnsure: (holder, batch) => change(async (_, state) => {
            if ((await leaseIn(state))?.holder !== holder)
                return false;
            await resultOf(state.put(batch?.numbers.at(-1), "unsure"));
            return true;
        }),
        /** Forgets records that are in the topic. @param endOffset after the last one of them */
        sent: ({ topic, numbers }, endOffset) => change(async (records, state) => {
            for (const number of numbers)
                await resultOf(records.delete(number));
            await resultOf(state.put(endOffset, `end ${topic}`));
            // Another page may have begun the next one.
            if ((await resultOf(state.get("unsure"))) === numbers.at(-1)) {
                await resultOf(state.delete("unsure"));
            }
        }),
        drop: (number) => change((records) => resultOf(records.delete(number))),
        /** The offset after the last record that is known to be in the topic. */
        endOf: async (topic) => (await get(`end ${topic}`)) ?? 0,
        /** An offset or a time, or the cursor of a partitioned topic. */
        position: async (reader) => (await get(`reader ${reader}`)),
        setPositions: (offsets) => change(async (_, state) => {
            for (const [reader, offset] of offsets) {
                await resultOf(state.put(offset, `reader ${reader}`));
            }
        }),
    };
}
