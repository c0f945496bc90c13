// Generated from src/sdk/jobs/job-id.ts by "npm run generate -- code". Do not edit.
import { ORIGINAL_TIME_TAG, printJobId } from "../../base/job-identity.js";
import { numberIn } from "../../client-core/wire.js";
import { invalid, toCount } from "../input.js";
import { REMAINDER } from "../values/values.js";
/**
 * Returns the ID of a job within its topic, such as `0-17`: the partition and the offset that its append returned.
 * It is the same for the result of an append, a duplicate of it, the record in a handler and an item of a listing.
 *
 * @throws {TypeError}
 */
export function jobIdentity(job) {
    const { partition, offset } = placeOf(job);
    return printJobId(partition, offset);
}
/**
 * Returns the ID of a job, followed by a time if one is known. With the time, a topic that was deleted and created again
 * refuses the text instead of selecting another job. Use it only for that check. Otherwise use `jobIdentity`, whose results
 * can be compared.
 *
 * @throws {TypeError}
 */
export function jobId(job) {
    const { partition, offset, timeUs } = placeOf(job);
    return `${printJobId(partition, offset)}${timeUs > 0 ? `-${timeUs}` : ""}`;
}
/** A consumer group receives a delayed record as a copy, whose own time the producer does not know. */
function originalTimeOf(job) {
    const { originalOffset, [REMAINDER]: remainder } = job;
    if (originalOffset === undefined || remainder === undefined)
        return undefined;
    return numberIn(remainder.otherFields, ORIGINAL_TIME_TAG) / 1_000 || undefined;
}
/** @throws {TypeError} */
export function placeOf(job) {
    if (typeof job === "string") {
        const numbers = job.split("-").map(Number);
        if (!/^\d+-\d+(-\d+)?$/.test(job) || !numbers.every(Number.isSafeInteger))
            throw invalid(job, "a job", 'an ID such as "0-17"');
        const [partition, offset = 0, timeUs = 0] = numbers;
        return { partition, offset, timeUs };
    }
    if (job?.offset === undefined)
        throw invalid(job, "a job", "the result of append, or its ID");
    const { time, isDuplicate } = job;
    const partition = job.originalPartition ?? job.record?.originalPartition ?? job.partition;
    const offset = job.originalOffset ?? job.record?.originalOffset ?? job.offset;
    // A result that was stored as JSON has its time as text.
    const timeMs = isDuplicate ? 0 : new Date(originalTimeOf(job) ?? time ?? 0).getTime();
    return {
        partition: partition === undefined ? undefined : toCount(partition, "partition"),
        offset: toCount(offset, "offset"),
        timeUs: timeMs > 0 ? timeMs * 1_000 : 0,
    };
}
