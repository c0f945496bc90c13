import type { FailedRow, Row, RowIdentity } from "./outbox.ts";

/** What has become of some rows, until it is written to the table. It retains none of their contents. */
export class Outcomes {
  readonly appended: RowIdentity[] = [];
  readonly held: FailedRow[] = [];
  /** The held rows that had no error before. */
  readonly newlyFailed: FailedRow[] = [];
  /** A row that had an error was appended, so held rows may be able to follow it. */
  hasRecovered = false;
  /** The server refused a row that had an error before. */
  hasRefusedAgain = false;
  readonly #heldKeys = new Set<string>();

  append({ id, recordId, error }: Row): void {
    this.appended.push({ id, recordId });
    this.hasRecovered ||= error !== null;
  }

  /** Holds a row that the server has refused in a request of its own. */
  refuse(row: Row, error: string): void {
    this.hold(row, error);
    this.hasRefusedAgain ||= row.error !== null;
  }

  /** A row behind a held one gets no error. @param error null if the row only waits for its time */
  hold(row: Row, error: string | null): void {
    if (this.holdIfBlocked(row)) return;
    const failed = { id: row.id, recordId: row.recordId, error };
    this.held.push(failed);
    if (row.error === null && error !== null) this.newlyFailed.push(failed);
    if (row.isDue) this.#heldKeys.add(row.orderKey);
  }

  /** Holds the row if an earlier row of its key is held, and is due. */
  holdIfBlocked({ id, recordId, isBlocked, orderKey }: Row): boolean {
    if (!isBlocked && !this.#heldKeys.has(orderKey)) return false;
    this.held.push({ id, recordId, error: null });
    return true;
  }
}
