/*
 * Clients name a topic by its name, and keep producer epochs and delivery ids for as long as they run. These numbers
 * must therefore differ between all topics that ever have one name, also in different clusters. From feature level 8 on,
 * each topic counts them from its own *id base*.
 */

/** No id base is lower. Below feature level 8, a topic that was not restored counts from 0 and never gets here. */
export const ID_BASE_MIN = 2 ** 50;

/** Separates topics that have the same creation time, as they do after a clock was set back. */
const IDS_PER_TOPIC = 2 ** 10;
const SEPARATED_TOPICS_MAX = 2 ** 20;

/** A topic issues fewer ids between its last backup and its loss. */
export const IDS_LOST_MAX = 2 ** 32;

/**
 * The id base of a topic, which is about its creation time in microseconds. A topic issues less than one id per
 * microsecond, so the ids of a later topic are higher.
 *
 * @param topicsBefore how many topics the cluster created before it
 */
export function idBaseOf(createTimeUs: number, topicsBefore: number): number {
  const separation = Math.min(topicsBefore, SEPARATED_TOPICS_MAX) * IDS_PER_TOPIC;
  return Math.max(createTimeUs, ID_BASE_MIN) + separation;
}

/**
 * Where the ids of a restored topic begin: above those of the archived topic, and at a different place for each restore.
 * @param archivedId the highest id in the archived state
 */
export function idBaseAfter(archivedId: number, idBase: number): number {
  if (idBase > archivedId) return idBase;
  // This cluster's clock is behind that of the archived one.
  return archivedId + IDS_LOST_MAX + (idBase % IDS_LOST_MAX);
}
