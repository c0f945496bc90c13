interface Header {
  readonly name: string;
  readonly value: Uint8Array;
}

/**
 * Returns the identity of a job: `PARTITION-OFFSET`, with the offset that its append returned.
 * @param headers those of the job's record. A delayed job is delivered as a copy, whose header has that offset
 */
export function printJobId(
  partition: number | undefined,
  offset: number | bigint,
  headers: readonly Header[] = [],
): string {
  const header = headers.findLast(({ name }) => name === "proglog-original-offset");
  const original = header ? new TextDecoder().decode(header.value) : "";
  return `${partition ?? 0}-${/^\d{1,16}$/.test(original) ? original : offset}`;
}
