import { MalformedBytesError } from "../../../base/bytes.ts";
import type { GroupState } from "../state.ts";

/** Checks the invariants of `PackedLetters` in a state that a caller has sent. @throws MalformedBytesError */
export function checkPackedLetters(state: GroupState): void {
  const { packed, position } = state;
  packed.letters.checkFailures();
  const open = new Set(state.openRecords().map(({ offset }) => offset));
  let blockingCount = 0;
  for (const row of packed.letters.rows()) {
    check(
      row.offset < position && !open.has(row.offset),
      "a dead letter that is also new or pending",
    );
    if (packed.blockedBy(row)) blockingCount += 1;
  }
  check(blockingCount === packed.blockingCount, "a blocked key without its dead letter");
  for (const { offset, next } of packed.lanes.all()) {
    check(next < 0 || (offset < next && next <= position), "a blocked key with an invalid offset");
  }
  for (const { lane } of state.lanes.all()) check(!packed.lanes.get(lane), "the same key twice");
}

function check(isValid: boolean, what: string): void {
  if (!isValid) throw new MalformedBytesError(`A consumer group has ${what}`);
}
