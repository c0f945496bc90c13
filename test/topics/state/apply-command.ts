import type { PartitionCommand } from "../../../src/topics/state/commands.ts";
import type {
  CommandOutcome,
  LatestKeys,
  PartitionState,
} from "../../../src/topics/state/partition-state.ts";

const NO_KEYS: LatestKeys = { latest: () => undefined };

/** Applies a command to the state of a topic whose records have no keys. */
export function applyCommand(
  state: PartitionState,
  command: PartitionCommand,
  raftIndex: number,
  term = 0,
): CommandOutcome {
  return state.apply(command, raftIndex, term, NO_KEYS);
}
