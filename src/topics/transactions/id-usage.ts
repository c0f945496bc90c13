import { assert } from "../../base/errors.ts";
import { APPLICATION_SLOTS, applicationSlotOf, type TransactionalId } from "./id-store.ts";

/* These sizes decide whether a command is refused, so changing one needs a feature level. */
/** As an object: the memory of an ID and of each of its topics beside their texts, and that of each open partition. */
const ID_BYTES = 768;
const TOPIC_BYTES = 96;
const PARTITION_BYTES = 16;
/** As a record: the same, and the factor for the spare room and the index of `IdStore`. */
const PACKED_ID_BYTES = 76;
const PACKED_TOPIC_BYTES = 3;
const PACKED_FACTOR = 1.3;
/** The memory of an owner's counters beside its name. */
const OWNER_BYTES = 192;

/** What some transactional IDs count. */
export class IdUse {
  idleCount = 0;
  /** All of them as records. An open one is included, so that it has room when its transaction ends. */
  packedBytes = 0;
  /** The open ones as objects. */
  openBytes = 0;
  /** All of them as objects, for the commands of feature levels 15 to 18. */
  objectBytes = 0;
}

const UNUSED: Readonly<IdUse> = new IdUse();

/** The memory of the transactional IDs in total, by owner and by application. It is derived from them, and not stored. */
export class IdUsage {
  readonly total = new IdUse();
  readonly #owners = new Map<string, IdUse>();
  /** Their packed bytes. Only the coordinator's partition allocates it. */
  #applications: Uint32Array | undefined;

  get applicationBytesMax(): number {
    let most = 0;
    for (let slot = 0; slot < APPLICATION_SLOTS; slot += 1)
      most = Math.max(most, this.bytesOfApplication(slot));
    return most;
  }

  ofOwner(owner: string): Readonly<IdUse> {
    return this.#owners.get(owner) ?? UNUSED;
  }

  bytesOfApplication(slot: number): number {
    return this.#applications?.[slot] ?? 0;
  }

  largestOwner(measure: keyof IdUse): string {
    let [largest, most] = ["", 0];
    // The order of this map differs between replicas, so names break ties.
    for (const [owner, use] of this.#owners) {
      if (use[measure] > most || (use[measure] === most && owner < largest))
        [largest, most] = [owner, use[measure]];
    }
    return largest;
  }

  count(id: TransactionalId, sign: 1 | -1): void {
    const ofOwner = this.#owners.get(id.owner) ?? new IdUse();
    const [objectBytes, packedBytes] = [sign * objectBytesOf(id), sign * packedBytesOf(id)];
    for (const use of [ofOwner, this.total]) {
      use.objectBytes += objectBytes;
      use.packedBytes += packedBytes;
      if (id.open === undefined) use.idleCount += sign;
      else use.openBytes += objectBytes;
    }
    assert(
      ofOwner.openBytes >= 0 && ofOwner.openBytes <= ofOwner.objectBytes,
      "One caller has %s bytes of open IDs and %s bytes of IDs",
      ofOwner.openBytes,
      ofOwner.objectBytes,
    );
    const slot = applicationSlotOf(id);
    this.#applications ??= new Uint32Array(APPLICATION_SLOTS);
    this.#applications[slot] = this.bytesOfApplication(slot) + packedBytes;
    const ownerCount = this.#owners.size;
    if (ofOwner.objectBytes === 0) this.#owners.delete(id.owner);
    else this.#owners.set(id.owner, ofOwner);
    this.total.packedBytes +=
      (this.#owners.size - ownerCount) * (OWNER_BYTES + 2 * id.owner.length);
  }
}

export function objectBytesOf({ name, open, owner, scope, topics }: TransactionalId): number {
  let bytes = ID_BYTES + 2 * (name.length + owner.length) + scope.length;
  for (const { topic } of topics) bytes += TOPIC_BYTES + topic.length;
  return bytes + (open?.partitionIds.length ?? 0) * PARTITION_BYTES;
}

export function packedBytesOf({ name, owner, scope, topics }: TransactionalId): number {
  let bytes = PACKED_ID_BYTES + Buffer.byteLength(name) + Buffer.byteLength(owner) + scope.length;
  for (const { topic } of topics) bytes += PACKED_TOPIC_BYTES + topic.length;
  return Math.ceil(PACKED_FACTOR * bytes);
}
