/*
 * Maps `compression.type` to the setting `compression`. Unlike other configs, the two have different defaults: Kafka's
 * `producer` means on, but our setting is off unless it is set.
 */
import type { TopicSettings } from "../../topics/definitions/settings.ts";

export const COMPRESSION_TYPE = "compression.type";

const OFF = "uncompressed";

/** The settings through which a value takes effect. Without a value, they are those for Kafka's default. */
export function compressionFor(value: string | null = null): Pick<TopicSettings, "compression"> {
  return { compression: Number(value !== OFF) };
}

/** @param value null if the request deletes the config, and undefined if it does not name it */
export function changeOfCompression(
  value: string | null | undefined,
  present: TopicSettings,
): Pick<TopicSettings, "compression"> {
  // AlterConfigs and MirrorMaker delete every config that they do not set. That must not change a topic which never had it.
  const isUnset = present.compression === undefined && present[COMPRESSION_TYPE] === undefined;
  if (value === undefined || (value === null && isUnset)) return {};
  return compressionFor(value);
}

/** The value that is described as the topic's own. @param given the stored config */
export function ownCompressionType(
  given: string | undefined,
  { compression }: TopicSettings,
): string | undefined {
  if (compression === 0) return OFF;
  return compression === 1 && given === OFF ? undefined : given;
}
