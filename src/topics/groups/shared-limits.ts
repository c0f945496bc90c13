import { GROUP_SETTINGS } from "../../base/setting-definitions.ts";
import {
  type EffectiveGroupSettings,
  effectiveGroupSettings,
  type GroupSettings,
} from "../definitions/settings.ts";
import type { GroupState } from "./state.ts";

interface Group {
  readonly name: string;
  readonly settings: GroupSettings;
  readonly state: GroupState;
}

export const GROUPS_MAX = 1_000;

/** Below feature level 9, a topic must stay within these limits on its groups and on the sums of their settings. */
export const RESERVED_MAX = {
  groups: 100,
  max_aside_records: 100_000,
  max_keys_behind: 1_000_000,
} as const;

/** What all consumer groups of a topic may hold together. */
export const SHARED_MAX = { records: 100_000, keysBehind: 1_000_000, members: 100_000 } as const;

/** What each consumer group may still hold once that has been reached. */
export const SHARE = { openMax: 100, deadLettersMax: 50, keysBehindMax: 500, members: 20 } as const;

type Usage = Record<keyof typeof SHARED_MAX, number>;

const RESOURCES = Object.keys(SHARED_MAX) as readonly (keyof Usage)[];
const UNUSED: Readonly<Usage> = { records: 0, keysBehind: 0, members: 0 };

/** Returns the first of {@link RESERVED_MAX} that consumer groups with these settings exceed. */
export function exceededBy(
  all: readonly EffectiveGroupSettings[],
): keyof typeof RESERVED_MAX | undefined {
  const sumOf = (name: "deadLettersMax" | "keysBehindMax") =>
    all.reduce((sum, one) => sum + one[name], 0);
  if (all.length > RESERVED_MAX.groups) return "groups";
  if (sumOf("deadLettersMax") > RESERVED_MAX.max_aside_records) return "max_aside_records";
  return sumOf("keysBehindMax") > RESERVED_MAX.max_keys_behind ? "max_keys_behind" : undefined;
}

/**
 * Bounds the state of a topic's consumer groups, and thereby the size of its snapshot.
 *
 * If their settings stay within {@link RESERVED_MAX}, the settings alone bound it. Otherwise the topic is
 * *oversubscribed*, and what the groups actually hold is counted. While a total is at {@link SHARED_MAX}, the
 * corresponding limits of every group are lowered to its {@link SHARE}. The groups that hold more then stop growing, and
 * the others continue.
 *
 * Invariant: the limits depend only on the current state and not on its history, so they need not be saved.
 */
export class SharedLimits {
  isOversubscribed = false;
  /** Rises whenever the limits may have changed. */
  revision = 0;
  readonly #counted = new Map<string, Readonly<Usage>>();
  #total: Usage = { ...UNUSED };
  /** For each resource, whether the limits are lowered. */
  #isScarce = { records: false, keysBehind: false, members: false };

  /** Counts everything again. Call it when a consumer group was added or deleted, or its settings have changed. */
  reset(groups: ReadonlyMap<string, Group>): void {
    const all = Array.from(groups.values(), ({ settings }) => effectiveGroupSettings(settings));
    this.isOversubscribed = exceededBy(all) !== undefined;
    this.#counted.clear();
    this.#total = { ...UNUSED };
    for (const group of groups.values()) this.count(group);
    this.#setLimits(groups);
  }

  /** Notes what a consumer group holds after a change. */
  count({ name, state }: Group): void {
    if (!this.isOversubscribed) return;
    const records = state.inFlight + state.waiting + state.unpackedLetters.size;
    const usage = { records, keysBehind: state.behind, members: state.members.size };
    const before = this.#counted.get(name) ?? UNUSED;
    for (const resource of RESOURCES) this.#total[resource] += usage[resource] - before[resource];
    this.#counted.set(name, usage);
  }

  /** Lowers or restores the limits if a total has crossed its maximum. Call it at the end of each command. */
  update(groups: ReadonlyMap<string, Group>): void {
    if (!this.isOversubscribed) return;
    const hasCrossed = RESOURCES.some((name) => this.#isReached(name) !== this.#isScarce[name]);
    if (hasCrossed) this.#setLimits(groups);
  }

  #isReached(resource: keyof Usage): boolean {
    return this.#total[resource] >= SHARED_MAX[resource];
  }

  #setLimits(groups: ReadonlyMap<string, Group>): void {
    for (const resource of RESOURCES) this.#isScarce[resource] = this.#isReached(resource);
    const { records, keysBehind, members } = this.#isScarce;
    for (const { settings, state } of groups.values()) {
      const limits = { ...effectiveGroupSettings(settings) };
      if (records) limits.openMax = Math.min(limits.openMax, SHARE.openMax);
      // Packed dead letters have a budget of memory instead.
      if (state.hasQueueRules)
        limits.deadLettersMax = settings.deadLettersMax ?? GROUP_SETTINGS.deadLettersMax.fallback;
      else if (records)
        limits.deadLettersMax = Math.min(limits.deadLettersMax, SHARE.deadLettersMax);
      if (keysBehind) limits.keysBehindMax = Math.min(limits.keysBehindMax, SHARE.keysBehindMax);
      state.settings = limits;
      state.members.idleEvictedFrom = members ? SHARE.members : undefined;
    }
    this.revision += 1;
  }
}
