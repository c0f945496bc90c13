import { ByteWriter } from "../base/bytes.ts";
import { assert, hasReason, isFatal, ProglogError, withOutcome } from "../base/errors.ts";
import { forEachOf } from "../base/for-each.ts";
import { topicIdsOf } from "../base/generations.ts";
import { topicOfName } from "../base/partitions.ts";
import { isServerTopic } from "../base/topic-names.ts";
import { withDeadline } from "../base/wait.ts";
import type { ProposedCatalogueCommand } from "../metadata/catalogue-commands.ts";
import {
  type CatalogueEntry,
  FIRST_GROUPS,
  TOPIC_ENTRY_BYTES_MAX,
} from "../metadata/catalogue-topics.ts";
import { planPartitions, planTopic } from "../metadata/placement.ts";
import { placementSumOf } from "../metadata/topic-commands.ts";
import { LARGE_STATE_BYTES_MAX } from "../raft/core.ts";
import {
  refusalError,
  refuse,
  topicNotFound,
  topicRestoring,
} from "../topics/definitions/errors.ts";
import {
  INITIAL_TOPIC_SETTINGS,
  removingTombstones,
} from "../topics/definitions/initial-settings.ts";
import { kafkaConfigsOf } from "../topics/definitions/kafka-configs.ts";
import { checkKnownTopicName, checkTopicName } from "../topics/definitions/names.ts";
import {
  effectiveSettings,
  PARTITIONED_BY_CLIENT,
  type StoredSettingName,
  TOPIC_SETTING_TABLE,
  type TopicSettings,
} from "../topics/definitions/settings.ts";
import type { PartitionHandle } from "../topics/partition-handle.ts";
import { partitionOf, withLayout } from "../topics/records/partitioning.ts";
import type { Waiting } from "../topics/records/reads.ts";
import { needLevelOfSettings, withStorableKeyTtl } from "../topics/state/levels.ts";
import type {
  DeletedTopic,
  Growth,
  Partition,
  TopicBackups,
  TopicFilter,
  TopicInfo,
  TopicPage,
  Topics,
} from "../topics/topics.ts";
import type { Archiver } from "./backup/archiver.ts";
import { ClusterBackups } from "./backup/backups.ts";
import { findKafkaObstacle } from "./kafka-split-offsets.ts";
import type { LocalNode } from "./local-node.ts";
import type { TrimHold } from "./maintenance/trim-hold.ts";
import type { NodeView } from "./node-view.ts";
import { checkNoOrderedBacklog } from "./ordered-backlog.ts";
import { type AcceptedOutcome, foreignOutcome } from "./replicas/catalogue-replica.ts";
import type { LocalReplica } from "./replicas/reconciler.ts";
import { checkSplit, splitBlocked } from "./splits/readiness.ts";
import { checkGrowth, isSplit } from "./topic-growth.ts";
import { completeBeforeDeletion } from "./transactions/deletion.ts";

/** Plans for a new topic, each after the one before was out of date. */
const PLANS_MAX = 3;

/** So that the replicas of its topics can still get more and move, below what can be sent at all. */
export const CATALOGUE_BYTES_MAX = LARGE_STATE_BYTES_MAX / 2;

/** Longest wait for a leader of a new topic before its creation is answered nevertheless. */
const LED_MS_MAX = 3_000;

/** Replicas of one topic that are created or deleted at the same time. */
const SETTLING_MAX = 16;

const FIXED_SETTINGS = ["partitions", "partitioning"] as const;

/** All topics of the cluster, by name. */
export class TopicRegistry implements Topics {
  readonly backups: TopicBackups;
  readonly #node: LocalNode;
  readonly #view: NodeView;
  readonly #archiver: Archiver;
  readonly #trimHold: TrimHold;

  constructor(node: LocalNode, view: NodeView, archiver: Archiver, trimHold: TrimHold) {
    this.#trimHold = trimHold;
    this.#archiver = archiver;
    this.#node = node;
    this.#view = view;
    this.backups = new ClusterBackups(node, (name, settings, source) =>
      this.#create(name, settings, source),
    );
  }

  topic(name: string, topicId?: number): Partition {
    return this.#handle(name, topicId);
  }

  async create(name: string, settings: TopicSettings): Promise<TopicInfo> {
    const initial = removingTombstones(INITIAL_TOPIC_SETTINGS, this.#node.hasLevel);
    return await this.#create(name, settings, "", initial);
  }

  /** @param restoreSource creates the partitions of a partitioned topic unavailable, for the restore that it identifies */
  async #create(
    name: string,
    settings: TopicSettings,
    restoreSource = "",
    initial: TopicSettings = {},
  ): Promise<TopicInfo> {
    checkTopicName(name);

    const own = withStorableKeyTtl(this.#node.hasLevel, TOPIC_SETTING_TABLE.check(settings));
    const given = { ...initial, ...own };
    needLevelOfSettings(this.#node.hasLevel, given);
    const isPartitioned = (given.partitions ?? 1) > 1;
    // With one partition, the rule decides only how the topic grows.
    const unused =
      given.partitioning === PARTITIONED_BY_CLIENT ? (["partitions"] as const) : FIXED_SETTINGS;
    const checked = isPartitioned ? given : TOPIC_SETTING_TABLE.change(given, {}, unused);
    const entries = await this.#createEntries(name, checked, restoreSource);
    await this.#untilUsable(entries);
    return this.#infoOf(entries);
  }

  async grow(name: string, growth: Growth, waiting: Waiting): Promise<number> {
    const handle = this.#handle(name);
    const first = this.#node.replicas.find(name);
    if (growth.validateOnly) return await this.#addEntries(first, growth, waiting);
    handle.isGrowing = true;
    const countBefore = await replanning(() => this.#addEntries(first, growth, waiting)).finally(
      () => {
        handle.isGrowing = false;
        // Wakes the requests on this server that wait for the growth to end.
        this.#node.changes.notify();
      },
    );
    await this.#untilUsable(
      this.#node.catalogue.state.partitionsOf(topicOfName(name)).slice(countBefore),
    );
    return countBefore;
  }

  async update(
    name: string,
    changes: TopicSettings,
    cleared: readonly StoredSettingName[],
  ): Promise<TopicInfo> {
    const handle = this.#handle(name);
    let given = TOPIC_SETTING_TABLE.check(changes);
    if (given.deletionRetentionMs !== undefined)
      given = removingTombstones(given, this.#node.hasLevel);
    refuseRepartitioning(handle.info, given, cleared);
    const checked = TOPIC_SETTING_TABLE.change(given, {}, FIXED_SETTINGS);
    const reset = cleared.filter((setting) => !FIXED_SETTINGS.some((fixed) => fixed === setting));
    // A stored codec without the setting would look like a config from before feature level 13, and still be described.
    const endsCompression = checked.compression === 0 || reset.includes("compression");
    if (endsCompression && checked["compression.type"] === undefined)
      reset.push("compression.type");
    const initial = INITIAL_TOPIC_SETTINGS;
    const restored = reset.filter((setting) => setting in initial);
    const info = await handle.update(
      { ...checked, ...Object.fromEntries(restored.map((setting) => [setting, initial[setting]])) },
      reset.filter((setting) => !restored.includes(setting)),
    );
    if (changes.replicationFactor !== undefined || cleared.includes("replicationFactor")) {
      const replicationFactor = info.settings.replicationFactor ?? 0;
      await this.#node.catalogue.submit({ kind: "target", topicId: info.id, replicationFactor });
    }
    return info;
  }

  async delete(
    name: string,
    topicId = 0,
    uploadMsMax = Number.POSITIVE_INFINITY,
  ): Promise<DeletedTopic> {
    checkKnownTopicName(name);
    if (isServerTopic(name)) throw refusalError(refuse("TOPIC_RESERVED", { topic: name }), name);
    const { state } = this.#node.catalogue;
    const { id = 0, generations } = state.partitioned(name) ?? state.get(name) ?? {};
    const isNamed = topicId === 0 || topicIdsOf(id, generations).includes(topicId);
    const partitions = isNamed ? state.partitionsOf(name) : [];
    const unarchivedPartitions = await this.#archiver.lastUploads.beforeDeletion(
      partitions,
      uploadMsMax,
    );
    if (isNamed) await completeBeforeDeletion(this.#node, this.#view.transactions.calls, name);
    const command = { kind: "delete", name, topicId } as const;
    const outcome = await this.#node.catalogue.propose(command, { topic: name, makesRoom: true });
    const entries = entriesOf(outcome);
    const { replicas } = this.#node;
    for (const { id } of entries) replicas.get(id)?.handle.end(topicNotFound(name));
    await forEachOf(entries, SETTLING_MAX, ({ id }) =>
      replicas.settle(id).catch((error) => {
        // The topic is gone for all; what the disk does not let go yet is deleted later.
        if (isFatal(error)) throw outcomeUnknown(error);
      }),
    );
    return { unarchivedPartitions };
  }

  async beforeTrim(name: string, beforeOffset: number, uploadMsMax: number): Promise<void> {
    const topic = this.#node.replicas.find(name);
    const endMs = this.#node.clock.monotonicMs() + uploadMsMax;
    await this.#archiver.lastUploads.beforeTrim(topic, beforeOffset, uploadMsMax);
    await this.#trimHold.wait(topic, beforeOffset, endMs);
  }

  list(options: TopicFilter): TopicPage {
    const { limit } = options;
    const { state } = this.#node.catalogue;
    const found = state.topicNames({ ...options, limit: limit + 1 });
    const topics = found.slice(0, limit).map((name) => this.#infoOf(state.partitionsOf(name)));
    return { topics, more: found.length > limit };
  }

  #handle(name: string, topicId?: number): PartitionHandle {
    const { machine, handle } = this.#node.replicas.find(name, topicId);
    if (machine.state.isRestoring) throw topicRestoring(name);
    handle.splitGate.check();
    return handle;
  }

  /** @param entries the partitions of one topic */
  #infoOf(entries: readonly CatalogueEntry[]): TopicInfo {
    const { replicas } = this.#node;
    const entry = entries.find(({ id }) => replicas.get(id) !== undefined) ?? entries[0];
    assert(entry !== undefined, "A topic has no partition");
    const { name, id } = partitionOf(entry)?.topic ?? entry;
    const { createTimeUs } = entry.generations?.[0] ?? entry;
    const settings =
      replicas.get(entry.id)?.handle.info.settings ?? withLayout(entry.settings, entry.generations);
    const effective = effectiveSettings(settings, this.#node.settings.topicDefaults);
    return { name, id, createTimeUs, settings, effectiveSettings: effective };
  }

  async #createEntries(
    name: string,
    settings: TopicSettings,
    restoreSource: string,
  ): Promise<readonly CatalogueEntry[]> {
    const { topicDefaults, topicCountMax } = this.#node.settings;
    const { partitions: count, replicationFactor } = effectiveSettings(settings, topicDefaults);
    this.#refuseTooLarge(`create topic "${name}"`, count, settings);
    const topic = { name, topicCountMax, settings };
    return await replanning(async () => {
      const layout = this.#view.layout();
      const command: ProposedCatalogueCommand =
        count === 1
          ? { kind: "create", ...topic, places: planTopic(layout, replicationFactor) }
          : {
              kind: "createPartitioned",
              ...topic,
              restoreSource,
              partitions: planPartitions(layout, name, replicationFactor, count),
            };
      return entriesOf(await this.#node.catalogue.propose(command, { topic: name }));
    });
  }

  /** Splits the partitions, or adds some with the settings and consumer groups of the first one. @returns the number that there were before */
  async #addEntries(first: LocalReplica, growth: Growth, waiting: Waiting): Promise<number> {
    const { handle, machine } = first;
    await this.#view.confirmCatalogue(waiting);
    // An empty update is applied after all changes that have been proposed.
    const { settings, effectiveSettings } = await handle.update({}, []);
    const {
      name,
      id: topicId,
      partitionCount,
    } = handle.partition?.topic ?? { ...first.entry, partitionCount: 1 };
    const count = growth.partitionCount - partitionCount;
    if (count === 0) return partitionCount;
    checkGrowth(this.#node, first, growth);
    const splits = isSplit(first, growth);
    if (!splits) await checkNoOrderedBacklog(this.#node, this.#view.transactions, first);
    const groups = splits ? [] : [...machine.state.groups.all()];
    const encoded = new ByteWriter();
    FIRST_GROUPS.write(encoded, groups);
    this.#refuseTooLarge(
      `add partitions to topic "${name}"`,
      count,
      settings,
      encoded.bytes.length,
    );
    const parents = this.#node.catalogue.state.partitionsOf(name);
    const placementSum = placementSumOf(parents);
    if (splits) {
      await checkSplit(this.#node, name, parents, growth.partitionCount);
      const asked = { groups: growth.findKafkaGroups?.() ?? [], validateOnly: growth.validateOnly };
      const why = await findKafkaObstacle(this.#view.transactions, parents, asked);
      if (why !== undefined) throw splitBlocked(name, growth.partitionCount, why);
    }
    if (growth.validateOnly) return partitionCount;
    const { topicCountMax } = this.#node.settings;
    const topic = { name, topicId, topicCountMax };
    const plan = () =>
      planPartitions(this.#view.layout(), name, effectiveSettings.replicationFactor, count);
    await this.#node.catalogue.submit(
      splits
        ? { kind: "split", ...topic, partitionCount: growth.partitionCount, placementSum }
        : { kind: "grow", ...topic, settings, groups, partitions: plan() },
    );
    await this.#view.confirmCatalogue(waiting).catch((error) => {
      throw outcomeUnknown(error);
    });
    return partitionCount;
  }

  async #untilUsable(entries: readonly CatalogueEntry[]): Promise<void> {
    try {
      await forEachOf(entries, SETTLING_MAX, ({ id }) => this.#node.replicas.settle(id));
      await this.#untilLed(entries);
    } catch (error) {
      throw outcomeUnknown(error);
    }
  }

  /**
   * Resolves when each partition has a leader as far as this server knows, or has no replica here; after some seconds
   * in any case.
   */
  async #untilLed(entries: readonly CatalogueEntry[]): Promise<void> {
    const { clock, changes, replicas } = this.#node;
    const hasLeader = ({ id }: CatalogueEntry) => {
      const replica = replicas.get(id);
      return replica === undefined || replica.raft.leaderReplicaId !== undefined;
    };
    const isLed = () => entries.every(hasLeader) || undefined;
    const late = new ProglogError("DEADLINE_EXCEEDED", "The topic has no leader yet");
    const deadline = { timeoutMs: LED_MS_MAX, late: () => late };
    await withDeadline(clock, deadline, (caller) => changes.until(isLed, caller)).catch((error) => {
      if (error !== late) throw error;
    });
  }

  /** A catalogue that cannot be sent would keep every new server out. @throws TOPIC_LIMIT */
  #refuseTooLarge(
    what: string,
    partitionCount: number,
    settings: TopicSettings,
    extraBytes = 0,
  ): void {
    const { state } = this.#node.catalogue;

    const topicCount = state.partitionCount;
    const entryBytes = TOPIC_ENTRY_BYTES_MAX + kafkaConfigsOf(settings).flat().join().length;
    if (state.encodedBytes + partitionCount * entryBytes + extraBytes <= CATALOGUE_BYTES_MAX)
      return;
    throw new ProglogError(
      "TOPIC_LIMIT",
      `Cannot ${what}: the metadata of ${topicCount} topics would exceed ${CATALOGUE_BYTES_MAX} bytes, ` +
        "which would prevent new servers from joining. Delete topics",
      { metadata: { topicCountMax: topicCount } },
    );
  }
}

/** Plans again where servers came or went between the plan and its turn. */
async function replanning<T>(planAndPropose: () => Promise<T>): Promise<T> {
  for (let plans = 1; ; plans += 1) {
    try {
      return await planAndPropose();
    } catch (error) {
      if (plans === PLANS_MAX || !hasReason(error, "PLACEMENT_STALE")) throw error;
    }
  }
}

/** The partitions that a command has created or deleted. */
function entriesOf(outcome: AcceptedOutcome): readonly CatalogueEntry[] {
  if ("entries" in outcome) return outcome.entries;
  if ("entry" in outcome) return [outcome.entry];
  throw foreignOutcome(outcome);
}

/** An update may repeat the settings that are fixed, as one does that sends back what it has read. @throws SETTING_INVALID */
function refuseRepartitioning(
  { effectiveSettings: present }: TopicInfo,
  changes: TopicSettings,
  cleared: readonly StoredSettingName[],
): void {
  for (const field of FIXED_SETTINGS) {
    const wanted = cleared.includes(field) ? TOPIC_SETTING_TABLE.fallbacks[field] : changes[field];
    if (wanted === undefined || wanted === present[field]) continue;
    throw new ProglogError(
      "SETTING_INVALID",
      `Cannot change ${field} by an update. A topic can grow with "proglog topic add-partitions" (TopicService.AddPartitions in the API)`,
      { metadata: { field } },
    );
  }
}

/** The catalogue has changed, its files have not yet. */
function outcomeUnknown(error: unknown): ProglogError {
  const known =
    error instanceof ProglogError
      ? error
      : new ProglogError(
          "INTERNAL",
          "An internal error occurred while the server was changing its topics",
        );
  return withOutcome(known, "unknown", error);
}
