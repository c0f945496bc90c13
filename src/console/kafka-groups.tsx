import { namePartitions } from "../base/partitions.ts";
import type { KafkaGroup } from "../gen/proglog/v1/group_service_pb.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { Table } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { groups } from "./session.ts";
import { ago, count, UNKNOWN, visible } from "./text.ts";
import { PARTITIONS_MS } from "./topic-state.ts";

const EVERY_MS = 2_000;
const SHOWN_MAX = 1_000;

const COLUMNS = ["Kafka group", "Lag", "Partitions with offsets", "Last commit"];

export function listKafkaGroups(topic: string, maxGroups: number, signal: AbortSignal) {
  return groups.listKafkaGroups({ topic, maxGroups }, { signal, timeoutMs: PARTITIONS_MS });
}

/** How far a group is behind; undefined when it is known to be up to date. */
export function kafkaBehindText({ lagRecords, incomplete }: KafkaGroup): string | undefined {
  if (lagRecords === 0n) return incomplete ? UNKNOWN : undefined;
  return `${incomplete ? "at least " : ""}${count(lagRecords)}`;
}

/** The consumer groups of Kafka's clients that have committed offsets in a topic. */
export function KafkaGroups(props: {
  readonly topic: string;
  readonly partitionCount: number | undefined;
}) {
  const { topic, partitionCount } = props;
  const polled = usePolled((signal) => listKafkaGroups(topic, SHOWN_MAX, signal), EVERY_MS, topic);
  const { value, error } = polled;
  const { groups: found = [], unknownPartitions = [], omittedGroups = 0 } = value ?? {};
  return (
    <section aria-label="Kafka groups">
      <PollFailure
        of={{ ...polled, error: error && `Kafka's consumer groups cannot be listed. ${error}` }}
      />
      {unknownPartitions.length > 0 && (
        <p class="warning">
          The offsets of Kafka's consumer groups are unknown in {namePartitions(unknownPartitions)}.
        </p>
      )}
      {found.length > 0 && (
        <Table columns={COLUMNS} more={["Partitions with offsets"]}>
          {found.map((group) => (
            <Row key={group.name} topic={topic} group={group} partitionCount={partitionCount} />
          ))}
        </Table>
      )}
      {found.some(({ incomplete }) => incomplete) && (
        <p class="soft">
          The lag leaves out partitions in which a group has no offset, because its consumers choose
          where they start there.
        </p>
      )}
      {omittedGroups > 0 && (
        <p class="soft">
          Kafka groups with a lower lag that are not shown: {count(omittedGroups)}.
        </p>
      )}
    </section>
  );
}

export function KafkaGroupLink({
  topic,
  group,
}: {
  readonly topic: string;
  readonly group: string;
}) {
  return <a href={placeOf("topics", topic, "kafka-groups", group)}>{visible(group)}</a>;
}

function Row(props: {
  readonly topic: string;
  readonly group: KafkaGroup;
  readonly partitionCount: number | undefined;
}) {
  const { topic, group, partitionCount } = props;
  const behind = kafkaBehindText(group);
  return (
    <tr>
      <th scope="row">
        <KafkaGroupLink topic={topic} group={group.name} />
      </th>
      <td class={behind === undefined ? "" : "wrapped behind"}>{behind ?? "up to date"}</td>
      <td class="more">
        {count(group.committedPartitions)}
        {partitionCount !== undefined && ` of ${count(partitionCount)}`}
      </td>
      <td>{ago(group.commitTimeUnixUs)}</td>
    </tr>
  );
}
