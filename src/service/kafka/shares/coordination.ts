/* The operations on the membership, the topics and the configs of a share group. */
import type { KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import { GROUP_NAME } from "../../../topics/definitions/names.ts";
import { ANYWHERE, operation } from "../../operation.ts";
import { groupNotEmpty, groupNotFound, invalid, unknownMember } from "../groups/errors.ts";
import { type GroupCall, type GroupRequest, groupOperation } from "../groups/group-operation.ts";
import { JOIN_EPOCH, LEAVE_EPOCH } from "../groups/incremental-group.ts";
import { notLoaded } from "../groups/offsets.ts";
import { requesterOf } from "../groups/requester.ts";
import { type ShareHeartbeat, storedShareTopics } from "../groups/share-group.ts";
import { type ShareConfigs, timesOf } from "./configs.ts";

/** A heartbeat prepares no further topic after this time, and its member calls again soon. */
const PREPARE_MS_MAX = 2_000;
const WAITING_HEARTBEAT_MS = 500;

/** The ID is the name of the consumer groups. @throws INVALID_GROUP_ID */
export function checkShareGroupId(group: string): void {
  if (!GROUP_NAME.pattern.test(group))
    throw invalid(`The ID of a share group must be ${GROUP_NAME.form}`, "INVALID_GROUP_ID");
}

/** A share group must not take the ID of a consumer group whose members have only stopped. */
async function checkMayCreate(id: string, { coordinator, view }: GroupCall): Promise<void> {
  checkShareGroupId(id);
  if (coordinator.group(id) !== undefined) return;
  const found = await view.kafka.offsets.find(id).catch(notLoaded);
  if (found.length > 0)
    throw groupNotFound("The group is not a share group: it has committed offsets");
}

interface HeartbeatRequest extends ShareHeartbeat, GroupRequest {
  /** Creates the consumer group in a topic unless it exists. @returns false if that must be tried again */
  readonly prepare: (topic: KafkaTopic, configs: ShareConfigs) => Promise<boolean>;
}

export const SHARE_HEARTBEAT = groupOperation(async (request: HeartbeatRequest, call) => {
  const { context, coordinator, requester, view } = call;
  const { clock } = context.server;
  const { group: id, memberId } = request;
  const configs = view.kafka.groupConfigs(id);
  const { heartbeatMs, sessionMs } = timesOf(configs);
  const wanted = await coordinator.serveMember(async () => {
    if (request.epoch === JOIN_EPOCH) await checkMayCreate(id, call);
    else if (coordinator.group(id) === undefined) throw unknownMember();
    return await coordinator.changeShare(id, requester, (group) =>
      group.heartbeat(request, requester, sessionMs),
    );
  });
  if (request.epoch === LEAVE_EPOCH)
    return { epoch: LEAVE_EPOCH, heartbeatMs: 0, assigned: undefined };

  const prepared: KafkaTopic[] = [];
  const endMs = clock.monotonicMs() + PREPARE_MS_MAX;
  // The first topic varies, so that one without a leader does not keep the others from being assigned.
  const first = Math.floor(endMs) % Math.max(1, wanted.length);
  for (const topic of [...wanted.slice(first), ...wanted.slice(0, first)]) {
    if (await request.prepare(topic, configs)) prepared.push(topic);
    if (clock.monotonicMs() >= endMs) break;
  }
  const { assigned, epoch } = await coordinator.changeShare(id, requester, (group) =>
    group.assign(memberId, prepared, requester),
  );
  // After an error, a client sends its topics again and expects the whole response.
  const isKnown = epoch === request.epoch && request.topicNames === undefined;
  return {
    epoch,
    heartbeatMs: prepared.length < wanted.length ? WAITING_HEARTBEAT_MS : heartbeatMs,
    assigned: isKnown ? undefined : assigned,
  };
});

/** Precedes a change of a share group's offsets. @returns its configs. @throws NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND */
export const BEGIN_SHARE_CHANGE = groupOperation(
  async ({ group: id, mayCreate }: GroupRequest & { readonly mayCreate: boolean }, call) => {
    await call.coordinator.confirm();
    if (mayCreate) await checkMayCreate(id, call);
    const group = call.coordinator.group(id);
    if (group === undefined ? !mayCreate : group.type !== "share")
      throw groupNotFound("The share group does not exist");
    if (group?.hasMembers) throw groupNotEmpty();
    return call.view.kafka.groupConfigs(id);
  },
);

interface TopicChange extends GroupRequest {
  readonly topic: string;
  readonly isUsed: boolean;
}

/** Records that the consumer group of a share group was created in a topic, or deleted from it. */
export const NOTE_SHARE_TOPIC = groupOperation(
  async ({ group: id, isUsed, topic }: TopicChange, { coordinator, requester }) => {
    if (isUsed) requester.needTopics([topic]);
    await coordinator.changeShare(id, requester, (group) => {
      if (isUsed) group.addTopics([topic], requester.owner);
      else group.removeTopics((name) => name === topic);
    });
  },
);

/** Returns those topics of a share group that the caller may consume. Every server can serve it. */
export const LIST_SHARE_TOPICS = operation(
  ANYWHERE,
  async ({ view }, { group }: GroupRequest, caller) => {
    await view.confirmCatalogue({ caller });
    return storedShareTopics(view.kafka.storedGroup(group)).filter(requesterOf(caller).mayConsume);
  },
);

/** Configs apply to topics that the group does not have yet, so the group's ID takes the place of a topic in grants. */
const ABOUT_CONFIGS = {
  ...ANYWHERE,
  resourceOf: ({ group }: GroupRequest) => ({ kind: "topic", topic: group }) as const,
};

/** The caller is not authorized for the returned topics. */
export const GET_SHARE_CONFIGS = operation(
  ABOUT_CONFIGS,
  async ({ view }, { group }: GroupRequest, caller) => {
    await view.confirmCatalogue({ caller });
    return {
      configs: view.kafka.groupConfigs(group),
      topics: storedShareTopics(view.kafka.storedGroup(group)),
    };
  },
);

/** An empty value deletes a config. */
export const SET_SHARE_CONFIGS = operation(
  { ...ABOUT_CONFIGS, isWrite: true },
  async ({ view }, { changes, group }: GroupRequest & { readonly changes: ShareConfigs }) => {
    await view.kafka.configureGroup(group, changes);
  },
);
