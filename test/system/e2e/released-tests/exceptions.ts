/** A test of a release that the current version must fail, because users gain by a change. */
export interface Exception {
  readonly version: string;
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

export const EXCEPTIONS: readonly Exception[] = [];
