import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { BYTES, type Decoded, FLAG, listOf, struct, TEXT } from "../base/codec.ts";
import { assertShared } from "../base/errors.ts";
import { MIB } from "../base/units.ts";

const PARTS = listOf(struct({ key: TEXT, value: BYTES }));

/** Changes the parts of one group. An empty value deletes its part. With `replaces`, all other parts are deleted too. */
export const KAFKA_GROUP_CHANGE = struct({ group: TEXT, replaces: FLAG, parts: PARTS });

export type KafkaGroupChange = Decoded<typeof KAFKA_GROUP_CHANGE>;

/** The stored form of a group. Only the coordinator interprets the keys and values. */
export type GroupParts = ReadonlyMap<string, Uint8Array>;

/** The configs of a group are stored like a group whose ID has this prefix, with one part for each. */
export const CONFIGS_PREFIX = "\0configs ";

const GROUPS = listOf(struct({ group: TEXT, parts: PARTS }));

/**
 * These limits decide whether an entry is refused, so changing one needs a feature level. The coordinator admits less
 * (`service/kafka/groups/room.ts`), so they are only a safeguard.
 */
export const STORED_GROUP_LIMITS = {
  groups: 32_768,
  parts: 2_000,
  groupBytes: 4 * MIB,
  bytes: 32 * MIB,
} as const;

/** The membership of Kafka's consumer groups. A group without parts takes no room. */
export class KafkaGroups {
  readonly #groups = new Map<string, GroupParts>();
  #bytes = 0;

  get all(): ReadonlyMap<string, GroupParts> {
    return this.#groups;
  }

  /** @returns the limit that the change would exceed, in which case nothing has changed */
  change(change: KafkaGroupChange): keyof typeof STORED_GROUP_LIMITS | undefined {
    const { group } = change;
    const before = this.#groups.get(group);
    const parts = new Map(change.replaces ? undefined : before);
    for (const { key, value } of change.parts) {
      if (value.length === 0) parts.delete(key);
      else parts.set(key, value);
    }
    const groupBytes = bytesOf(group, parts);
    const bytes = this.#bytes + groupBytes - bytesOf(group, before);
    const isNew = before === undefined && parts.size > 0;
    if (isNew && this.#groups.size >= STORED_GROUP_LIMITS.groups) return "groups";
    if (parts.size > STORED_GROUP_LIMITS.parts) return "parts";
    if (groupBytes > STORED_GROUP_LIMITS.groupBytes) return "groupBytes";
    if (bytes > STORED_GROUP_LIMITS.bytes) return "bytes";
    if (parts.size === 0) this.#groups.delete(group);
    else this.#groups.set(group, parts);
    this.#bytes = bytes;
    const { size } = this.#groups;
    assertShared(
      size === 0 ? bytes === 0 : bytes >= 0,
      "%s Kafka groups are counted as %s bytes",
      size,
      bytes,
    );
    return undefined;
  }

  /** Bytes: `[count varint]`, and for each group `[ID][count varint]` and each part as `[key][value]`. */
  write(writer: ByteWriter): void {
    const groups = Array.from(this.#groups, ([group, parts]) => ({
      group,
      parts: Array.from(parts, ([key, value]) => ({ key, value })),
    }));
    GROUPS.write(writer, groups);
  }

  /** Adds what {@link write} wrote. */
  read(reader: ByteReader): void {
    for (const stored of GROUPS.read(reader)) this.change({ ...stored, replaces: true });
  }
}

function bytesOf(group: string, parts: GroupParts | undefined): number {
  if (parts === undefined || parts.size === 0) return 0;
  let bytes = group.length;
  for (const [key, value] of parts) bytes += key.length + value.length;
  return bytes;
}
