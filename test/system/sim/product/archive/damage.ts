import type { ActorContext } from "../actor-context.ts";
import type { Damage, Holdings } from "./holdings.ts";
import type { ArchiveObject, ObjectKind } from "./objects.ts";

export type DamageTarget = ObjectKind | "topic" | "archive";

export const DAMAGE_TARGETS: readonly DamageTarget[] = [
  ...(["head", "part", "list of parts", "list of topics"] as const),
  ...(["topic", "archive"] as const),
];

const HOWS = [
  "changed",
  "changed",
  "truncated",
  "emptied",
  "deleted",
  "unreadable",
  "unreadable",
] as const;

/** Damages one object of a kind, or all objects of a topic or of the archive. */
export function injectDamage(
  world: ActorContext,
  holdings: Holdings,
  target: DamageTarget,
  wanted?: Damage["how"],
): void {
  const damaged = new Set(holdings.openDamage.map(({ key }) => key));
  const intact = holdings.objects.filter(({ key }) => !damaged.has(key));
  const chosen = choose(world, intact, target);
  if (chosen.length === 0) return;
  const how =
    wanted ?? world.pick(chosen.length > 1 ? (["emptied", "deleted", "deleted"] as const) : HOWS);
  const { objects, unreadable } = world.cluster.archives.storeOf(holdings.dir);
  for (const object of chosen) {
    const left = spoil(world, object.bytes, how);
    if (left === undefined) objects.delete(object.key);
    else objects.set(object.key, left);
    if (how === "unreadable") unreadable.add(left);
    holdings.damage.push({ ...object, how, left, timeUs: world.nowUs });
    world.trace(`${how} ${object.kind} ${holdings.dir}/${object.key}`);
  }
  // This includes the objects by which servers recognize their archive.
  if (target === "archive" && how === "deleted" && world.chance(0.7)) objects.clear();
  world.count(`archive: damaged ${target}`);
}

function choose(
  world: ActorContext,
  objects: ArchiveObject[],
  target: DamageTarget,
): ArchiveObject[] {
  if (target === "archive") return objects;
  const ofKind = objects.filter(({ kind }) => kind === (target === "topic" ? "head" : target));
  if (ofKind.length === 0) return [];
  const one = world.pick(ofKind);
  if (target === "topic") return objects.filter(({ topicId }) => topicId === one.topicId);
  // A restore rarely needs another head than the newest.
  const newest = ofKind.findLast(({ topicId }) => topicId === one.topicId) ?? one;
  return [world.chance(target === "part" ? 0.2 : 0.7) ? newest : one];
}

function spoil(world: ActorContext, bytes: Uint8Array, how: Damage["how"]): Uint8Array | undefined {
  if (how === "deleted") return undefined;
  if (how === "unreadable") return bytes.slice();
  const at = world.integer(0, bytes.length - 1);
  if (how !== "changed") return bytes.slice(0, how === "emptied" ? 0 : at);
  return Uint8Array.from(bytes, (byte, index) => (index === at ? byte ^ (1 << (at % 8)) : byte));
}
