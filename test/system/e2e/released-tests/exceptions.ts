/** A test of a release that the current version must fail. */
export interface Exception {
  readonly version: string;
  /** The test's file, in that release. */
  readonly file: string;
  /** Its name. That of a scenario omits the language. */
  readonly name: string;
  /** How it fails. */
  readonly error: RegExp;
  /** No other kind of change may alter what the programs of a release observe. */
  readonly corrects: `${"A wrong result" | "A vulnerability" | "A regression"}: ${string}`;
}

export const SCENARIOS_FILE = "test/system/clients/scenarios.test.ts";

export const EXCEPTIONS: readonly Exception[] = [];
