import { printRoundedSize } from "./units.ts";

/** What a consumer group keeps on one server's disk, although its topic's retention would remove it. */
export interface RetentionHold {
  readonly topic: string;
  readonly group: string;
  readonly bytes: number;
}

export function describeHold({ topic, group, bytes }: RetentionHold): string {
  return (
    `Consumer group "${group}" keeps ${printRoundedSize(bytes)} of topic "${topic}" beyond its retention. ` +
    `Run its workers, or drop its jobs with: proglog group delete ${topic} ${group}`
  );
}
