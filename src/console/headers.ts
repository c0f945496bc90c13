/** The record that a group gets for a delayed one is a copy, which readers skip. */
export const ORIGINAL_OFFSET = "proglog-original-offset";
export const NOT_BEFORE = "proglog-not-before";
