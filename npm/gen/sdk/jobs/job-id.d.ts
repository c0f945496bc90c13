// Generated from src/sdk/jobs/job-id.ts by "npm run generate -- code". Do not edit.
import type { JobRef } from "./types.js";
interface JobPlace {
    readonly partition: number | undefined;
    readonly offset: number;
    /** The append time, which tells the record from one in a recreated topic. 0 if it is unknown. */
    readonly timeUs: number;
}
/**
 * Returns the ID of a job within its topic, such as `0-17`: the partition and the offset that its append returned.
 * It is the same for the result of an append, a duplicate of it, the record in a handler and an item of a listing.
 *
 * @throws {TypeError}
 */
export declare function jobIdentity(job: JobRef): string;
/**
 * Returns the ID of a job, followed by a time if one is known. With the time, a topic that was deleted and created again
 * refuses the text instead of selecting another job. Use it only for that check. Otherwise use `jobIdentity`, whose results
 * can be compared.
 *
 * @throws {TypeError}
 */
export declare function jobId(job: JobRef): string;
/** @throws {TypeError} */
export declare function placeOf(job: JobRef): JobPlace;
export {};
