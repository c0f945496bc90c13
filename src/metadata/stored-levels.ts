/**
 * The feature levels that remain needed below the floor, to read stored data. The catalogue's snapshot and the outcomes of its
 * commands depend on the level that was in force, and both are replayed before the level is raised.
 */
export const STORED_LEVELS = {
  initial: 1,
  versionGuard: 2,
  journalRecovery: 2,
  access: 3,
  skippedIds: 8,
  tickets: 9,
  kafka: 10,
  archiveState: 12,
  growth: 14,
  retention: 16,
  pinnedPlacement: 17,
  externalAddress: 19,
  repeatedReplacement: 22,
  deleteAction: 26,
  splits: 26,
} as const;
