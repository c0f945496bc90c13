/** The limits that handwritten pages state in passing. Each page must contain its phrases, with the values of the code. */

import { PARTITION_COUNT_MAX } from "../../src/base/partitions.ts";
import { RETRY_DELAY_MS_MAX } from "../../src/base/retries.ts";
import {
  GROUP_SETTINGS as GROUP,
  TOPIC_SETTINGS as TOPIC,
} from "../../src/base/setting-definitions.ts";
import { HTTP_LIMITS } from "../../src/http/limits.ts";
import * as calls from "../../src/service/limits.ts";
import { RECORD_BYTES_MAX } from "../../src/storage/scan.ts";
import { MESSAGES_MAX } from "../../src/streams/writer.ts";
import { ABORTED_RANGES_KEPT } from "../../src/topics/erasure/aborted-eraser.ts";
import { PRODUCERS_MAX } from "../../src/topics/producers/producer-slots.ts";
import { IN_FLIGHT_MAX } from "../../src/topics/producers/producers.ts";
import { RECORD_IDS_MAX } from "../../src/topics/producers/record-ids.ts";
import { bytes, field, range, serverSetting, size, text, time } from "./quantities.ts";

const RECORD_SIZE = size(TOPIC.maxRecordBytes.fallback);
const REQUEST_SIZE = size(serverSetting("request-bytes-max").fallback);
const BATCH_SIZE = size(serverSetting("batch-bytes-max").fallback);
const BATCH_RECORDS = serverSetting("batch-records-max").fallback;
const KEY_SIZE = bytes(field("ConsumeRequest", "key", "bytes").max);
const CONFLICT_WINDOW = text`last ${TOPIC.conflictWindowRecords.fallback} records`;
const WAIT = time(calls.CONSUME_WAIT_MS_MAX);

const QUOTES: Readonly<Record<string, readonly string[]>> = {
  "README.md": [text`up to ${PARTITION_COUNT_MAX} [partitions]`],
  "docs/concepts/comparison.md": [text`On up to ${calls.UNCHANGED_KEYS_MAX} keys`],
  "docs/concepts/consumer-groups.md": [
    text`for ${time(GROUP.leaseMs.fallback)} by default`,
    text`up to ${time(RETRY_DELAY_MS_MAX)}`,
  ],
  "docs/concepts/compaction.md": [text`${TOPIC.conflictWindowRecords.fallback} records, which`],
  "docs/reference/rules.md": [text`Above ${ABORTED_RANGES_KEPT} ranges`],
  "docs/concepts/keys.md": [text`Keys of up to ${KEY_SIZE}`, CONFLICT_WINDOW],
  "docs/concepts/partitions.md": [text`has up to ${PARTITION_COUNT_MAX}`],
  "docs/concepts/producers.md": [text`up to ${RECORD_IDS_MAX} IDs`],
  "docs/concepts/records-and-topics.md": [text`record can be up to ${RECORD_SIZE}`],
  "docs/reference/client-protocol.md": [text`up to ${IN_FLIGHT_MAX} batches in flight`],
  "docs/concepts/replication.md": [
    text`${TOPIC.replicationFactor.fallback} by default, and at most ${TOPIC.replicationFactor.max}`,
  ],
  "docs/reference/libraries.md": [text`beyond ${calls.SUBSCRIPTIONS_MAX} subscriptions`],
  "docs/reference/http.md": [
    text`delay it by up to ${time(calls.REQUEST_LIMITS.intakeWaitMs)}`,
    text`up to ${REQUEST_SIZE} and ${MESSAGES_MAX} messages`,
    text`holds ${BATCH_RECORDS} records`,
    text`${BATCH_SIZE} including keys`,
  ],
  "docs/operations/cluster.md": [text`up to ${HTTP_LIMITS.serverConnectionsMax} more connections`],
  "docs/operations/proxies.md": [
    text`waits up to ${WAIT}`,
    text`requests of up to ${REQUEST_SIZE}`,
  ],
  "docs/reference/access-rules.md": [
    text`remembers ${PRODUCERS_MAX} such producers`,
    text`${calls.SUBSCRIPTIONS_MAX} more than the limit on streams`,
    text`expand to ${size(calls.ANONYMOUS_GROWN_BYTES_MIN)}, or by a factor of ${calls.ANONYMOUS_GROWTH_MAX}`,
    text`${calls.REQUEST_LIMITS.unadmittedMax} open at a time`,
  ],
  "docs/internals/formats.md": [
    text`at most ${size(RECORD_BYTES_MAX)} (${bytes(RECORD_BYTES_MAX)})`,
  ],
  "docs/reference/kafka.md": [text`${PRODUCERS_MAX} idempotent producers`],
  "docs/reference/kafka-settings.md": [
    range(TOPIC.maxSegmentBytes, size),
    range(TOPIC.maxRecordBytes, size),
  ],
};

/** Returns a message for each phrase that its page lacks. Line breaks count as spaces. */
export function staleQuotes(read: (path: string) => string): string[] {
  return Object.entries(QUOTES).flatMap(([path, phrases]) => {
    const prose = read(path).replaceAll(/\s+/g, " ");
    return phrases
      .filter((phrase) => !isStated(phrase, prose))
      .map(
        (phrase) =>
          `${path} does not say "${phrase}". Correct the page, or the phrase in scripts/docs/quoted-limits.ts.`,
      );
  });
}

/** The phrase must not be a part of a longer number, as "up to 1" is of "up to 1,024". */
function isStated(phrase: string, prose: string): boolean {
  const escaped = phrase.replaceAll(/[^\w ]/g, "\\$&");
  return new RegExp(`(?<!\\d,?)${escaped}(?!,?\\d)`).test(prose);
}
