import { assert, ProglogError } from "../../base/errors.ts";
import { partitionName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import { KIB } from "../../base/units.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { topicNotFound, topicRestoring } from "../../topics/definitions/errors.ts";
import { KAFKA_GROUPS_MAX, KAFKA_OFFSETS_BYTES_MAX } from "../../topics/groups/kafka-offsets.ts";
import { firstIdOf, partitionOf } from "../../topics/records/partitioning.ts";
import type { LocalNode } from "../local-node.ts";
import type { PartitionLeaders } from "../partition-leaders.ts";
import type {
  CommitStamp,
  CommittedOffset,
  CommittedOffsets,
  FoundOffset,
  GroupPartition,
  OffsetChange,
  TopicPartition,
} from "./committed-offsets.ts";
import { type OffsetScan, type ScanKind, scanOffsets } from "./offset-scan.ts";
import { callServer, resultOf } from "./peer-calls.ts";
import type { PartitionResult } from "./peer-messages.ts";

/** No attempt begins later than this after the first. It is enough for an election. */
const RETRY_MS_MAX = 3_000;
const RETRY_MS = 100;

/** The limits of one call to a server. */
const CALL_PARTITIONS_MAX = 512;
const CALL_METADATA_LENGTH_MAX = 16 * KIB;

/** A scan of this server does no I/O, so scans let other work run after this many partitions. */
const TURN_PARTITIONS = 1_024;
/** Each scan counts as at least this many, for the fixed work of its caller. */
const SCAN_PARTITIONS_MIN = 8;

/** A partition of a request, and its result so far. */
interface Task<Item> {
  readonly item: Item;
  partitionId: number;
  /** Undefined if the partition does not exist. */
  result: PartitionResult | undefined;
}

type Send<Item> = (
  nodeId: string,
  tasks: readonly Task<Item>[],
) => Promise<readonly PartitionResult[] | ProglogError>;

/** Reaches the committed offsets in their partitions, on whichever servers those are led. */
export class PartitionOffsets implements CommittedOffsets {
  readonly #node: LocalNode;
  readonly #leaders: PartitionLeaders;
  /** Resolves when the latest scan may begin. */
  #turn = Promise.resolve();
  #partitionsInTurn = 0;

  constructor(node: LocalNode, leaders: PartitionLeaders) {
    this.#node = node;
    this.#leaders = leaders;
  }

  earliestNowUs(lifetimeMs: number): number {
    return this.#node.clockWatch.earliestUs(lifetimeMs);
  }

  async change(
    group: string,
    { term, sequence }: CommitStamp,
    changes: readonly OffsetChange[],
  ): Promise<PromiseSettledResult<void>[]> {
    // They share a stamp, so only the last change of each partition is sent.
    const keyOf = ({ topicId, partition }: TopicPartition) => `${topicId}/${partition}`;
    const last = new Map(changes.filter(isStorable).map((change) => [keyOf(change), change]));
    const tasks = await this.#atLeaders([...last.values()], (nodeId, sent) => {
      const changes = sent.map(({ partitionId, item }) => ({ partitionId, ...item }));
      return callServer(this.#node, nodeId, "change", { group, term, sequence, changes });
    });
    const results = new Map(tasks.map(({ item, result }) => [keyOf(item), result]));
    return changes.map((change) => {
      if (!isStorable(change)) return { status: "rejected", reason: offsetInvalid() };
      assert(results.has(keyOf(change)), "A change of an offset has no task");
      const reason = errorOf(change, results.get(keyOf(change)));
      return reason ? { status: "rejected", reason } : { status: "fulfilled", value: undefined };
    });
  }

  async read(
    group: string,
    partitions: readonly TopicPartition[],
    mustBeStable = false,
  ): Promise<PromiseSettledResult<CommittedOffset | undefined>[]> {
    const kind = mustBeStable ? "readStable" : "read";
    const tasks = await this.#atLeaders(partitions, (nodeId, sent) => {
      const partitionIds = sent.map(({ partitionId }) => partitionId);
      return callServer(this.#node, nodeId, kind, { group, partitionIds });
    });
    return tasks.map(({ item, result }) => {
      const reason = errorOf(item, result);
      if (reason !== undefined) return { status: "rejected", reason };
      return { status: "fulfilled", value: result?.committed && committedOf(result.committed) };
    });
  }

  async find(group: string, topics?: readonly string[]): Promise<FoundOffset[]> {
    return (await this.#scanAll(group, topics)).flatMap(({ entry, replica }) =>
      replica.offsets.map((one) => ({ ...topicPartitionOf(entry), group, ...committedOf(one) })),
    );
  }

  async findPending(group?: string, topics?: readonly string[]): Promise<GroupPartition[]> {
    return (await this.#scanAll(group, topics, "scanPending")).flatMap(({ entry, replica }) =>
      replica.offsets.map((one) => ({ ...topicPartitionOf(entry), group: one.group })),
    );
  }

  async groups(): ReturnType<CommittedOffsets["groups"]> {
    const groups = new Map<string, { readonly topics: string[]; commitTimeUs: number }>();
    for (const { entry, replica } of await this.#scanAll(undefined)) {
      const { topic } = topicPartitionOf(entry);
      for (const { group, commitTimeUs } of replica.offsets) {
        const known = groups.get(group) ?? { topics: [], commitTimeUs };
        groups.set(group, known);
        known.commitTimeUs = Math.max(known.commitTimeUs, commitTimeUs);
        // The partitions of a topic have consecutive IDs.
        if (known.topics.at(-1) !== topic) known.topics.push(topic);
      }
    }
    return groups;
  }

  /** In ID order. */
  async #scanAll(
    group: string | undefined,
    topics?: readonly string[],
    kind?: ScanKind,
  ): Promise<OffsetScan["covered"]> {
    const { catalogue, clock } = this.#node;
    const { state } = catalogue;
    const entries = topics?.flatMap((topic) => state.partitionsOf(topic)) ?? state.clientEntries();
    if (this.#partitionsInTurn >= TURN_PARTITIONS) {
      this.#partitionsInTurn = 0;
      this.#turn = this.#turn.then(() => pause(clock, 0));
    }
    this.#partitionsInTurn += Math.max(entries.length, SCAN_PARTITIONS_MIN);
    await this.#turn;
    const { covered, missed } = await scanOffsets(this.#node, entries, group, RETRY_MS_MAX, kind);
    const topic = missed[0]?.name;
    if (topic === undefined)
      return covered.toSorted((left, right) => left.entry.id - right.entry.id);
    const message = `Cannot list the offsets of Kafka's consumer groups: topic "${topic}" has no leader, and may have some`;
    throw new ProglogError("NO_QUORUM", message, { metadata: { topic, outcome: "none" } });
  }

  /** Sends each item to the leader of its partition, and again while that is unavailable. */
  async #atLeaders<Item extends TopicPartition>(
    items: readonly Item[],
    send: Send<Item>,
  ): Promise<readonly Task<Item>[]> {
    const { clock } = this.#node;
    const endMs = clock.monotonicMs() + RETRY_MS_MAX;
    const tasks = items.map((item): Task<Item> => ({ item, partitionId: 0, result: undefined }));
    for (let open = tasks; ; await pause(clock, RETRY_MS)) {
      await Promise.all(
        Array.from(await this.#byLeader(open), ([nodeId, led]) => sendAll(nodeId, led, send)),
      );
      open = open.filter(({ result }) => result?.status === "unavailable");
      if (open.length === 0 || clock.monotonicMs() >= endMs) return tasks;
    }
  }

  /** Sets the result of the tasks that cannot be sent. @returns the others, by node ID */
  async #byLeader<Item extends TopicPartition>(tasks: readonly Task<Item>[]) {
    const entries = tasks.map(({ item }) => this.#entryOf(item));
    await this.#leaders.refresh(entries.filter((entry) => entry !== undefined));
    const byLeader = new Map<string, Task<Item>[]>();
    for (const [at, task] of tasks.entries()) {
      const entry = entries[at];
      task.result = entry && resultOf("unavailable", "it has no leader");
      const nodeId = entry && this.#leaders.of(entry);
      if (entry === undefined || nodeId === undefined) continue;
      if (this.#node.directory.isUp(nodeId) === false) continue;
      task.partitionId = entry.id;
      const led = byLeader.get(nodeId) ?? [];
      byLeader.set(nodeId, led);
      led.push(task);
    }
    return byLeader;
  }

  #entryOf({ topic, topicId, partition }: TopicPartition): CatalogueEntry | undefined {
    if (isServerTopic(topic)) return undefined;
    const { state } = this.#node.catalogue;
    const isPartitioned = state.partitioned(topic) !== undefined;
    const entry = state.get(isPartitioned ? partitionName(topic, partition) : topic);
    const found = entry && topicPartitionOf(entry);
    return found?.topicId === topicId && found.partition === partition ? entry : undefined;
  }
}

/** Sends a server its tasks, in as few calls as their size allows, and sets their results. */
async function sendAll<Item extends TopicPartition & Partial<OffsetChange>>(
  nodeId: string,
  tasks: readonly Task<Item>[],
  send: Send<Item>,
): Promise<void> {
  const calls: Task<Item>[][] = [];
  let length = 0;
  for (const task of tasks) {
    const call = calls.at(-1);
    if (call && call.length < CALL_PARTITIONS_MAX && length < CALL_METADATA_LENGTH_MAX) {
      call.push(task);
    } else {
      calls.push([task]);
      length = 0;
    }
    length += task.item.committed?.metadata.length ?? 0;
  }
  await Promise.all(
    calls.map(async (call) => {
      assert(call.length <= CALL_PARTITIONS_MAX, "A call names too many partitions");
      const response = await send(nodeId, call);
      for (const [at, task] of call.entries()) {
        task.result =
          response instanceof ProglogError
            ? resultOf("unavailable", response.message)
            : (response[at] ?? task.result);
      }
    }),
  );
}

function topicPartitionOf(entry: CatalogueEntry): TopicPartition {
  const partition = partitionOf(entry);
  const topic = partition?.topic ?? entry;
  return { topic: topic.name, topicId: firstIdOf(topic), partition: partition?.index ?? 0 };
}

function committedOf({ offset, metadata, commitTimeUs }: CommittedOffset): CommittedOffset {
  return { offset, metadata, commitTimeUs };
}

function isStorable({ committed }: OffsetChange): boolean {
  return !committed || (Number.isSafeInteger(committed.offset) && committed.offset >= 0);
}

function offsetInvalid(): ProglogError {
  const message = "Cannot commit the offset: it must be between 0 and 2^53-1";
  return new ProglogError("FIELD_INVALID", message, { metadata: { field: "offset" } });
}

function errorOf(
  { topic, partition }: TopicPartition,
  result: PartitionResult | undefined,
): ProglogError | undefined {
  const cannot = `Cannot use the committed offset of partition ${partition} of topic "${topic}"`;
  switch (result?.status) {
    case "done":
      return undefined;
    case undefined:
      return topicNotFound(topic);
    case "restoring":
      return topicRestoring(topic);
    case "unstable":
      return new ProglogError(
        "TRANSACTION_PENDING",
        `${cannot}: an open transaction may change it`,
      );
    case "fenced": {
      const message = `${cannot}: this server is no longer the coordinator`;
      return new ProglogError("FENCED", message, { metadata: { topic } });
    }
    case "full": {
      if (result.problem !== "") {
        const metadata = { topic, limit: "kafka_offsets_memory" };
        return new ProglogError("GROUP_LIMIT", `${cannot}: ${result.problem}`, { metadata });
      }
      const message = `${cannot}: a partition keeps the offsets of at most ${KAFKA_GROUPS_MAX} of Kafka's consumer groups, with ${KAFKA_OFFSETS_BYTES_MAX} bytes of IDs and metadata; delete unused groups`;
      const metadata = { topic, limit: "kafka_groups", limitMax: KAFKA_GROUPS_MAX };
      return new ProglogError("GROUP_LIMIT", message, { metadata });
    }
    case "overtaken":
    case "unavailable": {
      const problem = result.problem || "a later deletion of offsets was applied first; try again";
      const metadata = { topic, outcome: "unknown" };
      return new ProglogError("NO_QUORUM", `${cannot}: ${problem}`, { metadata });
    }
  }
}
