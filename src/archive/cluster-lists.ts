/* How a restore reads the lists of a cluster's topics, some of which may be damaged. */

import { hasReason, type ProglogError } from "../base/errors.ts";
import type { ArchivedCluster } from "./cluster-archive.ts";
import { Heads } from "./heads.ts";
import type { ArchiveStore } from "./store.ts";

export interface FoundList {
  /** The last intact list up to the requested time, if there is one. */
  readonly cluster: ArchivedCluster | undefined;
  /** Set if a damaged list may have been the one to use. */
  readonly damage: ProglogError | undefined;
}

/** The cluster's lists from the newest to the oldest, with an error in place of each damaged one. */
export async function* clusterLists(
  store: ArchiveStore,
  clusterId: string,
): AsyncGenerator<ArchivedCluster | ProglogError, void, void> {
  const heads = new Heads<ArchivedCluster>(store, `${clusterId}/cluster/heads/`);
  for (const [age, sequence] of (await heads.sequences()).toReversed().entries()) {
    // A backup may delete old heads meanwhile, but never the newest one.
    const found = await (age === 0 ? heads.at(sequence) : heads.find(sequence)).catch((error) => {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      return error;
    });
    if (found !== undefined) yield found;
  }
}

export async function findList(
  store: ArchiveStore,
  clusterId: string,
  untilUs = Number.POSITIVE_INFINITY,
): Promise<FoundList> {
  let damage: ProglogError | undefined;
  for await (const found of clusterLists(store, clusterId)) {
    if (found instanceof Error) damage ??= found;
    else if (found.timeUs <= untilUs) return { cluster: found, damage };
    // The damaged lists so far are newer than this one, which is already too late.
    else damage = undefined;
  }
  return { cluster: undefined, damage };
}
