/*
 * Settings and consumer groups belong to a topic, but each partition stores them, and partitions are captured at different
 * times. A restore therefore aligns their states before it sends them.
 */

import { bytesEqual, MalformedBytesError } from "../../base/bytes.ts";
import { madeByNewer } from "../../base/errors.ts";
import {
  effectiveGroupSettings,
  GROUP_SETTING_TABLE,
  TOPIC_SETTING_TABLE,
  type TopicSettings,
} from "../../topics/definitions/settings.ts";
import type { GroupCommand } from "../../topics/groups/commands.ts";
import { type Group, NO_CLOCK } from "../../topics/groups/table.ts";
import { withLayout } from "../../topics/records/partitioning.ts";
import { PartitionState, UNKNOWN_KEYS } from "../../topics/state/partition-state.ts";
import type { ArchivedState, ArchiveHead } from "../format/heads.ts";

type SharedGroup = Pick<Group, "name" | "settings" | "createTimeUs">;

export interface AlignedState {
  readonly state: ArchivedState;
  readonly hadOtherSettings: boolean;
  /** The consumer groups that the partition did not have. They begin at its first record, so that they skip none. */
  readonly addedGroups: readonly string[];
  /** Those that it did not have, and cannot get because it has the maximum number. */
  readonly omittedGroups: readonly string[];
}

/** What all partitions of a restored topic get: the newest settings, and every consumer group that any of them had. */
export class SharedState {
  /** That of a partition without records or consumer groups. */
  readonly empty: ArchivedState;
  readonly #topic: string;
  #settings: TopicSettings = {};
  readonly #groups = new Map<string, SharedGroup>();

  /** @param states of the partitions; at least one @throws DATA_DIR_INVALID for a state of a newer version */
  constructor(topic: string, states: readonly ArchivedState[]) {
    this.#topic = topic;
    let [timeUs, topicsMade] = [0, 0];
    for (const archived of states.toSorted((left, right) => left.timeUs - right.timeUs)) {
      const state = decode(this.#topic, archived);
      this.#settings = state.settings;
      for (const { name, settings, createTimeUs } of state.groups.all()) {
        this.#groups.set(name, { name, settings, createTimeUs });
      }
      timeUs = archived.timeUs;
      topicsMade = Math.max(topicsMade, archived.topicsMade);
    }
    const bytes = PartitionState.empty(this.#settings).encode();
    this.empty = { timeUs, topicsMade, startOffset: 0, nextOffset: 0, bytes };
  }

  align(archived: ArchivedState): AlignedState {
    const state = decode(this.#topic, archived);
    const hadOtherSettings = !bytesEqual(
      PartitionState.empty(state.settings).encode(),
      this.empty.bytes,
    );
    const changes = this.#settings;
    const cleared = TOPIC_SETTING_TABLE.names.filter((name) => changes[name] === undefined);
    state.apply({ kind: "settings", changes, cleared, clockUs: 0 }, 0, 0, UNKNOWN_KEYS);
    const added = [...this.#groups.values()]
      .filter((group) => alignGroup(state, group))
      .map(({ name }) => name);
    const exists = (name: string) => state.groups.get(name) !== undefined;
    return {
      state: { ...archived, bytes: state.encode() },
      hadOtherSettings,
      addedGroups: added.filter(exists),
      omittedGroups: added.filter((name) => !exists(name)),
    };
  }
}

/** The state of a partition whose topic has grown, with the layout that the topic had at the time of the restore. */
export function withPartitionCount(
  { name, generations }: Pick<ArchiveHead, "name" | "generations">,
  archived: ArchivedState,
  partitions: number,
): ArchivedState {
  const state = decode(name, archived);
  const change =
    partitions === 1
      ? { changes: {}, cleared: ["partitions", "partitioning", "grownFromOne"] as const }
      : { changes: { ...withLayout({}, generations), partitions }, cleared: [] };
  state.apply({ kind: "settings", ...change, clockUs: 0 }, 0, 0, UNKNOWN_KEYS);
  return { ...archived, bytes: state.encode() };
}

function decode(topic: string, { bytes }: ArchivedState): PartitionState {
  try {
    return PartitionState.decode(bytes);
  } catch (cause) {
    // The checksum of its head has matched.
    if (!(cause instanceof MalformedBytesError)) throw cause;
    throw madeByNewer(`the archived state of topic "${topic}"`, { cause });
  }
}

/** @returns true if the partition did not have the consumer group */
function alignGroup(
  { groups, startOffset }: PartitionState,
  { name: group, settings, createTimeUs }: SharedGroup,
): boolean {
  const apply = (command: GroupCommand) => groups.apply(command, NO_CLOCK, createTimeUs);
  const own = groups.get(group)?.settings;
  const { names } = GROUP_SETTING_TABLE;
  if (
    own !== undefined &&
    effectiveGroupSettings(own).order === effectiveGroupSettings(settings).order
  ) {
    if (names.every((name) => own[name] === settings[name])) return false;
    const cleared = names.filter((name) => settings[name] === undefined);
    apply({ kind: "update-group", group, changes: settings, cleared, mayOversubscribe: true });
    return false;
  }
  // The order never changes, so this one was deleted, and another one was created under its name.
  if (own !== undefined) apply({ kind: "delete-group", group });
  apply({
    kind: "create-group",
    group,
    settings,
    offset: startOffset,
    topicsBefore: 0,
    mayOversubscribe: true,
  });
  return true;
}
