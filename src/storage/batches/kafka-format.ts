/**
 * Kafka's record batch, version 2. Integers are big-endian.
 *
 *     [base offset i64][length of the rest i32][leader epoch i32][magic i8 = 2][CRC-32C of the rest u32]
 *     [attributes i16][last offset delta i32][base timestamp i64][max timestamp i64]
 *     [producer ID i64][producer epoch i16][base sequence i32][record count i32][records, perhaps compressed]
 *
 * The numbers of a record are zigzag varints, and the length -1 stands for null:
 *
 *     [length][attributes i8][timestamp delta][offset delta][key length][key][value length][value]
 *     [header count] and per header [name length][name][value length][value]
 */
export const BATCH = {
  baseOffsetAt: 0,
  lengthAt: 8,
  leaderEpochAt: 12,
  magicAt: 16,
  crcAt: 17,
  attributesAt: 21,
  lastOffsetDeltaAt: 23,
  baseTimeAt: 27,
  maxTimeAt: 35,
  producerIdAt: 43,
  producerEpochAt: 51,
  sequenceAt: 53,
  countAt: 57,
  recordsAt: 61,
} as const;

export const MAGIC = 2;

/** Bits of the attributes. */
export const CODEC_MASK = 7;
/** The batch's max timestamp is the time of all its records. */
export const HAS_APPEND_TIME = 8;
export const IS_TRANSACTIONAL = 16;
export const IS_CONTROL = 32;

/** The codecs by their numbers in the attributes. */
export const CODECS = [undefined, "gzip", "snappy", "lz4", "zstd"] as const;
export const UNCOMPRESSED = 0;
export const ZSTD = 4;

/**
 * Follows the hexadecimal producer ID of a transactional batch. Other callers can learn that ID, and their plain batches
 * must not use up its sequence numbers.
 */
export const TRANSACTIONAL_SUFFIX = "t";
