import { encodeText } from "../base/bytes.ts";
import { MIB } from "../base/units.ts";
import { topicNotFound } from "../topics/definitions/errors.ts";
import { topicResource } from "./access/rules.ts";
import { toCount } from "./limits.ts";
import { ANYWHERE, operation, type TopicRequest } from "./operation.ts";

export const GROUPS_MAX = 10_000;
/** The most bytes of IDs in one response. */
export const NAME_BYTES_MAX = 2 * MIB;

interface ListRequest extends TopicRequest {
  /** 0 selects the limit. */
  readonly groupsMax: number;
}

/** Lists Kafka's consumer groups of a topic or a partition. If there are too many, it omits those with the lowest lag. */
export const LIST_KAFKA_GROUPS = operation(
  { ...ANYWHERE, resourceOf: topicResource },
  async ({ view }, { topic, groupsMax }: ListRequest, caller) => {
    let lags = await view.kafka.lags(topic);
    if (lags === undefined) {
      // Another server may just have created it.
      await view.confirmCatalogue({ caller });
      lags = await view.kafka.lags(topic);
    }
    if (lags === undefined) throw topicNotFound(topic);
    const byName = lags.groups.toSorted((left, right) => (left.name < right.name ? -1 : 1));
    let bytes = 0;
    const kept = new Set(
      byName
        .toSorted((left, right) => right.lagRecords - left.lagRecords)
        .slice(0, toCount(groupsMax, { fallback: GROUPS_MAX, max: GROUPS_MAX }))
        .filter(({ name }) => {
          bytes += encodeText(name).length;
          return bytes <= NAME_BYTES_MAX;
        }),
    );
    const groups = byName.filter((group) => kept.has(group));
    return { ...lags, groups, omittedCount: byName.length - groups.length };
  },
);
