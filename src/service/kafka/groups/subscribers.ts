import { CONFIGS_PREFIX, type GroupParts } from "../../../metadata/kafka-groups.ts";
import { HEADER_KEY } from "./group-record.ts";
import {
  CLASSIC_HEADER,
  CLASSIC_MEMBER,
  CONSUMER_MEMBER,
  decoded,
  GROUP_TYPE,
} from "./stored-forms.ts";
import { CONSUMER_PROTOCOL_TYPE, topicsOf } from "./subscription.ts";

/**
 * The stored groups with a member that subscribes to the topic. Assignments do not count, because they are unknown during a
 * rebalance. Share groups are omitted: they have a position in every partition before they read any.
 */
export function subscribersOf(topic: string, groups: ReadonlyMap<string, GroupParts>): string[] {
  const found: string[] = [];
  for (const [id, parts] of groups) {
    const header = parts.get(HEADER_KEY);
    if (header === undefined || id.startsWith(CONFIGS_PREFIX)) continue;
    const subscribes = ([key, member]: [string, Uint8Array]) =>
      key !== HEADER_KEY && topicsOfMember(id, header, member).includes(topic);
    if ([...parts].some(subscribes)) found.push(id);
  }
  return found;
}

function topicsOfMember(id: string, header: Uint8Array, member: Uint8Array): readonly string[] {
  switch (decoded(GROUP_TYPE, header)) {
    case "classic": {
      const { protocolType } = decoded(CLASSIC_HEADER, header);
      if (protocolType !== CONSUMER_PROTOCOL_TYPE) return [];
      return topicsOf(id, protocolType, decoded(CLASSIC_MEMBER, member).protocols);
    }
    case "consumer": {
      const { isAway, matchedNames, topicNames } = decoded(CONSUMER_MEMBER, member);
      return isAway ? [] : [...topicNames, ...matchedNames];
    }
    case "share":
      return [];
  }
}
