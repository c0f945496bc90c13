/* The members' default retention, which applies to topics without limits of their own (ADR 76). */
import { type Decoded, INTEGER, struct, TEXT } from "../base/codec.ts";

export const SERVER_RETENTION = struct({
  nodeId: TEXT,
  retentionAgeMs: INTEGER,
  retentionBytes: INTEGER,
});

export type ServerRetention = Decoded<typeof SERVER_RETENTION>;

/** A value of 0 means no limit. */
export type RetentionLimits = Omit<ServerRetention, "nodeId">;

export const NO_RETENTION: RetentionLimits = { retentionAgeMs: 0, retentionBytes: 0 };

export function isSameRetention(left: RetentionLimits, right: RetentionLimits): boolean {
  return (
    left.retentionAgeMs === right.retentionAgeMs && left.retentionBytes === right.retentionBytes
  );
}

/** The limits that remove only what each of `all` would remove. */
export function longestRetention(all: readonly RetentionLimits[]): RetentionLimits {
  const longest = (name: keyof RetentionLimits) => {
    const values = all.map((limits) => limits[name]);
    return values.includes(0) ? 0 : Math.max(0, ...values);
  };
  return { retentionAgeMs: longest("retentionAgeMs"), retentionBytes: longest("retentionBytes") };
}
