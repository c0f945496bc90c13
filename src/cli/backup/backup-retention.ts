import {
  type ArchiveRetention,
  establishRetention,
  type RetentionRequest,
} from "../../archive/retention.ts";
import type { ArchiveStore } from "../../archive/store.ts";
import type { CommandContext } from "../context.ts";
import { EXIT, endingOf } from "../errors.ts";

/** The retention of one run of `proglog backup`, which learns the cluster's ID only from its first topic. */
export type BackupRetention = (clusterId: string) => Promise<ArchiveRetention>;

/** The first call saves the retention in the archive, and reports what the operator must know. */
export function backupRetention(
  store: ArchiveStore,
  request: RetentionRequest,
  context: CommandContext,
): BackupRetention {
  const establish = async (clusterId: string) => {
    const retention = await establishRetention(store, clusterId, request);
    const { archiveMs, failure } = retention;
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
