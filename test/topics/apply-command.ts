import type { TopicCommand } from "../../src/topics/commands.ts";
import type { LatestKeys, TopicOutcome, TopicState } from "../../src/topics/topic-state.ts";

const NO_KEYS: LatestKeys = { latest: () => undefined };

/** Applies a command to the state of a topic whose records have no keys. */
export function applyCommand(
  state: TopicState,
  command: TopicCommand,
  raftIndex: number,
  term = 0,
): TopicOutcome {
  return state.apply(command, raftIndex, term, NO_KEYS);
}
