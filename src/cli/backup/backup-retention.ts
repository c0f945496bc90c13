import { archivedTopicIds } from "../../archive/format/archived-topics.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import {
  type ArchiveRetention,
  establishRetention,
  type RetentionRequest,
} from "../../archive/writing/retention.ts";
import { EXIT } from "../../base/command-errors.ts";
import { printDuration } from "../../base/units.ts";
import type { CommandContext } from "../context.ts";
import { endingOf } from "../errors.ts";

/** The retention of one run of `proglog backup`, which learns the cluster's ID only from its first topic. */
export type BackupRetention = (clusterId: string) => Promise<ArchiveRetention>;

/**
 * The first call saves the retention in the archive, and reports what the operator must know.
 * @param mayContinue the archive may have earlier backups under the same cluster ID
 */
export function backupRetention(
  store: ArchiveStore,
  request: RetentionRequest,
  context: CommandContext,
  mayContinue = false,
): BackupRetention {
  const establish = async (clusterId: string) => {
    // An unmounted directory looks like an empty archive, and only the operator knows which one this is.
    if (mayContinue && (await archivedTopicIds(store, clusterId)).length === 0) {
      context.say(
        `Starting a new archive in ${store.name}, which has no backup of this cluster. If it should have one, check the location, and that it is mounted`,
      );
    }
    const retention = await establishRetention(store, clusterId, request);
    const { archiveMs, formerMs, failure } = retention;
    if (archiveMs !== undefined && formerMs !== undefined) {
      const change = `from ${printDuration(formerMs)} to ${printDuration(archiveMs)}`;
      context.say(`The archive's retention has changed ${change}, also for later backups`);
    }
    if (archiveMs === undefined && request.requestedMs === undefined) {
      context.say(
        "Nothing expires, because the archive does not record its retention. To set it, back up all topics once with --retention, for example --retention 7d",
      );
    }
    if (failure !== undefined) {
      context.say(`The retention was not saved in the archive. ${failure.message}`);
      if (context.exitCode === EXIT.fine) context.exitCode = endingOf(failure).exitCode;
    }
    return retention;
  };
  let retention: Promise<ArchiveRetention> | undefined;
  return (clusterId) => {
    retention ??= establish(clusterId).catch((thrown: unknown) => {
      retention = undefined;
      throw thrown;
    });
    return retention;
  };
}
