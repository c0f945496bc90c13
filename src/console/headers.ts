/** The record that a group gets for a delayed one is a copy, which readers skip. */
export const ORIGINAL_OFFSET = "proglog-original-offset";
export const NOT_BEFORE = "proglog-not-before";
export const ID_HEADER = "proglog-id";

/** The headers that only the server sets, with their titles. */
export const SERVER_HEADERS: ReadonlyMap<string, string> = new Map([
  ["proglog-writer", "Writer"],
  [ID_HEADER, "ID"],
  [NOT_BEFORE, "Originally due"],
  [ORIGINAL_OFFSET, "Original offset"],
]);
