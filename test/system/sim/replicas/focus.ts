import { ERASE_OFF, ERASE_ON } from "../../../../src/base/setting-definitions.ts";
import { KIB, MIB } from "../../../../src/base/units.ts";
import type { NodeSettings } from "../../../../src/cluster/node-options.ts";
import type { TopicSettings } from "../../../../src/topics/definitions/settings.ts";
import type { CommandKind } from "./commands.ts";
import type { Clients } from "./turn.ts";

/** What a run fixes instead of drawing it, so that nearly every seed meets events that are rare otherwise. */
export interface Focus {
  readonly settings: TopicSettings;
  /** It sends only these commands, unless it {@link keepsUsual}. */
  readonly weights: Partial<Record<CommandKind, number>>;
  readonly keepsUsual?: true;
  readonly mix?: Partial<Clients["mix"]>;
  readonly sizes?: Partial<NodeSettings>;
  /** The only fault: a leader that still has the entries takes over during each copy. */
  readonly abandonsCopies?: true;
}

const WITHOUT_RETENTION = { retentionAgeMs: 0, retentionBytes: 0 };

export const FOCUSES = {
  copies: {
    settings: {
      ...WITHOUT_RETENTION,
      compaction: 1,
      compactionMinLagMs: 0,
      conflictWindowRecords: 8,
      maxSegmentRecords: 8,
      eraseDeletedKeys: ERASE_OFF,
    },
    weights: { append: 1 },
    // An open transaction would hold up the compaction.
    mix: { transaction: 0, "unchanged keys": 0.1 },
    sizes: {
      copyBytesMax: 300,
      retentionIntervalMs: 200,
      journalFileBytes: 256 * KIB,
      checkpointBytes: 4 * MIB,
      journalBytesMax: 16 * MIB,
    },
    abandonsCopies: true,
  },
  erasures: {
    settings: {
      ...WITHOUT_RETENTION,
      compaction: 0,
      maxSegmentBytes: 32 * KIB,
      maxSegmentRecords: 100,
      eraseDeletedKeys: ERASE_ON,
    },
    weights: {
      append: 50,
      "erase-keys": 4,
      "erase-keys-except": 2,
      "erase-copies": 1,
      "transaction end": 5,
    },
  },
  splits: {
    settings: {},
    weights: { split: 2, "group take-over": 1, "group end-handover": 1 },
    keepsUsual: true,
  },
} as const satisfies Record<string, Focus>;

export type FocusName = keyof typeof FOCUSES;
