import { hasReason } from "../../base/errors.ts";
import { archivedTopicIds } from "../format/archived-topics.ts";
import { readHashed } from "../format/hashed-objects.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { type CheckOptions, type Damage, whyOf } from "../verifying/verify.ts";
import { ArchivedCut, type CutMember, cutHeads, statesDirectory } from "./archived-cuts.ts";

export interface CutCheckOptions extends CheckOptions {
  /** Reads every object. Otherwise only those that a listing does not show with the right size are read. */
  readonly isFull: boolean;
  /** Selects the partitions whose objects are checked. Default: all. */
  readonly isWanted?: (partition: Pick<CutMember, "name">) => boolean;
}

export type CutDamage = Pick<Damage, "kind" | "key" | "why">;

/** Finds damage in the heads and states of cuts. It never writes. */
export class CutCheck {
  readonly #store: ArchiveStore;
  readonly #clusterId: string;
  readonly #options: CutCheckOptions;
  /** The sizes of the objects that need not be read, by key. */
  readonly #sizes = new Map<string, number>();

  private constructor(store: ArchiveStore, clusterId: string, options: CutCheckOptions) {
    this.#store = store;
    this.#clusterId = clusterId;
    this.#options = options;
  }

  /** @throws what the store throws, and never ARCHIVE_DAMAGED, as all methods */
  static async open(
    store: ArchiveStore,
    clusterId: string,
    options: CutCheckOptions,
  ): Promise<CutCheck> {
    const check = new CutCheck(store, clusterId, options);
    if (options.isFull) return check;
    for await (const { key, bytes } of store.list(statesDirectory(clusterId)))
      check.#sizes.set(key, bytes);
    return check;
  }

  /** @returns neither a cut nor damage if the archive has no such head */
  async check(
    number: number,
  ): Promise<{ readonly cut?: ArchivedCut; readonly damage: readonly CutDamage[] }> {
    const heads = cutHeads(this.#store, this.#clusterId);
    try {
      const stored = await heads.find(number);
      if (stored === undefined) return { damage: [] };
      const cut = new ArchivedCut(this.#store, this.#clusterId, number, stored);
      const damage = await this.#checkStates(cut);
      // The cleanup deletes a head before its objects.
      const hasExpired = damage.length > 0 && (await heads.find(number)) === undefined;
      return hasExpired ? { damage: [] } : { cut, damage };
    } catch (error) {
      return { damage: [damageOf("head", error)] };
    }
  }

  async #checkStates(cut: ArchivedCut): Promise<CutDamage[]> {
    const { isWanted = () => true, onRead } = this.#options;
    const suspects: (readonly [topicId: number, CutDamage])[] = [];
    for (const { id, objects = [] } of cut.stored.members.filter(isWanted)) {
      for (const object of objects) {
        const [key, bytes] = [cut.keyOf(object), object[1]];
        if (this.#sizes.get(key) === bytes) continue;
        await readHashed(this.#store, key, bytes).then(
          () => this.#sizes.set(key, bytes),
          (error) => suspects.push([id, damageOf("state", error)]),
        );
        await onRead?.(bytes);
      }
    }
    if (suspects.length === 0) return [];
    // The states of a deleted topic expire with its archive.
    const topicIds = new Set(await archivedTopicIds(this.#store, this.#clusterId));
    return suspects.flatMap(([id, damage]) => (topicIds.has(id) ? damage : []));
  }
}

function damageOf(kind: Damage["kind"], error: unknown): CutDamage {
  if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
  return { kind, key: `${error.metadata["key"]}`, why: whyOf(error) };
}
