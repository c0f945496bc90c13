import { createClient } from "@connectrpc/connect";
import { allPartitions } from "../../../../../src/base/partitions.ts";
import { GroupService } from "../../../../../src/gen/proglog/v1/group_service_pb.ts";
import type { Feature } from "../actor-context.ts";

const NAMES = { topic: "accounts", group: "operated" };
const LIMIT = { timeoutMs: 5_000 };

/**
 * Resets, deletes and describes the offsets of a Kafka group with the RPCs, through any server. A partition must show
 * its last acknowledged change, or one whose outcome is unknown: that may still arrive at any time.
 */
export const KAFKA_OPERATOR: Feature = {
  counts: ["reset", "deleted", "described"].map((one) => `Kafka: offsets ${one} by an operator`),
  create(world) {
    const host = world.cluster.addHost("kafka-operator");
    const anyServer = () => {
      const { transport } = host.connection(
        world.pick(host.urls),
        world.cluster.administratorToken,
      );
      return createClient(GroupService, transport);
    };
    /** By topic ID. Each reset has a new offset, and undefined stands for none. */
    const states = new Map<number, { last: bigint | undefined; open: Set<bigint | undefined> }>();
    let offset = 0n;

    const step = async () => {
      const usable = world.witness.usableNamed(NAMES.topic);
      const { id, partitionCount } = usable[0]?.whole ?? {};
      if (id === undefined) return;
      const state = states.get(id) ?? { last: undefined, open: new Set() };
      states.set(id, state);
      const names = { ...NAMES, topicId: BigInt(id) };
      offset += 1n;
      const wanted = state.last !== undefined && world.chance(0.4) ? undefined : offset;
      const partitions = allPartitions(partitionCount ?? 1).map((partition) => ({
        partition,
        offset,
      }));
      const { failure } = await world.attempt<unknown>(() =>
        wanted === undefined
          ? anyServer().deleteKafkaOffsets(names, LIMIT)
          : anyServer().resetKafkaOffsets({ ...names, partitions }, LIMIT),
      );
      if (failure === undefined) {
        state.last = wanted;
        world.count(`Kafka: offsets ${wanted === undefined ? "deleted" : "reset"} by an operator`);
      } else if (failure.mayBeDone) state.open.add(wanted);

      const read = await world.attempt(() => anyServer().getKafkaGroup(names, LIMIT));
      if (usable.some(({ isDeleting }) => isDeleting)) return;
      const shown =
        read.failure?.reason === "GROUP_NOT_FOUND"
          ? [undefined]
          : (read.value?.partitions ?? []).flatMap(({ status }) =>
              status ? [status.committedOffset] : [],
            );
      for (const found of shown) {
        if (found === state.last || state.open.has(found))
          world.count("Kafka: offsets described by an operator");
        else world.report(`Group ${NAMES.group} has offset ${found} in place of ${state.last}`);
      }
    };
    return { run: () => world.repeat(300, 1_500, step) };
  },
};
