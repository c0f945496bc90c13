import { isTopicName } from "../../../base/topic-names.ts";

export const CONSUMER_PROTOCOL_TYPE = "consumer";

/** As many as a request may list. Every heartbeat authorizes each of them. */
const SUBSCRIBED_TOPICS_MAX = 32_768;

export interface Protocol {
  readonly name: string;
  readonly metadata: Uint8Array;
}

/**
 * The topics on which a member of a classic group needs `consume`, sorted. These are the ones that it subscribes to. If
 * they are not known, or too many, the group's ID takes their place.
 */
export function topicsOf(group: string, type: string, protocols: readonly Protocol[]): string[] {
  if (type !== CONSUMER_PROTOCOL_TYPE) return [group];
  const topics = protocols.flatMap(({ metadata }) => parseSubscription(metadata) ?? [group]);
  const distinct = new Set(topics);
  return distinct.size > SUBSCRIBED_TOPICS_MAX ? [group] : [...distinct].sort();
}

export function isSameList(left: readonly string[], right: readonly string[]): boolean {
  return left.length === right.length && left.every((item, at) => item === right[at]);
}

/** Every version of a subscription begins with `[version int16][count int32]` and the names as `[length int16][text]`. */
function parseSubscription({ buffer, byteOffset, length }: Uint8Array): string[] | undefined {
  const bytes = Buffer.from(buffer, byteOffset, length);
  if (length < 6) return undefined;
  const names: string[] = [];
  let at = 6;
  for (let left = bytes.readUInt32BE(2); left > 0; left -= 1) {
    const end = at + 2 > length ? Number.POSITIVE_INFINITY : at + 2 + bytes.readUInt16BE(at);
    if (end > length) return undefined;
    const name = bytes.toString("latin1", at + 2, end);
    if (!isTopicName(name)) return undefined;
    names.push(name);
    at = end;
  }
  return names;
}

/**
 * The partitions of a topic in the assignment of a classic consumer; undefined if it is malformed. Every version begins
 * with `[version int16][count int32]` and the topics as `[length int16][name][count int32][partition int32]...`.
 */
export function assignedPartitions(assignment: Uint8Array, topic: string): number[] | undefined {
  const bytes = Buffer.from(assignment.buffer, assignment.byteOffset, assignment.length);
  if (bytes.length === 0) return [];
  if (bytes.length < 6) return undefined;
  const partitions: number[] = [];
  let at = 6;
  for (let left = bytes.readUInt32BE(2); left > 0; left -= 1) {
    if (at + 2 > bytes.length) return undefined;
    const nameEnd = at + 2 + bytes.readUInt16BE(at);
    if (nameEnd + 4 > bytes.length) return undefined;
    const end = nameEnd + 4 + 4 * bytes.readUInt32BE(nameEnd);
    if (end > bytes.length) return undefined;
    if (bytes.toString("latin1", at + 2, nameEnd) === topic)
      for (let item = nameEnd + 4; item < end; item += 4) partitions.push(bytes.readInt32BE(item));
    at = end;
  }
  return partitions;
}
