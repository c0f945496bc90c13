import { type ArchivedCluster, findList } from "../../src/archive/format/cluster-archive.ts";
import type { ArchiveStore } from "../../src/archive/stores/store.ts";

/** As {@link findList}; undefined when only single topics were saved. @throws ARCHIVE_DAMAGED */
export async function archivedCluster(
  store: ArchiveStore,
  clusterId: string,
  untilUs?: number,
): Promise<ArchivedCluster | undefined> {
  const { cluster, damage } = await findList(store, clusterId, untilUs);
  if (damage !== undefined) throw damage;
  return cluster;
}
