import { ProglogError } from "../../../base/errors.ts";
import { ANYWHERE, operation } from "../../operation.ts";
import type { AnyGroup } from "./coordinator.ts";
import { checkGroupId, groupInTransaction, groupNotEmpty, groupNotFound } from "./errors.ts";
import {
  audit,
  type GroupCall,
  type GroupRequest,
  groupCall,
  groupOperation,
} from "./group-operation.ts";
import { deletionOf } from "./offset-keeper.ts";
import { type OffsetSearch, SINGLE_LOOKUPS_MAX } from "./offset-search.ts";
import { notLoaded } from "./offsets.ts";
import { CONSUMER_PROTOCOL_TYPE } from "./subscription.ts";

/* Listing, describing and deleting groups. A group without members exists as long as it has offsets. */

export type GroupDescription = ReturnType<AnyGroup["describe"]>;

export interface ListedGroup extends Pick<AnyGroup, "protocolType" | "state" | "type"> {
  readonly group: string;
}

interface DescribeRequest {
  readonly groups: readonly string[];
  /** Groups of the other type are reported as not found, after which clients try the other API. */
  readonly type: AnyGroup["type"];
}

interface DeleteRequest extends GroupRequest {
  readonly search: OffsetSearch;
  /** Deletes the consumer group of a share group in one topic. */
  readonly deleteIn: (topic: string) => Promise<void>;
}

const EMPTY_GROUP = {
  type: "classic",
  state: "Empty",
  protocolType: CONSUMER_PROTOCOL_TYPE,
  protocolName: "",
  members: [],
} satisfies GroupDescription;

/** Clients ask every broker and combine the results, so only the coordinator lists any. */
export const LIST_KAFKA_GROUPS = operation(
  ANYWHERE,
  async ({ view }, _request: unknown, context): Promise<ListedGroup[]> => {
    const { controllerId, self } = view.kafka;
    if (controllerId === undefined)
      throw new ProglogError("NO_QUORUM", "Cannot list groups: the cluster has no leader");
    if (controllerId !== self.id) return [];
    const call = groupCall(view, context);
    await call.coordinator.confirm();
    const withOffsets = await groupsWithOffsets(call);
    const active = call.coordinator.groups();
    const listed: ListedGroup[] = [];
    for (const [id, group] of active) {
      if (![...group.topics()].every(call.requester.mayConsume)) continue;
      const { protocolType, state, type } = group;
      listed.push({ group: id, protocolType, state, type });
    }
    for (const id of withOffsets) if (!active.has(id)) listed.push({ group: id, ...EMPTY_GROUP });
    return listed.sort((left, right) => (left.group < right.group ? -1 : 1));
  },
);

/** Has a description or an error for each group. */
export const DESCRIBE_KAFKA_GROUPS = operation(
  ANYWHERE,
  async ({ view }, { groups, type }: DescribeRequest, context) => {
    const call = groupCall(view, context);
    await call.coordinator.confirm();
    // An error or a promise for each of thousands of groups would take more memory than the request has reserved.
    const missing = groupNotFound();
    const toError = (thrown: unknown) => context.toError(thrown);
    const results = groups.map((id): GroupDescription | ProglogError => {
      try {
        checkGroupId(id);
        const group = call.coordinator.group(id);
        if (group === undefined) return missing;
        call.requester.needGroup(group.topics());
        return group.type === type
          ? group.describe()
          : groupNotFound(`The group is not a ${type} group`);
      } catch (thrown) {
        return toError(thrown);
      }
    });
    if (type !== EMPTY_GROUP.type || !results.includes(missing)) return results;
    const replaceMissing = <T>(resultOf: (id: string) => T) =>
      results.map((result, at) => (result === missing ? resultOf(groups[at] as string) : result));
    if (groups.length > SINGLE_LOOKUPS_MAX) {
      const withOffsets = await groupsWithOffsets(call).catch(toError);
      if (withOffsets instanceof ProglogError) return replaceMissing(() => withOffsets);
      return replaceMissing((id) => (withOffsets.has(id) ? EMPTY_GROUP : missing));
    }
    const lookUp = async (id: string) => {
      const found = await view.kafka.offsets.find(id).catch(notLoaded);
      return found.some(({ topic }) => call.requester.mayConsume(topic)) ? EMPTY_GROUP : missing;
    };
    return await Promise.all(replaceMissing((id) => lookUp(id).catch(toError)));
  },
);

/** Deletes all offsets of a group that has no members, or the consumer groups of a share group. If it fails, some may have been deleted. */
export const DELETE_KAFKA_GROUP = groupOperation(
  async ({ group: id, search, deleteIn }: DeleteRequest, call) => {
    const { context, coordinator, requester, view } = call;
    const checkEmpty = () => {
      const group = coordinator.group(id);
      if (group !== undefined && [...group.topics()].every(requester.mayConsume))
        throw groupNotEmpty();
    };
    if (context.reason !== undefined) throw context.reason;
    await coordinator.confirm();
    coordinator.expireMembers(id);
    const share = coordinator.group(id);
    if (share?.type === "share" && !share.hasMembers) {
      if (![...share.topics()].some(requester.mayConsume)) throw groupNotFound();
      requester.needGroup(share.topics());
      for (const topic of share.topics()) {
        await deleteIn(topic);
        await coordinator.changeShare(id, requester, (group) =>
          group.removeTopics((name) => name === topic),
        );
      }
      return;
    }
    checkEmpty();
    await coordinator.keeper.settled(id);
    const pending = await search.findPending(call, id).catch(notLoaded);
    if (pending.some(({ topic }) => requester.mayConsume(topic))) throw groupInTransaction();
    const found = await search.find(view.kafka.offsets, id).catch(notLoaded);
    await coordinator.stored(id);
    checkEmpty();
    const topics = found.map(({ topic }) => topic);
    const needed = [...topics, ...(coordinator.group(id)?.topics() ?? [])];
    const isKnown = topics.some(requester.mayConsume);
    try {
      requester.needGroup(needed);
    } catch (thrown) {
      // The audit log has the refusal, but the caller does not learn of a group in which it has no part.
      if (isKnown) throw thrown;
    }
    if (!isKnown) throw groupNotFound();
    audit(context, id, topics);
    const errors = await coordinator.keeper.change(id, found.map(deletionOf));
    const error = errors.find((one) => one !== undefined);
    if (error !== undefined) throw error;
  },
);

/** The groups that have offsets in a topic that the caller may consume. */
async function groupsWithOffsets({ requester, view }: GroupCall): Promise<Set<string>> {
  const groups = [...(await view.kafka.offsets.groups().catch(notLoaded))];
  const shown = groups.filter(([, { topics }]) => topics.some(requester.mayConsume));
  return new Set(shown.map(([id]) => id));
}
