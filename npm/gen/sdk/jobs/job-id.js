// Generated from src/sdk/jobs/job-id.ts by "npm run generate". Do not edit.
import { invalid, toCount } from "../input.js";
/**
 * Returns a text that identifies a job within its topic, for a database or a URL. All libraries and the CLI accept it.
 * One job can have several IDs.
 *
 * @throws {TypeError}
 */
export function jobId(job) {
    const { partition = 0, offset, timeUs } = placeOf(job);
    return `${partition}-${offset}${timeUs > 0 ? `-${timeUs}` : ""}`;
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
        throw invalid(job, "a job", "the result of append, or its jobId");
    const { partition, offset, time, isDuplicate } = job;
    // A result that was stored as JSON has its time as text.
    const timeMs = isDuplicate ? 0 : new Date(time ?? 0).getTime();
    return {
        partition: partition === undefined ? undefined : toCount(partition, "partition"),
        offset: toCount(offset, "offset"),
        timeUs: timeMs > 0 ? timeMs * 1_000 : 0,
    };
}
