/** The start of the producer IDs for which the server may open another one (`topics/producers/temporary-producers.ts`). */
export const TEMPORARY_PRODUCER_PREFIX = "proglog-cli-temporary-";
