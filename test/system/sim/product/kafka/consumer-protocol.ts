/** Version 0 of the subscriptions and assignments that the members of a classic group exchange through the coordinator. */
import type { Place } from "./client.ts";

export interface Assignment {
  /** Identifies the leader's decision. It travels as user data. */
  readonly plan: number;
  readonly partitions: readonly Pick<Place, "name" | "index">[];
}

function integer(value: number, size: 2 | 4): Buffer {
  const bytes = Buffer.alloc(size);
  bytes.writeIntBE(value, 0, size);
  return bytes;
}

function sized(text: string): Buffer[] {
  return [integer(text.length, 2), Buffer.from(text)];
}

export function encodeSubscription(topics: readonly string[]): Buffer {
  const names = topics.flatMap((name) => sized(name));
  return Buffer.concat([integer(0, 2), integer(topics.length, 4), ...names, integer(-1, 4)]);
}

/** Each partition is listed as a topic of its own. */
export function encodeAssignment({ plan, partitions }: Assignment): Buffer {
  return Buffer.concat([
    ...[integer(0, 2), integer(partitions.length, 4)],
    ...partitions.flatMap(({ name, index }) => [...sized(name), integer(1, 4), integer(index, 4)]),
    ...[integer(4, 4), integer(plan, 4)],
  ]);
}

/** Reads what {@link encodeAssignment} has written. */
export function decodeAssignment(encoded: Uint8Array): Assignment {
  const bytes = Buffer.from(encoded);
  let at = 6;
  const partitions = Array.from({ length: bytes.readInt32BE(2) }, () => {
    const nameEnd = at + 2 + bytes.readInt16BE(at);
    const name = bytes.toString("utf8", at + 2, nameEnd);
    at = nameEnd + 8;
    return { name, index: bytes.readInt32BE(nameEnd + 4) };
  });
  return { plan: bytes.readInt32BE(at + 4), partitions };
}
