/** How many more failures the cluster survives with a quorum in every partition, whichever servers they hit. */
export interface FailureTolerance {
  readonly servers: number;
  /** An alternative to `servers`, not an addition. Undefined unless every server has a zone. */
  readonly zones?: number | undefined;
  /** A partition that tolerates fewer failures than the catalogue. It is empty if there is none. */
  readonly limitedBy: string;
}

/** For example, `1 server or 1 zone (limited by orders)`. */
export function describeTolerance(tolerance: FailureTolerance | undefined): string {
  if (tolerance === undefined) return "unknown";
  const { servers, zones, limitedBy } = tolerance;
  const some = (count: number, noun: string) => `${count} ${noun}${count === 1 ? "" : "s"}`;
  const ofZones = zones === undefined ? "" : ` or ${some(zones, "zone")}`;
  return `${some(servers, "server")}${ofZones}${limitedBy === "" ? "" : ` (limited by ${limitedBy})`}`;
}
