import { MalformedBytesError, NewerFormatError } from "../../base/bytes.ts";
import { madeByNewer, ProglogError } from "../../base/errors.ts";
import type { Journal } from "../../journal/journal.ts";
import { ENTRY_COMMAND, ENTRY_KIND_MAX } from "../../raft/entries.ts";
import { entryUnknown } from "../../raft/errors.ts";
import type { CatalogueCheckpointer } from "./catalogue-replica.ts";
import type { PartitionCheckpointer } from "./open-partition.ts";

/**
 * Stops a replica, and applies the commands that Raft has left in the journal, committed or not.
 * @param endIndex this entry and the later ones are not applied
 * @returns how many entries had commands
 */
export async function applyRest(
  journal: Journal,
  partition: CatalogueCheckpointer | PartitionCheckpointer,
  endIndex = Number.POSITIVE_INFINITY,
): Promise<number> {
  const { partitionId, replicaId, raft, machine } = partition;
  raft.stop(onlyRead());
  // The entry of a split may not be committed, and a checkpoint would have the index at which Raft has stopped.
  if ("seedPause" in machine) machine.seedPause?.disable();
  let count = 0;
  for await (const entry of journal.entries(replicaId, raft.appliedIndex + 1)) {
    const { index, term, kind, payload } = entry;
    if (index >= endIndex) break;
    if (kind > ENTRY_KIND_MAX) throw entryUnknown(replicaId, index, kind);
    if (kind !== ENTRY_COMMAND) continue;
    while (!machine.canApply()) await machine.whenCanApply();
    while (!machine.isReadyFor(payload)) await machine.whenReadyFor(payload);
    try {
      machine.apply(payload, index, term);
      count += 1;
    } catch (cause) {
      if (cause instanceof NewerFormatError) {
        throw madeByNewer(`entry ${index} of topic ${partitionId}`, { cause });
      }
      // All replicas skip an entry that cannot be read.
      if (!(cause instanceof MalformedBytesError)) throw cause;
    }
  }
  return count;
}

export function onlyRead(): ProglogError {
  return new ProglogError("DRAINING", "Cannot change a topic: its replica is only being read");
}
