/* The life of the seeds on this server: who waits for one, and when it is deleted (ADR 109). `storage/seed.ts` has their files. */

import { isFatal } from "../../base/errors.ts";
import { generationOf } from "../../base/generations.ts";
import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import type { CatalogueState } from "../../metadata/catalogue-state.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { placeOn } from "../../metadata/members.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";
import { parseSeedDirName, type SeedName, seedDir, TOPICS_DIR } from "../../storage/layout.ts";
import { hasSeed } from "../../storage/seed.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import type { SeedPause } from "../../topics/replica/seed-pause.ts";
import type { NodeContext } from "../context.ts";
import { syncDirectory } from "./replica-files.ts";

const RETRY_MS = 500;

interface Parent {
  readonly partitionId: number;
  readonly isStopped: boolean;
  readonly machine: PartitionMachine;
  checkpoint(): Promise<boolean>;
}

/** The replicas of this server. */
interface Replicas {
  get(partitionId: number): { readonly machine: PartitionMachine } | undefined;
  isHere(partitionId: number): boolean;
  createChildren(): void;
}

/** The split that has created this partition. Undefined for any other partition. */
export function splitOfChild({ name, generations = [] }: CatalogueEntry) {
  const { topic = "", partition = 0 } = parsePartitionName(name) ?? {};
  const generation = generationOf(generations, partition);
  const before = generation && generations[generations.indexOf(generation) - 1];
  if (!generation?.isSplit || before === undefined) return undefined;
  return { topic, parent: partition % before.partitionCount, count: generation.partitionCount };
}

/** Writes the checkpoint that ends the pause. While the disk is full, the replica waits and refuses commands. */
export async function saveSeed(
  { clock, errors }: NodeContext,
  parent: Parent,
  seedPause: SeedPause,
): Promise<void> {
  const { ended } = seedPause;
  const isDue = () => seedPause.ended === ended && !parent.isStopped;
  try {
    while (isDue()) {
      seedPause.isDiskFull = false;
      await parent.checkpoint();
      if (!isDue()) return;
      seedPause.isDiskFull = true;
      await pause(clock, RETRY_MS);
    }
  } catch (error) {
    // The checkpoint has reported it, which stops the replica.
    errors.reportBug(error, parent.partitionId);
  }
}

export class Seeds {
  readonly #context: NodeContext;
  readonly #catalogue: CatalogueState;
  readonly #replicas: Replicas;
  /** False only if the disk has no seed. */
  #mayExist = true;
  #sweeping: Promise<void> | undefined;
  #hasWarned = false;

  constructor(context: NodeContext, catalogue: CatalogueState, replicas: Replicas) {
    this.#context = context;
    this.#catalogue = catalogue;
    this.#replicas = replicas;
  }

  /** Call it for every replica that is opened. */
  follow({ machine: { seedPause, state } }: Parent): void {
    this.#mayExist ||= state.lineage !== undefined;
    if (seedPause === undefined) return;
    seedPause.onEnd = () => {
      this.#mayExist = true;
      this.#replicas.createChildren();
    };
  }

  /**
   * Finds the seed of a replica that is to be created. A child waits while its parent here may still make one, even if that is
   * out of service: it may have the only copy. A child that begins without a seed has no members, so it cannot lead.
   *
   * @returns undefined if the replica begins without records
   */
  async find(entry: CatalogueEntry): Promise<SeedName | "later" | undefined> {
    const split = splitOfChild(entry);
    if (split === undefined || !this.#needsSeed(entry)) return undefined;
    const parent = this.#catalogue.partitionsOf(split.topic)[split.parent];
    if (parent === undefined) return "later";
    const seed = { partitionId: parent.id, count: split.count };
    const { fs, server } = this.#context;
    const isExpected = this.#replicas.isHere(parent.id) || placeOn(parent, server.nodeId);
    const mayCome = isExpected && !this.#hasPassed(seed);
    if (await hasSeed(fs, seed)) return seed;
    if (!mayCome) return undefined;
    // The parent may have finished the seed during the look at the disk.
    return this.#hasPassed(seed) ? await this.find(entry) : "later";
  }

  /** Whether the partition's replica here is one of its first, and has not been created. */
  #needsSeed(child: CatalogueEntry): boolean {
    const { journal, server } = this.#context;
    const { replicaId } = placeOn(child, server.nodeId) ?? {};
    const first = child.initial.find((place) => place.replicaId === replicaId);
    return first !== undefined && journal.replica(first.replicaId) === undefined;
  }

  /** Whether the parent here has made the seed, or has skipped the split by a snapshot. */
  #hasPassed({ partitionId, count }: SeedName): boolean {
    const { state, seedPause } = this.#replicas.get(partitionId)?.machine ?? {};
    return (state?.lineage?.splits.at(-1)?.count ?? 0) >= count && seedPause?.seed?.count !== count;
  }

  /** Whether a seed on this server may have records of the topic that this partition belongs to. */
  async hasAnyOf(partition: CatalogueEntry): Promise<boolean> {
    const ids = this.#catalogue.partitionsOf(topicOfName(partition.name)).map(({ id }) => id);
    return (await this.#list()).some(({ partitionId }) => ids.includes(partitionId));
  }

  async #list(): Promise<SeedName[]> {
    const { fs } = this.#context;
    const names = await namingPlatformErrors("list the topics", () => fs.list(TOPICS_DIR));
    return names.flatMap((name) => parseSeedDirName(name) ?? []);
  }

  /** Deletes the seeds that no child needs. The catalogue must have been up to date since the start. It does not reject. */
  sweep(): Promise<void> {
    if (!this.#mayExist) return Promise.resolve();
    this.#sweeping ??= this.#sweep()
      .catch((error) => {
        const { listener, logger } = this.#context;
        this.#mayExist = true;
        if (isFatal(error)) listener.failed(error);
        else if (!this.#hasWarned) logger.warn("Failed to delete the seed of a split", {}, error);
        this.#hasWarned = true;
      })
      .finally(() => {
        this.#sweeping = undefined;
      });
    return this.#sweeping;
  }

  async #sweep(): Promise<void> {
    const { fs } = this.#context;
    this.#mayExist = false;
    for (const seed of await this.#list()) {
      this.#mayExist = true;
      if (this.#isNeeded(seed)) continue;
      const dir = seedDir(seed);
      await namingPlatformErrors(`delete the directory "${dir}"`, () => fs.removeDir(dir));
      await syncDirectory(fs, TOPICS_DIR);
    }
  }

  #isNeeded(seed: SeedName): boolean {
    const { partitionId, count, replicaId } = seed;
    if (replicaId !== undefined)
      return this.#context.journal.replica(replicaId) !== undefined && !this.#hasPassed(seed);
    const parent = this.#catalogue.byId(partitionId);
    if (parent === undefined) return !this.#catalogue.wasGiven(partitionId);
    const { topic = parent.name, partition = 0 } = parsePartitionName(parent.name) ?? {};
    const partitions = this.#catalogue.partitionsOf(topic);
    // The catalogue here has yet to learn of the children.
    if (partitions.length < count) return true;
    return partitions.some((child) => {
      const split = splitOfChild(child);
      return split?.count === count && split.parent === partition && this.#needsSeed(child);
    });
  }
}
