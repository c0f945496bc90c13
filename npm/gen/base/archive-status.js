// Generated from src/base/archive-status.ts by "npm run generate -- code". Do not edit.
/* How the command line and the console describe the verification, the cuts and the retention of the continuous archive. */
import { printFirst, printNames } from "./text.js";
/** Values of the API's `CutState`. */
const CUT_STATE = { unneeded: 1, missing: 2, current: 4 };
/** For `retention_missing` of the API's `ArchiveSummary`. */
export const MISSING_RETENTION = {
    text: "no retention is recorded, so removed records and deleted topics never expire",
    fix: "Restart the servers one by one with --archive-retention, for example 7d.",
};
/**
 * When a topic was last verified: for several partitions, the oldest time.
 * @param all undefined for a partition whose status is unknown
 * @returns undefined if there is no archive
 */
export function describeVerified(all, printTime) {
    if (all.every((one) => one === undefined))
        return undefined;
    if (all.some((one) => one?.known !== true))
        return "unknown";
    const times = all.flatMap((one) => one?.verifyTimeUnixUs ?? []);
    if (times.length < all.length)
        return "never";
    return printTime(BigInt(Math.min(...times.map(Number))));
}
/** @param all by partition. @returns undefined if no damage is known */
export function describeArchiveDamage(all) {
    const count = all.reduce((sum, one) => sum + (one?.damagedObjects ?? 0), 0);
    if (count === 0)
        return undefined;
    const places = all.flatMap((one, partition) => {
        const ranges = one?.damagedRanges.map((range) => `${range.firstOffset} to ${range.endOffset - 1n}`);
        if (!ranges?.length)
            return [];
        return [`offsets ${ranges.join(", ")}${all.length > 1 ? ` of partition ${partition}` : ""}`];
    });
    const where = places.length === 0 ? "" : ` (${places[0]}${places.length > 1 ? ", and more" : ""})`;
    const lost = all.some((one) => one?.affectsLatest) ? "the last backup" : "some earlier times";
    return `${count} ${count === 1 ? "object" : "objects"}${where}, so ${lost} cannot be restored`;
}
/** When all topics of a cluster were last verified. */
export function describeAllVerified({ unverifiedPartitions: count, oldestVerifyTimeUnixUs: oldestUs }, printTime) {
    const unverified = `never or unknown for ${count} ${count === 1 ? "partition" : "partitions"}`;
    if (oldestUs === undefined)
        return unverified;
    return count === 0 ? printTime(oldestUs) : `${unverified}, otherwise ${printTime(oldestUs)}`;
}
/** The latest usable cut, and what delays a later one. */
export function describeCut(cut, printTime) {
    if (cut === undefined)
        return "unknown";
    const { state, number, timeUnixUs, age, delayingPartitions: names } = cut;
    if (state === CUT_STATE.unneeded)
        return "not needed";
    const count = cut.delayingPartitionCount;
    const hidden = `${count} ${count === 1 ? "partition" : "partitions"}`;
    const delay = count === 0 ? "" : `; waiting for ${names.length > 0 ? printFirst(names, count) : hidden}`;
    if (timeUnixUs === undefined || age === undefined)
        return `${state === CUT_STATE.missing ? "none" : "unknown"}${delay}`;
    const lag = state === CUT_STATE.current ? "current" : `${age.seconds || 1}s behind`;
    return `${number} (${printTime(timeUnixUs)}), ${lag}${delay}`;
}
/** @param partitions the `unarchived_partitions` of a deletion */
export function describeUnarchived(partitions) {
    const names = printNames(partitions.map((name) => ({ name })));
    return `The archive may lack the last changes of ${names}, because the upload before the deletion failed or did not finish in time`;
}
