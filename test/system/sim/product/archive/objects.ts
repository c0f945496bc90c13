/** Reads the objects of an archive as docs/internals/formats.md describes them, without the product's code. */

export type ObjectKind = "head" | "part" | "list of parts" | "list of topics";

export interface ArchiveObject {
  readonly key: string;
  readonly bytes: Uint8Array;
  readonly kind: ObjectKind;
  /** Undefined for the cluster's list of topics. */
  readonly topicId: number | undefined;
}

const TOPIC_KEY = /^[^/]+\/topics\/(\d+)\/(heads\/\d{16}$|parts\/\d{16}-)/;
const LIST_KEY = /^[^/]+\/cluster\/heads\/\d{16}$/;

/** In the order of their keys, so the newest head of a topic is its last one. */
export function describeObjects(objects: ReadonlyMap<string, Uint8Array>): ArchiveObject[] {
  const sorted = [...objects].sort(([left], [right]) => (left < right ? -1 : 1));
  return sorted.flatMap(([key, bytes]): ArchiveObject[] => {
    if (LIST_KEY.test(key)) return [{ key, bytes, kind: "list of topics", topicId: undefined }];
    const [, id, name] = TOPIC_KEY.exec(key) ?? [];
    if (name === undefined) return [];
    const kindOfPart = bytes[0] === "[".charCodeAt(0) ? "list of parts" : "part";
    const kind = name.startsWith("heads") ? "head" : kindOfPart;
    return [{ key, bytes, kind, topicId: Number(id) }];
  });
}

/** The first offset of a part or of a list of parts. */
export function firstOffsetOf({ key }: ArchiveObject): number {
  return Number(/\/parts\/(\d{16})/.exec(key)?.[1]);
}

/** The offset after a part or a list of parts. */
export function endOffsetOf({ key }: ArchiveObject): number {
  return Number(/\/parts\/\d{16}-(\d{16})/.exec(key)?.[1]);
}

interface Head {
  /** Absent until the first backup is complete. */
  readonly state?: { readonly nextOffset: number; readonly startOffset: number };
  /** First offset, end offset, size and hash. */
  readonly parts: readonly (readonly [number, number, number, string])[];
}

/** @param head must be intact */
export function readHead({ bytes }: ArchiveObject): Head {
  return JSON.parse(new TextDecoder().decode(bytes.subarray(bytes.indexOf(0x0a) + 1)));
}
