/** Names of the latest release that the current version no longer has, because users gain by the change. */
export interface Removal {
  /** The lines of that release's `contract.txt`. */
  readonly lines: readonly string[];
  /** The bold beginning of the changelog's upgrade note that tells users what to change. */
  readonly upgradeNote: string;
}

export const REMOVALS: readonly Removal[] = [
  {
    lines: [
      "reason PREFIX_NOT_INDEXED has the code failed_precondition",
      "reason PREFIX_NOT_INDEXED has the metadata setting",
      "reason PREFIX_NOT_INDEXED has the metadata topic",
      "reason PREFIX_NOT_INDEXED makes commands exit with 4",
    ],
    upgradeNote: "Every key prefix is indexed, and `PREFIX_NOT_INDEXED` is gone.",
  },
];
