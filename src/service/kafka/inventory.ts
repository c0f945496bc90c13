/* What a server stores, as far as the caller may know it. */
import { mayDo, mayKnow } from "../../access/caller.ts";
import { CONFIGURED_GROUPS_MAX } from "../../cluster/kafka/group-configs.ts";
import { ANYWHERE, operation } from "../operation.ts";

export { CONFIGURED_GROUPS_MAX };

/** The sizes of the replicas here, and of the disk. Without `names`, it selects all topics. */
export const MEASURE_REPLICAS = operation(
  ANYWHERE,
  async (
    { view: { kafka } },
    { names }: { readonly names: readonly string[] | undefined },
    { access: { caller } },
  ) => {
    const space =
      caller === undefined || mayDo(caller, "monitor") ? await kafka.diskSpace() : undefined;
    const isShown = (name: string) => caller === undefined || mayKnow(caller, name);
    const shown =
      names?.filter((name) => kafka.topic(name) !== undefined && isShown(name)) ??
      kafka.topicNames(isShown);
    return { space, topics: shown.map((name) => ({ name, partitions: kafka.replicaSizes(name) })) };
  },
);

/** The names of everything that has configs. Those of a group belong to the topic name that equals its ID. */
export const LIST_CONFIGURED = operation(
  ANYWHERE,
  async ({ view: { kafka } }, _request: unknown, { access: { caller } }) => {
    const isShown = (name: string) => caller === undefined || mayKnow(caller, name);
    return {
      topics: kafka.topicNames(isShown),
      brokers: kafka.brokers().map(({ id }) => `${id}`),
      groups: kafka.configuredGroups().filter(isShown),
    };
  },
);
