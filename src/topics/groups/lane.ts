/*
 * A *lane* is the unit of ordering in a consumer group. The records of a lane are delivered in offset order, to one
 * member at a time. Different lanes do not wait for each other.
 *
 *   order of the consumer group   lane of a record
 *   per key                       48 bits of the hash of its key, or no lane if it has no key
 *   total                         the same lane for all records
 *   none                          no lane
 *
 * Two keys whose hashes have the same bits share a lane. That only makes them wait for each other.
 *
 * A consumer group reads its topic once, from its *position* on. When it finds a record whose lane is not free, it
 * *passes* the record: the position moves on, and the lane is *behind* (the manual says "a blocked key"). The state
 * keeps one offset for such a lane, from which the leader finds the passed records again (`delivery/lane-index.ts`).
 */

/** A number from 1 to 2^48 - 1, or 0 for a record without a lane. */
export type Lane = number;

/** The only lane of a consumer group with total order. */
export const TOTAL_LANE: Lane = 1;
