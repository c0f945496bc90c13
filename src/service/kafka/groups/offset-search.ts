import { ProglogError } from "../../../base/errors.ts";
import type {
  CommittedOffsets,
  FoundOffset,
  GroupPartition,
} from "../../../cluster/kafka/committed-offsets.ts";
import type { GroupCall } from "./group-operation.ts";

/** Up to so many groups are looked up one by one, which does not depend on the partitions of other groups. */
export const SINGLE_LOOKUPS_MAX = 8;

type Groups = Awaited<ReturnType<CommittedOffsets["groups"]>>;

/**
 * Finds all offsets of the groups of one request. A lookup scans every partition of the cluster, so a request with many
 * groups learns the topics of all groups once, and then scans only those.
 */
export class OffsetSearch {
  readonly #requested: readonly string[];
  #lookupCount = 0;
  /** Resolves to undefined if some offsets are unavailable, which need not concern the groups of this request. */
  #groups: Promise<Groups | undefined> | undefined;
  #pending: Promise<Map<string, GroupPartition[]>> | undefined;

  constructor(requested: readonly string[]) {
    this.#requested = requested;
  }

  /** See `CommittedOffsets.findPending`. Sees every offset that had arrived before the request. */
  async findPending(call: GroupCall, group: string): Promise<GroupPartition[]> {
    this.#pending ??= this.#scanPending(call);
    return (await this.#pending).get(group) ?? [];
  }

  async #scanPending({ coordinator, view }: GroupCall) {
    for (const group of this.#requested) await coordinator.keeper.settled(group);
    return Map.groupBy(await view.kafka.offsets.findPending(), (one) => one.group);
  }

  /** Sees every commit that was acknowledged before the request. @throws NO_QUORUM */
  async find(offsets: CommittedOffsets, group: string): Promise<FoundOffset[]> {
    this.#lookupCount += 1;
    if (this.#lookupCount <= SINGLE_LOOKUPS_MAX) return await offsets.find(group);
    this.#groups ??= offsets.groups().catch((thrown: unknown) => {
      if (thrown instanceof ProglogError) return undefined;
      throw thrown;
    });
    const groups = await this.#groups;
    return await offsets.find(group, groups && (groups.get(group)?.topics ?? []));
  }
}
