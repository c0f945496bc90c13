import { ProglogError, shortened } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { TEMPORARY_PRODUCER_PREFIX } from "../../base/temporary-producers.ts";
import { isServerTopic, isTopicName } from "../../base/topic-names.ts";

/** Always there; what `log.v1.Log` reads and writes. */
export const DEFAULT_TOPIC_NAME = "default";

/** The catalogue's own group. It has a state and no records, so it cannot be read as a topic. */
export const CLUSTER_TOPIC_NAME = "_cluster";

/** The coordinator of Kafka's transactions. It has a state and no records, and is created when it is first needed. */
export const TRANSACTIONS_TOPIC_NAME = "_proglog_transactions";

/** Characters of the name of a topic, and of the name of a topic or a partition. */
export const TOPIC_NAME_LENGTH = { min: 1, max: 249 };
export const PARTITION_NAME_LENGTH = { min: 1, max: TOPIC_NAME_LENGTH.max + "~1023".length };

/** What a producer may call itself; `min` and `max` are characters. */
export const PRODUCER_ID = {
  min: 1,
  max: 64,
  pattern: /^[a-zA-Z0-9._-]{1,64}$/,
  form: "1 to 64 characters from [a-zA-Z0-9._-]",
};

/** What a group of a topic may be called. */
export const GROUP_NAME = {
  min: 1,
  max: 128,
  pattern: /^[A-Za-z0-9](?:[A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$/,
  form: "1 to 128 characters from [A-Za-z0-9._-], beginning and ending with a letter or digit",
};

/** What a fencing token can protect, other than the topic. Empty: the topic. */
export const FENCING_SCOPE = {
  min: 0,
  max: 200,
  pattern: /^[a-zA-Z0-9._/-]{0,200}$/,
  form: "1 to 200 characters from [a-zA-Z0-9._/-]",
};

/** What a rack or zone may be called, in a setting as in a request. Empty: none. */
export const ZONE = {
  min: 0,
  max: 64,
  pattern: /^(?:[A-Za-z0-9][A-Za-z0-9._-]{0,63})?$/,
  form: "up to 64 characters from [A-Za-z0-9._-], beginning with a letter or digit",
};

/** A name from outside is shown in errors only so far. */
const SHOWN_CHARACTERS_MAX = 140;

/** Checks a name that a client may give to a topic. @throws TOPIC_NAME_INVALID */
export function checkTopicName(name: string): void {
  if (isTopicName(name)) return;
  const topic = shortened(name, SHOWN_CHARACTERS_MAX);
  const why = isServerTopic(name)
    ? "the server reserves _cluster and the names that begin with _proglog"
    : 'must be 1 to 249 characters from [A-Za-z0-9._-], other than "." and ".."';
  throw new ProglogError("TOPIC_NAME_INVALID", `Cannot use "${topic}" as a topic name: ${why}`, {
    metadata: { topic },
  });
}

/** As {@link checkTopicName}, for looking a topic up: the names of partitions and the server's own are well formed too. */
export function checkKnownTopicName(name: string): void {
  if (!isServerTopic(name) && !isTopicName(topicOfName(name))) checkTopicName(name);
}

/** @throws FIELD_INVALID */
export function checkProducerId(id: string): void {
  if (PRODUCER_ID.pattern.test(id)) return;
  throw new ProglogError(
    "FIELD_INVALID",
    `Cannot use "${shortened(id, SHOWN_CHARACTERS_MAX)}" as a producer ID: must be ${PRODUCER_ID.form}`,
    { metadata: { field: "producer.id" } },
  );
}

const TEMPORARY_PRODUCER_ID = new RegExp(`^${TEMPORARY_PRODUCER_PREFIX}[0-9a-f]{32}$`);

/** True only for the IDs that the command line generates, and not for a user's ID with the same prefix. */
export function isTemporaryProducerId(id: string): boolean {
  return TEMPORARY_PRODUCER_ID.test(id);
}

/** Characters of the ID of a record. */
export const RECORD_ID_LENGTH_MAX = 256;

/** The ID of the record at `index` of a request that has one ID for all: `ID` for the first, then `ID 1`, `ID 2` and so on. */
export function idOfRecord(id: string, index: number): string {
  return index === 0 ? id : `${id} ${index}`;
}
