/** Names of the latest release that the current version no longer has, because users gain by the change. */
export interface Removal {
  /** Matches their lines in that release's `contract.txt`. */
  readonly lines: RegExp;
  /** The bold beginning of the changelog's upgrade note that tells users what to change. */
  readonly upgradeNote: string;
}

export const REMOVALS: readonly Removal[] = [];
