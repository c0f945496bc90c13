// Generated from src/client-core/key-deletion.ts by "npm run generate -- code". Do not edit.
import { forEachOf } from "../base/for-each.js";
import { allPartitions, partitionName, topicOfName } from "../base/partitions.js";
import { TOO_MUCH } from "./append/batch-queue.js";
import { layoutOf } from "./partition-layout.js";
/** How long one call waits for an erasure. Each call also covers the tombstones since the previous one, so short calls might never succeed. */
export const ERASURE_CALL_MS = 600_000;
export function deletablePageOf(page) {
    const { records, topicId, partition, nextPageToken, keepsHistory = false } = page;
    const keys = records.flatMap(({ record }) => (record ? [record.key] : []));
    return { keys, topicId: Number(topicId), partition, nextPageToken, keepsHistory };
}
/**
 * Deletes each listed key in the partition that has listed it. If the topic grows or compaction overtakes a list, it lists
 * again, which omits the keys that it has deleted.
 *
 * @throws what the calls throw, unless every partition has been listed to its end
 */
export async function deleteListedKeys(topic, calls) {
    const result = { count: 0, keepsHistory: false };
    let keysMax = Number.POSITIVE_INFINITY;
    /** Halves its batches for as long as the server finds them too large. */
    const remove = async (place, keys) => {
        for (let done = 0; done < keys.length;) {
            const part = keys.slice(done, done + keysMax);
            try {
                await calls.remove?.(place, part);
                done += part.length;
                result.count += part.length;
            }
            catch (thrown) {
                const { reason, mayBeDone } = calls.failureOf(thrown);
                if (mayBeDone || part.length === 1 || !TOO_MUCH.includes(reason))
                    throw thrown;
                keysMax = Math.ceil(part.length / 2);
            }
        }
    };
    const deleteIn = async (first) => {
        let [place, pageToken] = [first, ""];
        do {
            const page = await calls.list(place, pageToken);
            const { keys, partition, topicId } = page;
            const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
            place = { name, topicId };
            await remove(place, keys);
            result.keepsHistory ||= page.keepsHistory;
            pageToken = page.nextPageToken;
        } while (pageToken !== "");
    };
    for (let layout;;) {
        try {
            await forEachOf(placesOf(topic, layout), calls.callsAtOnce, deleteIn);
            return result;
        }
        catch (thrown) {
            const { reason, metadata } = calls.failureOf(thrown);
            const next = reason === "PARTITION_REQUIRED" ? layoutOf(metadata) : layout;
            if (next?.topicId === layout?.topicId && reason !== "OFFSET_OUT_OF_RANGE")
                throw thrown;
            layout = next;
            if (calls.remove === undefined)
                result.count = 0;
        }
    }
}
function placesOf(topic, layout) {
    if (layout === undefined)
        return [{ name: topic, topicId: 0 }];
    const { partitionCount, topicId } = layout;
    return allPartitions(partitionCount).map((at) => ({ name: partitionName(topic, at), topicId }));
}
