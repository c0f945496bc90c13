// Generated from src/sdk/jobs/job-id.ts by "npm run generate". Do not edit.
import type { JobRef } from "./types.js";
interface JobPlace {
    readonly partition: number | undefined;
    readonly offset: number;
    /** The append time, which tells the record from one in a recreated topic. 0 if it is unknown. */
    readonly timeUs: number;
}
/**
 * Returns a text that identifies a job within its topic, for a database or a URL. All libraries and the CLI accept it.
 * One job can have several IDs.
 *
 * @throws {TypeError}
 */
export declare function jobId(job: JobRef): string;
/** @throws {TypeError} */
export declare function placeOf(job: JobRef): JobPlace;
export {};
