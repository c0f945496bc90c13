// Generated from src/sdk/outbox.ts by "npm run generate -- code". Do not edit.
/**
 * An outbox for pages that work offline. It stores records in the browser (IndexedDB) until the server has acknowledged
 * them, so they survive a reload. See docs/guides/browsers.md for examples.
 */
import { checkKnown, FUNCTION, STRING } from "../base/option-names.js";
import { randomId } from "../client-core/random.js";
import { READ_OPTIONS } from "./arguments.js";
import { toName } from "./input.js";
import { readFromCursor } from "./outbox/partitions.js";
import { readFrom, resumePoint, startSending, toKept } from "./outbox/sender.js";
import { openStore } from "./outbox/store.js";
import { RECORD_ADVICE, RECORD_OPTIONS } from "./values/values.js";
const OUTBOX_READ_OPTIONS = { ...READ_OPTIONS, reader: 1 };
/**
 * Opens an outbox and starts sending its records through `log`.
 *
 * @throws {Error} if the browser does not allow this page to store data, or a newer version of the page has upgraded
 *   the outbox
 */
export async function openOutbox(log, options = {}) {
    checkKnown(options, { name: STRING, onRefused: FUNCTION });
    const { name = "default", onRefused } = options;
    if (log?.calls === undefined) {
        throw new TypeError("Cannot open an outbox without a client: pass the result of connect()");
    }
    const store = await openStore(name);
    const sender = startSending(log, store, randomId(), onRefused);
    /** The last record of each reader whose position is not saved yet: the next time they are, all together. */
    let unsaved = new Map();
    let saving;
    /** Never rejects: a position that is not saved only means that records are read again. */
    const save = async () => {
        while (unsaved.size > 0) {
            const saved = [...unsaved].flatMap(([name, record]) => positionsOf(name, record));
            unsaved = new Map();
            await store.setPositions(saved).catch(() => { });
        }
        saving = undefined;
    };
    return {
        async append(topic, record, options = {}) {
            checkKnown(options, RECORD_OPTIONS, RECORD_ADVICE);
            await store.add(toKept(log.topic(topic).name, record, options));
            sender.wake();
        },
        count: () => store.count(),
        async *read(topic, given) {
            checkKnown(given, OUTBOX_READ_OPTIONS);
            const { reader, ...options } = given;
            const name = `${topic} ${toName(reader, "reader")}`;
            const last = unsaved.get(name);
            const [position, time] = last
                ? positionsOf(name, last).map(([, value]) => value)
                : await Promise.all([store.position(name), store.position(`@${name}`)]);
            const [handle, timeMs] = [log.topic(topic), time];
            const from = position && typeof position === "number"
                ? await resumePoint(handle, position, timeMs, options.signal)
                : position;
            const records = typeof from === "string"
                ? readFromCursor(handle, options, from, timeMs)
                : readFrom(log, topic, options, from);
            try {
                for await (const record of records) {
                    yield record;
                    unsaved.set(name, record);
                    saving ??= save();
                }
            }
            finally {
                await saving;
            }
            return undefined;
        },
        async close() {
            await saving;
            // A batch that is on its way may take long.
            void sender.close().then(() => store.close());
        },
    };
}
/** What is saved for a reader that has got this record: its position, and the record's append time. */
function positionsOf(name, record) {
    const cursor = record.cursor;
    // Only a cursor has the clean offset, which a reader needs to continue among removed tombstones.
    const position = record.partition !== undefined || /_[^0]/.test(cursor) ? cursor : record.offset + 1;
    return [
        [name, position],
        [`@${name}`, record.time.getTime()],
    ];
}
