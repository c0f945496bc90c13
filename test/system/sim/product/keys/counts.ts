/* What the actors of other features count when they meet an erasure. */

export const DELETED_DELAY = "keys: delayed record of a deleted key canceled";
export const GROUP_GAP = "keys: erased record skipped by a group";
export const KAFKA_GAP = "keys: erased record passed by Kafka's consumer";
export const LEFT_TOMBSTONE_MISSED = "keys: reader told of a tombstone that has left";
