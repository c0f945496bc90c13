import { ERASE_AUTO, ERASE_OFF, ERASE_ON } from "../../../../src/base/setting-definitions.ts";
import { KIB } from "../../../../src/base/units.ts";
import type { GroupSettings, TopicSettings } from "../../../../src/topics/definitions/settings.ts";
import type { Draw } from "../draw.ts";

/** Segments are tiny, so that a copy or a compaction has many steps, and times are short, so that maintenance has work. */
export function drawTopicSettings(draw: Draw): TopicSettings {
  const erasesKeys = draw.chance(0.5);
  return {
    maxSegmentBytes: draw.scaled(KIB, 32 * KIB),
    maxSegmentRecords: draw.scaled(6, 100),
    // Compaction removes most of the records that an erasure would.
    compaction: Number(draw.chance(erasesKeys ? 0.4 : 0.85)),
    compactionMinLagMs: draw.chance(0.1) ? 1_000 : 0,
    compactionMaxLagMs: 1_000,
    // With one of Kafka's settings, a compaction reaches into the window of conditions.
    ...(draw.chance(0.15) && { "segment.ms": "500" }),
    deletionRetentionMs: draw.one([0, 1_000]),
    conflictWindowRecords: draw.scaled(4, 40),
    deduplicationWindowMs: draw.scaled(1_000, 10_000),
    compression: Number(draw.chance(0.4)),
    retentionAgeMs: draw.chance(0.1) ? draw.scaled(2_000, 8_000) : 0,
    retentionBytes: draw.chance(0.1) ? draw.scaled(4 * KIB, 64 * KIB) : 0,
    stampWriter: Number(draw.chance(0.1)),
    keyIndex: draw.one([0, 0, 0, 1, 2]),
    prefixDelimiter: draw.one(["\0", "\0", "/", "/", ":"]).charCodeAt(0),
    eraseDeletedKeys: erasesKeys ? draw.one([ERASE_ON, ERASE_AUTO]) : ERASE_OFF,
  };
}

export function drawTopicChanges(draw: Draw): TopicSettings {
  return Object.fromEntries(draw.some(Object.entries(drawTopicSettings(draw)), 0.15));
}

export function drawGroupSettings(draw: Draw, isNew: boolean): GroupSettings {
  const settings: GroupSettings = {
    ...(isNew && { order: draw.integer(0, 2) }),
    attemptsMax: draw.integer(1, 3),
    retryDelayMs: draw.scaled(1, 1_000),
    openMax: draw.scaled(2, 100),
    keysBehindMax: draw.scaled(1, 50),
    continuesPastDeadLetters: draw.integer(0, 1),
    holdsRetention: draw.integer(0, 1),
    concurrencyMax: draw.scaled(2, 100),
    skipsTombstones: draw.integer(0, 1),
    paused: Number(draw.chance(0.1)),
  };
  const drawn = Object.fromEntries(draw.some(Object.entries(settings)));
  return { leaseMs: 1_000, ...drawn };
}
