// Generated from src/client-core/tombstone-copies.ts by "npm run generate -- code". Do not edit.
import { forEachOf } from "../base/for-each.js";
import { allPartitions } from "../base/partitions.js";
/** The caller may not read the keys, or one is too long to be looked up. The partition then gets every tombstone. */
const CANNOT_LOOK_UP = ["permission_denied", "invalid_argument"];
/**
 * In a topic that is partitioned by client, appends each tombstone also to the other partitions that have its key (ADR 105).
 * Call it before the tombstones are sent to their own partition, so that no copy is newer than a later record of its key.
 */
export async function copyTombstones(tombstones, partitionCount, own, calls) {
    const copyTo = async (partition) => {
        const found = await calls.lookUp(partition).catch((thrown) => {
            if (!CANNOT_LOOK_UP.includes(calls.codeOf(thrown)))
                throw thrown;
        });
        const copies = tombstones.filter((_, at) => !found || found[at] !== undefined);
        if (copies.length > 0)
            await calls.append(partition, copies);
    };
    const others = allPartitions(partitionCount).filter((partition) => partition !== own);
    await forEachOf(others, calls.callsAtOnce, (partition) => copyTo(partition).catch((thrown) => {
        throw calls.errorOf?.(thrown, partition) ?? thrown;
    }));
}
