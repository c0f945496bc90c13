/** A test of the previous release that the current version must fail, because users gain by a change. */
export interface Exception {
  /** The test's file, in that release. */
  readonly file: string;
  /** Its name. That of a scenario omits the language. */
  readonly name: string;
  /** How it fails. */
  readonly error: RegExp;
  /** The bold beginning of the changelog's upgrade note that tells users what to change. */
  readonly upgradeNote: string;
}

export const SCENARIOS_FILE = "test/system/clients/scenarios.test.ts";

/** By upgrade note, file and name. */
const ERRORS: Record<string, Record<string, Record<string, RegExp>>> = {
  "The server copies a tombstone only to the partitions that have its key,": {
    [SCENARIOS_FILE]: {
      "the tombstone of a caller that cannot read reaches all partitions": /2 is undefined/,
    },
  },
};

export const EXCEPTIONS: readonly Exception[] = Object.entries(ERRORS).flatMap(
  ([upgradeNote, files]) =>
    Object.entries(files).flatMap(([file, tests]) =>
      Object.entries(tests).map(([name, error]) => ({ file, name, error, upgradeNote })),
    ),
);
