import type { Reason } from "../../base/reasons.ts";
import { DELETE_GROUP, type GroupRequest } from "../../service/groups.ts";
import {
  type ShareConfigs,
  settingsOfNewGroup,
  startOf,
} from "../../service/kafka/shares/configs.ts";
import type { Attempt, Operation, TopicRequest } from "../../service/operation.ts";
import {
  GROUP_CHANGES,
  type GroupSummary,
  type RemoteGroups,
  SUMMARIZE_GROUP,
} from "../../service/remote-groups.ts";
import { type PartitionOutcome, requireAll } from "../../service/routing/all-partitions.ts";
import { SPANNED_PARTITION_BYTES } from "../../service/service.ts";
import { type GroupSettings, OLD_DEAD_LETTERS_MAX } from "../../topics/definitions/settings.ts";
import { change } from "../admin/items.ts";
import { ITEM_BYTES } from "../api.ts";
import type { KafkaCall } from "../call.ts";

/** The memory of a request to all partitions of these topics, in items. */
export function spannedItems({ service }: KafkaCall, topics: readonly string[]): number {
  const count = topics.reduce(
    (sum, name) => sum + (service.kafka.findTopic(name)?.partitionCount ?? 0),
    0,
  );
  return (count * SPANNED_PARTITION_BYTES) / ITEM_BYTES;
}

/** The same for the topics of those of `groups` that are share groups. */
export function spannedItemsOfGroups(call: KafkaCall, groups: readonly string[]): number {
  const topics = [...new Set(groups)].flatMap((group) => call.service.kafka.shareTopics(group));
  return spannedItems(call, topics);
}

/**
 * The consumer groups that stand behind one share group, one in each of its topics. Each step is a call of its own, with the
 * access rule and the audit line of the corresponding RPC.
 */
export class BackingGroups {
  readonly #call: KafkaCall;
  readonly #remote: RemoteGroups;
  readonly #group: string;

  constructor(call: KafkaCall, remote: RemoteGroups, group: string) {
    this.#call = call;
    this.#remote = remote;
    this.#group = group;
  }

  /** By partition. One that lacks the consumer group has the error GROUP_NOT_FOUND. */
  summarize(topic: string): Promise<PartitionOutcome<GroupSummary>[]> {
    return this.#inPartitions(
      "GetGroup",
      SUMMARIZE_GROUP,
      { topic, group: this.#group },
      this.#remote.summarize,
    );
  }

  /** Creates the consumer group where it is missing. One that exists keeps its position and its settings. */
  async ensure(topic: string, configs: ShareConfigs): Promise<void> {
    const outcomes = await this.summarize(topic);
    const [existing] = outcomes.flatMap((one) => (one.error ? [] : [one.value]));
    if (existing === undefined) requireAllExcept(outcomes, "GROUP_NOT_FOUND");
    if (!outcomes.some(({ error }) => error?.reason === "GROUP_NOT_FOUND")) return;
    const settings = existing?.settings ?? settingsOfNewGroup(configs);
    const request = {
      topic,
      group: this.#group,
      // As in Kafka, retention does not wait for a group that any consumer creates by subscribing.
      settings: { holdsRetention: 0, ...settings },
      start: startOf(configs, this.#call.server.clock.wallUs(), existing?.createTimeUs),
    };
    requireAllExcept(
      await this.#inPartitions("CreateGroup", GROUP_CHANGES.create, request, this.#remote.create),
      "GROUP_EXISTS",
    );
  }

  /** A consumer group that is told to continue after dead letters also loses the limit that an earlier version gave it. */
  async update(topic: string, changes: GroupSettings): Promise<void> {
    const dropsLimit =
      changes.continuesPastDeadLetters === 1 &&
      (await this.summarize(topic)).some(
        (one) => !one.error && one.value.settings.deadLettersMax === OLD_DEAD_LETTERS_MAX.max,
      );
    const cleared = dropsLimit ? (["deadLettersMax"] as const) : [];
    const request = { topic, group: this.#group, changes, cleared };
    requireAllExcept(
      await this.#inPartitions("UpdateGroup", GROUP_CHANGES.update, request, this.#remote.update),
      "GROUP_NOT_FOUND",
    );
  }

  async move(partition: TopicRequest, offset: number): Promise<void> {
    const request = { ...partition, group: this.#group, start: { at: "offset", offset } as const };
    await change(this.#call, "MoveGroup", (call) =>
      call.run(GROUP_CHANGES.move, request, (to) => this.#remote.move(to, request)),
    );
  }

  async delete(topic: string): Promise<void> {
    const request = { topic, group: this.#group };
    requireAllExcept(
      await this.#inPartitions("DeleteGroup", DELETE_GROUP, request, this.#remote.delete),
      "GROUP_NOT_FOUND",
    );
  }

  /** @throws the errors that concern the whole topic */
  #inPartitions<Request extends GroupRequest, Result>(
    name: string,
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
    forward: (to: Attempt, request: NoInfer<Request>) => Promise<Result>,
  ): Promise<PartitionOutcome<Result>[]> {
    return change(this.#call, name, async (call) => {
      let outcomes: PartitionOutcome<Result>[] | undefined;
      try {
        const value = await call.run(
          operation,
          request,
          (to) => forward(to, request),
          async ({ serveAll }) => {
            outcomes = await serveAll();
            return requireAll(outcomes)[0] as Result;
          },
        );
        return outcomes ?? [{ partition: 0, value }];
      } catch (thrown) {
        const error = call.toError(thrown);
        if (operation.isWrite) call.failed(error);
        if (outcomes !== undefined) return outcomes;
        if (error.reason === "GROUP_NOT_FOUND" || error.reason === "GROUP_EXISTS")
          return [{ partition: 0, error }];
        throw error;
      }
    });
  }
}

function requireAllExcept(outcomes: readonly PartitionOutcome<unknown>[], accepted: Reason): void {
  requireAll(outcomes.filter(({ error }) => error?.reason !== accepted));
}
