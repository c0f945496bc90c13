import assert from "node:assert/strict";
import { createClient } from "@connectrpc/connect";
import type { Log } from "proglog";
import { createAdmin } from "proglog/admin";
import { ERASE_AUTO } from "../../../../../src/base/setting-definitions.ts";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { LogService } from "../../../../../src/gen/proglog/v1/log_service_pb.ts";
import { GROUP_FIELDS, TOPIC_FIELDS } from "../../../../../src/rpc/messages/setting-fields.ts";
import { isRunning } from "../../../../../src/testing/sim-machine.ts";
import { KEY_INDEX_OFF, KEY_INDEX_ON } from "../../../../../src/topics/definitions/settings.ts";
import { erasesKeys } from "../../../../../src/topics/state/erasure-point.ts";
import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { ARCHIVE_INTERVAL_MS, type Host } from "../cluster.ts";
import { proglog } from "../command-line.ts";
import { latestByKey } from "../compare.ts";
import { Entries } from "../entries.ts";
import {
  describe,
  dueErasure,
  type Entry,
  fromWire,
  type Moment,
  type TopicHistory,
} from "../history.ts";
import { expiringOf } from "../keys/deadlines.ts";
import { checkFiles, FILES_CHECKED } from "../keys/files.ts";
import { NESTED_KEYS } from "../keys/names.ts";
import { KeyReader } from "../keys/reader.ts";
import {
  COMPACTED_CHOICES,
  changesOf,
  drawGroup,
  drawKafkaConfigs,
  drawTopic,
  type GroupValues,
  TOPIC_CHOICES,
  type TopicChoices,
  type TopicValues,
  WITHOUT_KEY_FEATURES,
} from "../settings/draw.ts";
import { RemovalRules, SHORT_LAG_MS } from "../settings/rules.ts";
import { APPEND_BYTES_MAX, GROUP, TOPIC, Workload } from "../settings/workload.ts";
import { deleteTopic } from "../topics.ts";
import { SERVER_FAULTS } from "./faults.ts";

/** It is long enough for a new replica to become the leader before it has compacted or compressed its copy. */
export const MAINTENANCE_INTERVAL_MS = 4_000;

/** A topic is at rest when maintenance has changed nothing for this long. */
const REST_MS = SHORT_LAG_MS + ARCHIVE_INTERVAL_MS + 3 * MAINTENANCE_INTERVAL_MS;

const ROUND_COUNT = 2;

/**
 * Draws every setting of a topic and of its consumer group. Each round writes under a fault, changes settings, and lets the
 * topic come to rest. New replicas then become its leaders, and it is restored. Each must keep what the original kept.
 */
export const drawnSettings = ({ hasKeyFeatures }: { hasKeyFeatures: boolean }): Feature => ({
  counts: [
    ...["trimmed by size", "trimmed by age", "append refused by a setting"],
    ...["new replica has led", "compacted topic with a size limit copied"],
    ...["compressed topic with a size limit copied", "restored topic compared"],
    ...[FILES_CHECKED, "keys: listed", "keys: prefix read forwards", "keys: prefix read backwards"],
  ],
  create: (world) => new SettingsActor(world, hasKeyFeatures),
});

class SettingsActor implements Actor {
  readonly #world: ActorContext;
  readonly #host: Host;
  readonly #log: Log;
  readonly #rpc: ServerConnection;
  readonly #rules = new RemovalRules();
  readonly #workload: Workload;
  readonly #keyReader: KeyReader | undefined;
  #kafkaConfigs: string[];
  readonly #choices: TopicChoices;
  #settings: TopicValues;
  #group: GroupValues;

  constructor(world: ActorContext, hasKeyFeatures: boolean) {
    const { cluster, witness } = world;
    this.#world = world;
    this.#host = cluster.addHost("application");
    this.#log = this.#host.connect(cluster.administratorToken, {
      logger: { warn() {}, error() {} },
    });
    this.#rpc = this.#host.services(cluster.administratorToken);
    if (hasKeyFeatures) {
      world.keys = NESTED_KEYS;
      this.#keyReader = new KeyReader(world, this.#host);
    }
    this.#workload = new Workload(world, this.#log, this.#rules.paddings);
    this.#choices = {
      ...world.pick([TOPIC_CHOICES, COMPACTED_CHOICES]),
      ...(!hasKeyFeatures && WITHOUT_KEY_FEATURES),
    };
    this.#settings = drawTopic(world, this.#choices);
    this.#group = drawGroup(world, this.#settings);
    this.#kafkaConfigs = drawKafkaConfigs(world);
    witness.onTrimmed = (topic, moment) => this.#judgeTrim(topic, moment);
    witness.onRestored = (topic) => {
      const source =
        this.#partitions[topic.partition ?? 0] ?? assert.fail(`${topic} has no source`);
      topic.entries = new Entries(source.entries.all);
      topic.inheritRemovals(source, topic.now.nextOffset);
      if (
        topic.now.firstOffset > source.now.firstOffset ||
        topic.now.nextOffset !== source.now.nextOffset
      )
        world.report(`${topic} was restored with fewer offsets than ${source}`);
    };
  }

  get #partitions(): TopicHistory[] {
    return this.#world.witness.named(TOPIC);
  }

  async prepare(): Promise<void> {
    const { topics, groups } = this.#rpc;
    this.#note();
    const settings = TOPIC_FIELDS.toMessage(this.#settings);
    await this.#insist("create the topic", () =>
      topics.createTopic({ topic: TOPIC, settings, kafkaConfigs: this.#kafkaConfigs }),
    );
    await this.#insist("create the group", () =>
      groups.createGroup({
        ...groupOf(TOPIC),
        settings: GROUP_FIELDS.toMessage(withoutDefaultHold(this.#group)),
      }),
    );
  }

  async run(): Promise<void> {
    const world = this.#world;
    for (let round = 1; round <= ROUND_COUNT; round += 1) {
      // A limit that applies during the writes mostly removes the records before compaction can.
      if (world.chance(0.5)) await this.#update({ ...this.#settings, retentionBytes: 0 });
      await this.#write();
      await this.#compareAtRest();
      const retentionBytes = world.pick(this.#choices.retentionBytes);
      await this.#update(
        { ...drawTopic(world, this.#choices, this.#settings), retentionBytes },
        drawGroup(world, this.#settings, this.#group),
      );
      await this.#compareAtRest();
      await this.#rebuildReplicas();
      await this.#restore(`copy-${round}`);
    }
  }

  #note(): void {
    this.#world.trace(
      `settings ${JSON.stringify([this.#settings, this.#group, this.#kafkaConfigs])}`,
    );
    this.#rules.changed(this.#settings);
    this.#workload.recentGroups.push(this.#group);
  }

  #insist(what: string, call: () => Promise<unknown>): Promise<void> {
    const world = this.#world;
    return world.insist(what, async () => (await world.attempt(call)).failure?.message, true);
  }

  async #update(topic: TopicValues, group = this.#group): Promise<void> {
    const topicChanges = changesOf(this.#settings, topic);
    const groupChanges = changesOf(this.#group, group);
    // The codec is removed together with compression.
    if (topicChanges.compression === 0)
      this.#kafkaConfigs = this.#kafkaConfigs.filter((one) => !one.startsWith("compression.type="));
    [this.#settings, this.#group] = [topic, group];
    this.#note();
    if (Object.keys(topicChanges).length > 0) await this.#updateTopic(topicChanges);
    if (Object.keys(groupChanges).length === 0) return;
    const settings = GROUP_FIELDS.toMessage(withoutDefaultHold(groupChanges));
    const updateMask = GROUP_FIELDS.toUpdateMask(groupChanges, []);
    await this.#insist("update the group", () =>
      this.#rpc.groups.updateGroup({ ...groupOf(TOPIC), settings, updateMask }),
    );
  }

  #updateTopic(changes: Partial<TopicValues>): Promise<void> {
    // `auto` is an absent field, which only a mask can set.
    const needsMask = changes.eraseDeletedKeys === ERASE_AUTO;
    const request = {
      topic: TOPIC,
      settings: TOPIC_FIELDS.toMessage(changes),
      ...(needsMask && { updateMask: TOPIC_FIELDS.toUpdateMask(changes, []) }),
    };
    return this.#insist("update the topic", () => this.#rpc.topics.updateTopic(request));
  }

  /** Resolves when the group has finished all records. Its member may start late, so that it holds up retention. */
  async #write(): Promise<void> {
    const world = this.#world;
    const stop = new AbortController();
    this.#rules.isAtRest = false;
    const consuming = world
      .sleep(world.pick([0, REST_MS]))
      .then(() => this.#workload.consume(this.#group, stop.signal));
    const deletesKeys = this.#keyReader !== undefined;
    await Promise.all([this.#workload.write(this.#settings, deletesKeys), this.#injectFault()]);
    const admin = createAdmin(this.#log);
    const isBusy = (topic: TopicHistory) => {
      const { firstOffset, groups, logEndOffset } = topic.now;
      return (
        (groups.get(GROUP) ?? 0) < logEndOffset ||
        topic.between(firstOffset, logEndOffset).some((one) => topic.waits(one)) ||
        expiringOf(topic).some(({ ttlMs = 0 }) => ttlMs < REST_MS)
      );
    };
    while (this.#partitions.some(isBusy)) {
      await world.sleep(1_000);
      await world.attempt(() => admin.retryDeadLetters(TOPIC, GROUP, "all"));
    }
    stop.abort();
    await consuming;
    for (const topic of this.#partitions) {
      const [skipped] = this.#workload.unhandledBelow(topic, topic.now.nextOffset);
      if (skipped !== undefined) world.report(`The group has skipped ${describe(skipped)}`);
    }
  }

  async #injectFault(): Promise<void> {
    const world = this.#world;
    const [name, start] = world.pick(Object.entries(SERVER_FAULTS));
    await world.sleep(0, 3_000);
    world.trace(name);
    const repair = start(world);
    await world.sleep(100, 4_000);
    repair();
    while (!world.cluster.machines.every(isRunning)) await world.sleep(100);
  }

  #judgeTrim(topic: TopicHistory, moment: Moment): void {
    const world = this.#world;
    world.trace(`${topic} is trimmed to ${moment.firstOffset} of ${moment.nextOffset}`);
    // A restore may begin before its source does.
    const sourceStart = this.#partitions[topic.partition ?? 0]?.now.firstOffset ?? 0;
    const removed = topic.between(Math.max(sourceStart, topic.now.firstOffset), moment.firstOffset);
    const verdict = this.#rules.judgeTrim(topic, removed, moment);
    if (verdict === undefined) return;
    if ("problem" in verdict) world.report(`${topic} ${verdict.problem}`);
    else world.count(`trimmed by ${verdict.reason}`);
    const isHeld =
      topic.whole.name === TOPIC &&
      this.#workload.recentGroups.every(({ holdsRetention }) => holdsRetention === 1);
    const unhandled = isHeld ? this.#workload.unhandledBelow(topic, moment.firstOffset) : [];
    if (unhandled.length > 0) world.count("trimmed past a dead letter");
    const held = unhandled.find(({ offset }) => !topic.kept.has(offset));
    if (held) world.report(`${topic} has removed ${describe(held)}, which its group holds`);
  }

  async #rest(partitions: readonly TopicHistory[]): Promise<void> {
    const progress = () =>
      partitions
        .map(({ now }) => [now.firstOffset, now.compactedTo, now.erasedTo, now.logEndOffset])
        .join();
    for (let [last, quietMs] = [progress(), 0]; quietMs < REST_MS; last = progress()) {
      await this.#world.sleep(1_000);
      quietMs = progress() === last ? quietMs + 1_000 : 0;
    }
  }

  /** Checks that maintenance has removed neither too much nor too little. */
  async #compareAtRest(name = TOPIC): Promise<void> {
    const [world, rules] = [this.#world, this.#rules];
    const ofCopy = { retentionAgeMs: 0, retentionBytes: 0, compaction: 0 };
    const settings = { ...this.#settings, ...(name !== TOPIC && ofCopy) };
    const partitions = world.witness.named(name);
    await this.#rest(partitions);
    for (const topic of partitions) {
      const read = await this.#compare(topic);
      const uncompacted = rules.findUncompacted(topic, read, settings);
      if (uncompacted !== undefined)
        world.report(`${topic} has not compacted ${describe(uncompacted)}`);
      const excess = rules.excessBytes(read, settings, APPEND_BYTES_MAX);
      if (excess > 0) world.report(`${topic} keeps at least ${excess} bytes too many`);
      await this.#compareByKey(topic, read);
      await this.#keyReader?.inspect(topic, true);
      await this.#checkErased(topic, read);
    }
    const { topic } = await this.#rpc.topics.getTopic({ topic: name });
    const { group } = await this.#rpc.groups.getGroup(groupOf(name));
    const omitted = { partitions: 1, partitioning: 0, eraseDeletedKeys: ERASE_AUTO };
    assert.deepEqual({ ...omitted, ...TOPIC_FIELDS.read(topic?.settings) }, settings);
    assert.deepEqual(topic?.kafkaConfigs, this.#kafkaConfigs);
    assert.deepEqual(GROUP_FIELDS.read(group?.effectiveSettings), this.#group);
    rules.recent = [this.#settings];
    rules.isAtRest = true;
    this.#workload.recentGroups = [this.#group];
  }

  /** A look-up has the same result in every mode of the key index, and the replicas keep an index only if they should. */
  async #compareByKey(topic: TopicHistory, read: readonly Entry[]): Promise<void> {
    const world = this.#world;
    const { cluster } = world;
    // These keys are never replaced, but may expire.
    const wanted = [...latestByKey(read).values()].find(
      ({ key, isDeletion }) => key.startsWith("account-") && !isDeletion,
    );
    if (wanted !== undefined) {
      const request = { topic: topic.name, keys: [Buffer.from(wanted.key)] };
      await this.#insist(`look up ${describe(wanted)}`, async () => {
        const offset = (await this.#rpc.log.getLatest(request)).results[0]?.record?.offset;
        if (wanted.offset >= topic.now.firstOffset && offset !== BigInt(wanted.offset))
          world.report(`A look-up of ${describe(wanted)} in ${topic} has found offset ${offset}`);
      });
    }
    const { keyIndex } = this.#settings;
    if (keyIndex !== KEY_INDEX_ON && keyIndex !== KEY_INDEX_OFF) return;
    for (const machine of cluster.machines) {
      const replica = cluster.nodeOf(machine)?.work.replicas.get(topic.id)?.machine;
      if (replica === undefined) continue;
      // An erasure needs the index, and so does a topic that has ever had a deadline.
      const isNeeded = erasesKeys(replica.state) || replica.state.deadlines !== undefined;
      if (replica.keys.isWanted !== (keyIndex === KEY_INDEX_ON || isNeeded))
        world.report(`${machine.name} ignores the setting keyIndex of ${topic}`);
    }
  }

  /** No reader gets an erased record, and no file has one. With a short lag, every tombstone has erased its key. */
  async #checkErased(topic: TopicHistory, read: readonly Entry[]): Promise<void> {
    const erased = this.#settings.compactionMaxLagMs > 0 ? dueErasure(topic.now) : topic.now;
    const kept = read.find((one) => topic.mustBeErased(one, erased));
    if (kept !== undefined) this.#world.report(`${topic} has not erased ${describe(kept)}`);
    await checkFiles(this.#world, topic, erased);
  }

  /** Reads a partition from its leader, and checks that nothing is missing. */
  async #compare(topic: TopicHistory): Promise<Entry[]> {
    const world = this.#world;
    const readAll = async () => {
      const entries: Entry[] = [];
      const url = `http://${world.cluster.leaderOf(topic.name)?.address}`;
      const log = createClient(
        LogService,
        this.#host.connection(url, world.cluster.administratorToken).transport,
      );
      for (let offset = BigInt(topic.now.firstOffset); offset < topic.now.nextOffset;) {
        const response = await log.consume({
          topic: topic.name,
          start: { case: "offset", value: offset },
        });
        entries.push(
          ...response.records.map((one) => fromWire(one.offset, one.appendTimeUnixUs, one.record)),
        );
        offset = response.resumeOffset;
      }
      return entries;
    };
    for (; ; await world.sleep(300)) {
      const read = (await world.whileStable([topic], () => world.attempt(readAll)))?.value;
      if (read === undefined) continue;
      const loss = this.#rules.findLoss(topic, read, world.nowUs);
      if (loss !== undefined) world.report(`${topic} differs from its history: ${loss}`);
      return read;
    }
  }

  /** Removes all replicas but one, adds them again, and makes each new one the leader as early as possible. */
  async #rebuildReplicas(): Promise<void> {
    const world = this.#world;
    const { cluster } = world;
    const without = ({ id }: TopicHistory) =>
      cluster.machines.filter((one) => cluster.nodeOf(one)?.work.replicas.get(id) === undefined);
    await this.#updateTopic({ replicationFactor: 1 });
    while (this.#partitions.some((topic) => without(topic).length < 2)) await world.sleep(200);
    const added = this.#partitions.map((topic) => ({ topic, machines: without(topic) }));
    await this.#updateTopic({ replicationFactor: 3 });
    const leading = added.map(async ({ topic, machines }) => {
      for (const { nodeId: serverId = "", name } of machines) {
        await this.#insist(`let ${name} lead ${topic}`, () =>
          this.#rpc.cluster.transferLeadership({ topic: topic.name, serverId }),
        );
        world.trace(`${name} leads ${topic}`);
        await world.sleep(MAINTENANCE_INTERVAL_MS + 1_000);
        await this.#compare(topic);
        world.count("new replica has led");
      }
      const { compression, retentionBytes } = this.#settings;
      if (retentionBytes > 0 && topic.now.compactedTo > topic.now.firstOffset)
        world.count("compacted topic with a size limit copied");
      if (retentionBytes > 0 && compression === 1)
        world.count("compressed topic with a size limit copied");
    });
    await Promise.all([...leading, world.chance(0.3) && this.#injectFault()]);
    await this.#updateTopic({ replicationFactor: this.#settings.replicationFactor });
    await this.#compareAtRest();
  }

  async #restore(copy: string): Promise<void> {
    const world = this.#world;
    const run = async (...words: string[]) => {
      const { exitCode, messages } = await proglog(world, this.#host, words);
      assert.equal(exitCode, 0, messages);
    };
    const dir = world.pick([ARCHIVE_DIR, BACKUP_DIR]);
    if (dir === BACKUP_DIR) await run("backup", dir, TOPIC);
    await run("restore", dir, TOPIC, `--as=${copy}`);
    await this.#compareAtRest(copy);
    world.count("restored topic compared");
    await deleteTopic(world, this.#rpc, world.pick(world.witness.named(copy)));
  }
}

function groupOf(topic: string) {
  return { topic, group: GROUP };
}

/** A group that is to hold retention gets that by default: when it is created, or when the setting is cleared. */
function withoutDefaultHold(values: Partial<GroupValues>): Partial<GroupValues> {
  const { holdsRetention, ...others } = values;
  return holdsRetention === 1 ? others : values;
}
