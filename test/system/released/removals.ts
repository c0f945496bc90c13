/** Names of the latest release that the current version no longer has, because users gain by the change. */
export interface Removal {
  /** Matches their lines in that release's `contract.txt`. */
  readonly lines: RegExp;
  /** The bold beginning of the changelog's upgrade note that tells users what to change. */
  readonly upgradeNote: string;
}

export const DEPRECATED_NAMES = "Deprecated names are removed.";

export const REMOVALS: readonly Removal[] = [
  { lines: /^proglog group (aside|skip) /, upgradeNote: DEPRECATED_NAMES },
  {
    lines: /^metric proglog_deduplication_shortened_topics /,
    upgradeNote: "Record IDs hold for their whole window.",
  },
  {
    lines: /max-aside-records|continue-past-aside|deletion-retention/,
    upgradeNote: DEPRECATED_NAMES,
  },
  { lines: /log-format can be text$/, upgradeNote: DEPRECATED_NAMES },
  {
    lines: /^reason PREFIX_NOT_INDEXED /,
    upgradeNote: "Every key prefix is indexed, and `PREFIX_NOT_INDEXED` is gone.",
  },
];
