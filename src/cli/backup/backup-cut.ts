/* The consistent cut of `proglog backup` (ADR 63). */
import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { ArchivedCut } from "../../archive/cuts/archived-cuts.ts";
import { findUncovered, hasTransactions, isTransactional } from "../../archive/cuts/cut-choice.ts";
import { findInexact } from "../../archive/cuts/cut-plan.ts";
import { CutWriter } from "../../archive/cuts/cut-writer.ts";
import { archivedTopicIds } from "../../archive/format/archived-topics.ts";
import { type ArchivedTopic, PartitionArchive } from "../../archive/format/partition-archive.ts";
import { CONCURRENT_PARTITIONS_MAX } from "../../archive/format/partitioned-topics.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import { type BackedUpPartition, backUpTopic } from "../../archive/upload.ts";
import { decodeWith } from "../../base/codec.ts";
import { EXIT } from "../../base/command-errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { topicOfName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { printNames } from "../../base/text.ts";
import { SystemClock } from "../../platform/runtime.ts";
import {
  type CutPartition,
  type CutState,
  NOTHING_OMITTED,
  type PieceRequest,
  TAKEN_CUT,
  type TakenCut,
} from "../../topics/transactions/cut.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { endingOf } from "../errors.ts";
import type { ServerConnection } from "../server-connection.ts";
import { printTime } from "../time.ts";
import { remoteTopic, repeating } from "./backup-client.ts";
import type { BackupRetention } from "./backup-retention.ts";

/** A cut lacks the partitions that have no leader, so the attempts span an election. */
const ATTEMPTS_MAX = 6;
const RETRY_MS = 1_000;
const POLL_MS = 200;

/** The longest list of a request. With more arguments, the servers keep the states of all topics. */
const NAMED_TOPICS_MAX = 1_000;

interface CutOptions {
  /** The topics and partitions that the arguments name. Empty for all topics. */
  readonly given: readonly string[];
  readonly retention: BackupRetention;
  readonly withoutList: boolean;
  /** How long to wait for open transactions that hold back records of the cut. */
  readonly cutTimeoutMs: number;
}

/** Saves topics. @returns the partitions that it has saved */
type SaveTopics = (names: readonly string[]) => Promise<readonly BackedUpPartition[]>;

/** Call {@link begin} before the topics are saved, and {@link finish} afterwards. */
export class BackupCut {
  readonly #server: ServerConnection;
  readonly #store: ArchiveStore;
  readonly #options: CutOptions;
  readonly #context: CommandContext;
  readonly #clock = new SystemClock();
  #cut: ArchivedCut | undefined;

  constructor(
    server: ServerConnection,
    store: ArchiveStore,
    options: CutOptions,
    context: CommandContext,
  ) {
    this.#server = server;
    this.#store = store;
    this.#options = options;
    this.#context = context;
  }

  /** A failure must not keep the records from being saved. {@link finish} tries again, and reports it. */
  async begin(): Promise<void> {
    this.#cut = await this.#take(0).catch(() => undefined);
  }

  /** Makes sure that the archive can restore a cut of this backup, and reports the result. */
  async finish(saved: readonly BackedUpPartition[], save: SaveTopics): Promise<void> {
    const context = this.#context;
    if (!saved.some(({ transactions }) => transactions !== undefined)) return;
    try {
      context.say(await this.#complete([...saved], save));
    } catch (thrown) {
      if (context.interrupted.aborted) throw thrown;
      context.say(this.#fail(endingOf(thrown).lines.join("\n")));
    }
  }

  async #complete(saved: BackedUpPartition[], save: SaveTopics): Promise<string> {
    const endMs = this.#clock.monotonicMs() + this.#options.cutTimeoutMs;
    for (let attempt = 1; ; attempt += 1) {
      const cut = (attempt === 1 && this.#cut) || (await this.#take());
      if (cut === undefined)
        return "The backup has no consistent cut, so a restore may split transactions";
      // The cut may have partitions that were created or deleted during the backup. After a failure, it is not worth more time.
      const hasFailed = this.#context.exitCode !== EXIT.fine;
      const names = this.#findUnsaved(cut, saved).map(({ name }) => topicOfName(name));
      if (!hasFailed) saved.push(...(await save([...new Set(names)])));
      const unsaved = this.#findUnsaved(cut, saved);
      const partitions = await this.#describe(saved, cut);
      const unavailable = [
        ...findUncovered(cut, partitions).filter(
          ({ topicId }) => cut.endOffsetOf(topicId) === undefined,
        ),
        ...(hasFailed ? [] : unsaved),
      ];
      let problem: string | undefined =
        `These were unavailable, or wait for an unavailable coordinator: ${printNames(unavailable)}`;
      if (unavailable.length === 0) {
        const held = await this.#catchUp(cut, partitions, endMs);
        if (held.length > 0)
          return `The consistent cut ${cut.number} is incomplete, because open transactions hold back records of ${printNames(held)}. The next backup completes it. Until then, a restore uses an earlier cut, if there is one. To wait longer, raise --cut-timeout`;
        problem = await this.#findFlaw(cut, partitions);
      }
      if (problem === undefined)
        return `Saved the consistent cut ${cut.number} of ${printTime(cut.stored.timeUs)}${hasFailed ? ". A restore that includes a partition that was not saved may need an earlier cut" : ""}`;
      if (attempt === ATTEMPTS_MAX) return this.#fail(problem);
      await pause(this.#clock, RETRY_MS, this.#context.interrupted);
    }
  }

  #findUnsaved(cut: ArchivedCut, saved: readonly BackedUpPartition[]) {
    const ids = new Set(saved.map(({ topicId }) => topicId));
    return cut.members.filter(({ id, objects }) => objects !== undefined && !ids.has(id));
  }

  #fail(why: string): string {
    if (this.#context.exitCode === EXIT.fine) this.#context.exitCode = EXIT.failed;
    return `The backup has no consistent cut of its transactions. ${why}`;
  }

  /** @returns undefined if the topics have had no transactions */
  async #take(retryMs?: number): Promise<ArchivedCut | undefined> {
    const { given } = this.#options;
    const repeat = repeating(this.#server.transport, this.#server.callOptions, retryMs);
    const topics = given.length > NAMED_TOPICS_MAX ? [] : [...given];
    const response = await repeat((client) => client.takeCut({ topics }));
    if (response.cut.length === 0) return undefined;
    const taken = decodeWith(TAKEN_CUT, response.cut);
    const isWanted = ({ name }: { readonly name: string }) =>
      given.length === 0 || given.includes(name) || given.includes(topicOfName(name));
    if (!taken.partitions.some((one) => one.lastUseUs > 0 && isWanted(one))) return undefined;
    const read = async ({ cutId, nodeId, name, position }: PieceRequest) => {
      const request = {
        topic: name,
        cutId: BigInt(cutId),
        serverId: nodeId,
        position: BigInt(position),
      };
      const { totalBytes, piece } = await repeat((client) => client.readCut(request));
      return totalBytes === 0n ? undefined : { totalBytes: Number(totalBytes), bytes: piece };
    };
    const archivedIds = new Set(await archivedTopicIds(this.#store, taken.clusterId));
    const deletedIds = await this.#findDeleted(taken, archivedIds);
    const captureOptional = async (one: CutPartition) =>
      one.logEndOffset === 0 || archivedIds.has(one.id) ? undefined : await this.#capturePlain(one);
    const writer = new CutWriter(this.#store, { read });
    return await writer.write({ ...taken, deletedIds }, isWanted, captureOptional);
  }

  /** See `CutMember.isOptional`. @returns undefined if the partition has had a transaction by now, or is unavailable */
  async #capturePlain({ id, name }: CutPartition): Promise<CutState | undefined> {
    const { transport, callOptions } = this.#server;
    // The backup of the partition reports a failure.
    const captured = await remoteTopic(transport, name, callOptions, BigInt(id))
      .capture()
      .catch(() => undefined);
    if (captured === undefined || captured.transactions !== undefined) return undefined;
    const { timeUs, startOffset, nextOffset, topicsMade, state } = captured;
    return { timeUs, startOffset, nextOffset, topicsMade, state, omitted: NOTHING_OMITTED };
  }

  /** See `StoredCut.deletedIds`. A cut also omits the partitions that are unavailable, or that the caller may not read. */
  async #findDeleted(
    { clusterId, nextTopicId, partitions }: TakenCut,
    archivedIds: ReadonlySet<number>,
  ): Promise<number[]> {
    const present = new Set(partitions.map(({ id }) => id));
    const absentIds = [...archivedIds].filter((id) => id < nextTopicId && !present.has(id));
    const listed = absentIds.length === 0 ? [] : await this.#server.listTopics();
    const createTimes = new Map(listed.map(({ name, createTime }) => [name, createTime]));
    const isDeleted = async ({ name, createTimeUs }: ArchivedTopic) => {
      const topic = topicOfName(name);
      const listedTime = createTimes.get(topic);
      // A higher ID would not prove that the topic was created again, because it also gets one when it grows.
      if (listedTime !== undefined)
        return (
          createTimeUs !== undefined && timestampMs(listedTime) > Math.ceil(createTimeUs / 1_000)
        );
      return await this.#server.topics.getTopic({ topic }).then(
        () => false,
        (thrown) => failureOf(thrown).reason === "TOPIC_NOT_FOUND",
      );
    };
    const deletedIds: number[] = [];
    await forEachOf(absentIds, CONCURRENT_PARTITIONS_MAX, async (id) => {
      const partition = await PartitionArchive.describe(this.#store, clusterId, id);
      if (partition && hasTransactions(partition) && (await isDeleted(partition)))
        deletedIds.push(id);
    });
    return deletedIds;
  }

  /** The archived partitions that the cut concerns. */
  async #describe(saved: readonly BackedUpPartition[], cut: ArchivedCut): Promise<ArchivedTopic[]> {
    const partitions: ArchivedTopic[] = [];
    for (const { clusterId, topicId, transactions } of new Map(
      saved.map((one) => [one.topicId, one]),
    ).values()) {
      if (transactions === undefined && cut.member(topicId) === undefined) continue;
      const partition = await PartitionArchive.describe(this.#store, clusterId, topicId);
      if (partition !== undefined) partitions.push(partition);
    }
    return partitions;
  }

  /** Saves the records of the cut that the archive lacks. @returns the partitions whose records are still held back */
  async #catchUp(cut: ArchivedCut, partitions: readonly ArchivedTopic[], endMs: number) {
    const { transport, callOptions } = this.#server;
    const held: ArchivedTopic[] = [];
    await forEachOf(
      findUncovered(cut, partitions),
      CONCURRENT_PARTITIONS_MAX,
      async (partition) => {
        const source = remoteTopic(
          transport,
          partition.name,
          callOptions,
          BigInt(partition.topicId),
        );
        const endOffset = cut.endOffsetOf(partition.topicId) ?? 0;
        for (
          let delayMs = POLL_MS;
          (await source.capture()).nextOffset < endOffset;
          delayMs = RETRY_MS
        ) {
          if (this.#clock.monotonicMs() >= endMs) return void held.push(partition);
          await pause(this.#clock, delayMs, this.#context.interrupted);
        }
        const { retention, withoutList } = this.#options;
        await backUpTopic(this.#store, source, retention, undefined, { withoutList });
      },
    );
    return held;
  }

  async #findFlaw(
    cut: ArchivedCut,
    partitions: readonly ArchivedTopic[],
  ): Promise<string | undefined> {
    const late = partitions
      .filter((partition) => isTransactional(cut, partition))
      .find(({ topicId }) => cut.member(topicId)?.objects === undefined);
    if (late !== undefined) return `Transactions began to use ${late.name} after the cut`;
    return await findInexact(this.#store, cut, partitions);
  }
}
