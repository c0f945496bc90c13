/* The lineage of a restored partition (ADR 109). */

import { MalformedBytesError } from "../../base/bytes.ts";
import type { Lineage } from "../state/splits.ts";

/** A lineage decides which records are hidden and removed. @throws MalformedBytesError unless it fits the partition */
export function checkLineage({ partition, splits }: Lineage, index: number, count: number): void {
  const isChain = splits.every((split, at) => {
    const { offset = 0, count: countBefore = split.countBefore } = splits[at - 1] ?? {};
    const isMultiple = split.count > countBefore && split.count % countBefore === 0;
    return split.offset >= offset && split.countBefore === countBefore && isMultiple;
  });
  if (isChain && partition === index && splits.at(-1)?.count === count) return;
  throw new MalformedBytesError(`Its splits do not lead to partition ${index} of ${count}`);
}
