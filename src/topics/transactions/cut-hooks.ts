/** What consistent cuts (ADR 63) keep in one replica. None of it is replicated. */
export class CutHooks {
  /** While this is set, the leader proposes no command of a transaction. */
  hold: Promise<void> | undefined;
  /** A transaction has read keys of this replica since it was opened. */
  isInput = false;
  /** Each copies the state for a cut, and removes itself. */
  readonly copiers = new Set<() => void>();

  /** Must precede every change of the state. */
  beforeChange(): void {
    if (this.copiers.size > 0) for (const copy of this.copiers) copy();
  }
}
