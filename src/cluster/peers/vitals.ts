/** How fit a server is to lead, from best to worst. The numbers are part of the peer protocol. */
export const Fitness = {
  fit: 0,
  /** A fault has ended recently. The server keeps its leaderships, but the balancer gives it none. */
  recovering: 1,
  /** Its disk is much slower than those of its peers, or its journal stays at its maximum size. */
  slow: 2,
  /** It has no link to a server that the others reach. */
  separated: 3,
  /** Its disk does not finish a write, while those of its peers do. */
  stalled: 4,
} as const;

/** What a server tells its peers with every ping. */
export interface Vitals {
  /** One of {@link Fitness}. */
  readonly fitness: number;
  /** The latest latency of its journal's disk. */
  readonly syncMs: number;
  /** The part of that latency which does not depend on the load. */
  readonly syncLatencyMs?: number;
  /** What it has recently written to its journal and to copies of partitions. */
  readonly bytesPerSecond: number;
  /** The members with which it is not in contact. */
  readonly unreached: readonly string[];
  /** It refuses appends because the disk is full. */
  readonly isFull: boolean;
  /** The size of the entries for which it has room. Absent or infinite: that is not known. */
  readonly roomBytes?: number;
  /** See `NodeSpace.spareBytes`. Absent or infinite: only `roomBytes` is known. */
  readonly spareBytes?: number;
  /** See `../server-freshness.ts`. */
  readonly isStale?: boolean;
}

/** The interval at which a server checks its fitness. Durations are counted in checks, so a paused process loses none. */
export const CHECK_MS = 250;
