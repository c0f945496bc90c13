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

const GROUP_DEFAULTS = {
  version: "0.21.0",
  upgradeNote: "New consumer groups hold retention, and retry for a day.",
};

const ANY_PREFIX = {
  version: "0.21.0",
  upgradeNote: "Every key prefix is indexed, and `PREFIX_NOT_INDEXED` is gone.",
};

export const EXCEPTIONS: readonly Exception[] = [
  {
    version: "0.21.0",
    file: SCENARIOS_FILE,
    name: "jobs: a record that awaits a retry is listed, run at once and canceled",
    error: /Step .*(retryNow|retry_now|RetryNow)/s,
    upgradeNote: "Deprecated names are removed.",
  },
  {
    version: "0.21.0",
    file: SCENARIOS_FILE,
    name: "failing jobs: the log names the key that a dead letter blocks, and the remedy",
    error: /Step .*logs/s,
    upgradeNote: "Logs name a dead letter by its job ID.",
  },
  {
    version: "0.21.0",
    upgradeNote: "Record IDs hold for their whole window.",
    file: "test/cli/many-ids.test.ts",
    name: "produce warns if its input has more IDs than a partition remembers",
    error: /false !== true/,
  },
  ...["a topic", "a partitioned topic"].map((what) => ({
    ...ANY_PREFIX,
    file: SCENARIOS_FILE,
    name: `a grant on keys allows its prefix in ${what}, and no shorter one`,
    error: /PREFIX_NOT_INDEXED/,
  })),
  {
    ...ANY_PREFIX,
    file: "test/cli/key-prefixes.test.ts",
    name: "narrow permissions are enough to delete, read and list",
    error: /0 !== 4/,
  },
  {
    version: "0.21.0",
    upgradeNote: "Commands ask before they remove or skip records.",
    file: "test/cli/backup.test.ts",
    name: "manage is enough for a verified restore, which warns if retention will remove some records",
    error: /1 record restored/,
  },
  {
    ...GROUP_DEFAULTS,
    file: SCENARIOS_FILE,
    name: "failing jobs: createQueue applies its options, and names the commands for a queue that differs",
    error: /Step .*getGroup.*released/s,
  },
  {
    ...GROUP_DEFAULTS,
    file: SCENARIOS_FILE,
    name: "failing jobs: without a grace, a job that cannot be decoded does not use all of its attempts",
    error: /Step .*listDeadLetters/s,
  },
  {
    ...GROUP_DEFAULTS,
    file: "test/cli/queues.test.ts",
    name: "--retry-for sets the attempts from the delay that is in effect",
    error: /Retries last 24h/,
  },
  {
    ...GROUP_DEFAULTS,
    // It cannot be loaded, because it imports one of the warnings that these defaults have replaced.
    file: "test/cli/setting-risks.test.ts",
    name: "test/cli/setting-risks.test.ts",
    error: /test failed/,
  },
];
