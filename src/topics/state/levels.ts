/* Checks what is written to a partition against the cluster's feature level. Whatever is not named here needs only the floor. */

import type { ProglogError } from "../../base/errors.ts";
import type { HasLevel } from "../../base/features.ts";
import type { ProposedCommand } from "./commands.ts";
import type { PartitionState } from "./partition-state.ts";

/** See `StateMachine.levelRefusal`. */
export function refusalOfCommand(
  _hasLevel: HasLevel,
  _command: ProposedCommand,
): ProglogError | undefined {
  return undefined;
}

/** Refuses an archived state that a server of the previous release could not read. @throws FEATURE_LEVEL_LOW */
export function needLevelOfState(_hasLevel: HasLevel, _archived: PartitionState): void {}
