import type { ActorContext } from "../actor-context.ts";
import type { TopicHistory } from "../history.ts";
import { type ArchiveObject, describeObjects, readHead } from "./objects.ts";

/** The product has told an operator that an archive has everything that these topics had at `fromUs`. */
export interface Assurance {
  readonly fromUs: number;
  /** When it said so. */
  readonly byUs: number;
  readonly topics: readonly TopicHistory[];
  /** It includes the list of topics, and the tokens. */
  readonly isOfAll: boolean;
}

/** An object as it was before the model damaged it. */
export interface Damage extends ArchiveObject {
  readonly how: "changed" | "truncated" | "emptied" | "deleted" | "unreadable";
  readonly timeUs: number;
  /** The object as it was left. */
  readonly left: Uint8Array | undefined;
}

/** The model's ledger of one archive: what it must contain, and what was done to it. */
export class Holdings {
  readonly dir: string;
  readonly assurances: Assurance[] = [];
  readonly damage: Damage[] = [];
  /** The time of the copy, if this is one. Nothing that happened later can be in it. */
  copiedUs = Number.POSITIVE_INFINITY;
  readonly #world: ActorContext;

  constructor(world: ActorContext, dir: string) {
    this.#world = world;
    this.dir = dir;
  }

  /** Copies the archive in one instant. That is what remains when all servers are lost now. */
  copyTo(dir: string): Holdings {
    this.#world.cluster.archives.copy(this.dir, dir);
    const copy = new Holdings(this.#world, dir);
    copy.assurances.push(...this.assurances);
    copy.damage.push(...this.damage);
    copy.copiedUs = Math.min(this.copiedUs, this.#world.nowUs);
    return copy;
  }

  /** The damage that nothing has replaced or cleaned up. */
  get openDamage(): Damage[] {
    const objects = this.#world.cluster.archives.objectsOf(this.dir);
    return this.damage.filter(({ key, left }) => objects.get(key) === left);
  }

  /** Whether a repair has stored a copy of the object. */
  hasCopy({ key }: Damage): boolean {
    const keys = this.#world.cluster.archives.objectsOf(this.dir).keys();
    return [...keys].some((other) => other.startsWith(`${key}-`));
  }

  /** The objects that exist, with the bytes that they had before any damage. */
  get objects(): ArchiveObject[] {
    const objects = new Map(this.#world.cluster.archives.objectsOf(this.dir));
    for (const { key, bytes, left } of this.openDamage)
      if (left !== undefined) objects.set(key, bytes);
    return describeObjects(objects);
  }

  /** The end of each topic according to its newest head, by ID. A restore can see that this head exists, even if it is damaged. */
  writtenEnds(): Map<number, number> {
    const heads = this.objects.filter(({ kind }) => kind === "head");
    const ends = new Map<number, number>();
    for (const [id, head] of new Map(heads.map((one) => [one.topicId ?? 0, one]))) {
      const { state } = readHead(head);
      if (state !== undefined) ends.set(id, state.nextOffset);
    }
    return ends;
  }

  /**
   * The assurances that still bind a restore of this topic. An archive that has lost its newest heads equals an older
   * one, so those from before such damage do not.
   */
  assurancesOf(topic: TopicHistory): Assurance[] {
    const damage = this.damage.findLast(
      ({ kind, topicId }) => kind === "head" && topicId === topic.id,
    );
    return this.assurances.filter(
      ({ topics, fromUs }) => topics.includes(topic) && fromUs > (damage?.timeUs ?? 0),
    );
  }

  /** As {@link assurancesOf}, for the list of topics and the tokens. */
  get assurancesOfAll(): Assurance[] {
    const loss = this.damage.findLast(
      ({ kind, how }) => kind === "list of topics" && how === "deleted",
    );
    return this.assurances.filter(({ isOfAll, fromUs }) => isOfAll && fromUs > (loss?.timeUs ?? 0));
  }
}
