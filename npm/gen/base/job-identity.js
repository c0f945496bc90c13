// Generated from src/base/job-identity.ts by "npm run generate". Do not edit.
/**
 * Returns the identity of a job: `PARTITION-OFFSET`, with the offset that its append returned.
 * @param headers those of the job's record. A delayed job is delivered as a copy, whose header has that offset
 */
export function printJobId(partition, offset, headers = []) {
    const header = headers.findLast(({ name }) => name === "proglog-original-offset");
    const original = header ? new TextDecoder().decode(header.value) : "";
    return `${partition ?? 0}-${/^\d{1,16}$/.test(original) ? original : offset}`;
}
