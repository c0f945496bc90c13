import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { partitionName } from "../base/partitions.ts";
import { planKafkaMove } from "../client-core/move-plans.ts";
import type {
  GetKafkaGroupResponse,
  KafkaMember,
  KafkaPartitionStatus,
  MovedPartition,
} from "../gen/proglog/v1/group_service_pb.ts";
import { parseStart } from "./group-dialogs.tsx";
import { placeOf, usePolled } from "./hooks.ts";
import { kafkaBehindText } from "./kafka-groups.tsx";
import { LagChart } from "./lag-chart.tsx";
import { MoveForm } from "./move-form.tsx";
import { PartitionTable } from "./partition-table.tsx";
import { Dialog, Figures, Form, Heading, Table } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { startOf } from "./search.ts";
import { groups } from "./session.ts";
import { ago, count, orUnknown, UNKNOWN, visible } from "./text.ts";
import { PARTITIONS_MS, parsePartition } from "./topic-state.ts";
import { TransactionWarning } from "./transactions-part.tsx";

const EVERY_MS = 2_000;

const MORE_COLUMNS = ["Next offset", "Last commit", "Client"];
const COLUMNS = ["Lag", "Committed offset", ...MORE_COLUMNS];

interface Names {
  readonly topic: string;
  readonly group: string;
}

interface Described extends Names {
  readonly found: GetKafkaGroupResponse;
}

/** A consumer group of Kafka's clients, with its progress in one topic. */
export function KafkaGroupPage({ topic, group }: Names) {
  const [dialog, setDialog] = useState<"reset" | "delete">();
  const polled = usePolled(
    (signal) => groups.getKafkaGroup({ topic, group }, { signal, timeoutMs: PARTITIONS_MS }),
    EVERY_MS,
    "",
  );
  const { value: found, error, refresh } = polled;
  const described = found && { topic, group, found };
  const close = () => setDialog(undefined);
  // A dialog must not pass to a topic that has replaced this one.
  useLayoutEffect(close, [found?.topicId]);
  return (
    <>
      <Heading
        title={visible(group)}
        above={[
          ["Topics", placeOf()],
          [topic, placeOf("topics", topic, "groups")],
        ]}
        badge={<span class="badge">Kafka</span>}
      >
        <button type="button" disabled={found === undefined} onClick={() => setDialog("reset")}>
          Reset offsets…
        </button>
        <button type="button" disabled={found === undefined} onClick={() => setDialog("delete")}>
          Delete offsets…
        </button>
      </Heading>
      <PollFailure of={polled} />
      <TransactionWarning topic={topic} />
      {described && <Overview {...described} isStale={error !== undefined} />}
      {described && dialog === "reset" && (
        <ResetDialog {...described} onDone={refresh} onClose={close} />
      )}
      {described && dialog === "delete" && <DeleteDialog {...described} onClose={close} />}
    </>
  );
}

function Overview({ topic, group, found, isStale }: Described & { readonly isStale: boolean }) {
  const { group: total, membership, partitions } = found;
  const hasOffsets = total !== undefined && total.committedPartitions > 0;
  const latest = useMemo(() => {
    const isKnown =
      !isStale && hasOffsets && partitions.every(({ status }) => status !== undefined);
    return { value: isKnown ? Number(total.lagRecords) : undefined };
  }, [found, isStale]);
  const others = membership?.topics.filter((name) => name !== topic) ?? [];
  return (
    <>
      <Figures
        all={[
          ["Lag", orUnknown(total, (known) => kafkaBehindText(known) ?? "0")],
          ["State", membership?.state.replace(/\BR/, " r") ?? UNKNOWN],
          ["Members", orUnknown(membership?.members.length, count)],
          ["Protocol", orUnknown(membership, ({ protocol }) => protocol || "–")],
          ["Assignor", orUnknown(membership, ({ assignor }) => visible(assignor) || "–")],
          ["Last commit", hasOffsets ? ago(total.commitTimeUnixUs) : "–"],
        ]}
      />
      <div class="columns">
        <LagChart
          latest={latest}
          readHistory={(signal) =>
            groups.getKafkaGroup({ topic, group, includeLagHistory: true }, { signal })
          }
        />
        <Members found={found} />
      </div>
      {partitions.some(({ status }) => status && status.lagRecords === undefined) && (
        <p class="soft note">
          The total and the chart leave out partitions without a committed offset. There, the
          consumers' setting <code>auto.offset.reset</code> decides where they start.
        </p>
      )}
      {others.length > 0 && (
        <p class="soft note">
          The group also subscribes to
          {others.map((name, at) => (
            <span key={name}>
              {at === 0 ? " " : ", "}
              <a href={placeOf("topics", name, "kafka-groups", group)}>{visible(name)}</a>
            </span>
          ))}
          .
        </p>
      )}
      <Partitions topic={topic} found={found} />
    </>
  );
}

function Members({ found: { membership, membershipError } }: Pick<Described, "found">) {
  return (
    <section class="card members" aria-label="Members">
      <h2>Members</h2>
      {membership === undefined ? (
        <p class="warning">The members are unknown. {membershipError}.</p>
      ) : membership.members.length === 0 ? (
        <p class="soft">The group has no members.</p>
      ) : (
        <Table columns={["Client", "Host", "Partitions"]} isScrolled>
          {membership.members.map((member) => (
            <tr key={member.memberId}>
              <th scope="row" title={visible(member.memberId)}>
                {nameOf(member)}
              </th>
              <td>{visible(member.clientHost)}</td>
              <td class="wrapped">
                {member.assignmentUnknown ? UNKNOWN : member.partitions.join(", ") || "none"}
              </td>
            </tr>
          ))}
        </Table>
      )}
    </section>
  );
}

function nameOf({ clientId, instanceId, memberId }: KafkaMember): string {
  return visible(instanceId || clientId || memberId);
}

function Partitions({ topic, found: { membership, partitions } }: Omit<Described, "group">) {
  const owners = new Map(
    membership?.members.flatMap((member) => member.partitions.map((one) => [one, nameOf(member)])),
  );
  const isKnown = membership?.members.every(({ assignmentUnknown }) => !assignmentUnknown);
  const rows = partitions.map(({ partition, status }) => ({
    partition,
    status: status && { ...status, owner: owners.get(partition) ?? (isKnown ? "–" : UNKNOWN) },
    error: "Its leader cannot be reached.",
  }));
  return (
    <PartitionTable
      topic={topic}
      rows={rows}
      columns={COLUMNS}
      more={MORE_COLUMNS}
      largest="Highest lag first"
      weightOf={(status) => Number(highestLagOf(status))}
      cellsOf={(status) => (
        <>
          <td class={status.lagRecords === 0n ? "" : "wrapped behind"}>
            {status.lagRecords === undefined && "up to "}
            {count(highestLagOf(status))}
          </td>
          <td>{`${status.committedOffset ?? "none"}`}</td>
          <td class="more">{`${status.nextOffset}`}</td>
          <td class="more">
            {status.commitTimeUnixUs === undefined ? "–" : ago(status.commitTimeUnixUs)}
          </td>
          <td class="more">{status.owner}</td>
        </>
      )}
    />
  );
}

function highestLagOf({ firstOffset, lagRecords, nextOffset }: KafkaPartitionStatus): bigint {
  return lagRecords ?? nextOffset - firstOffset;
}

function ResetDialog(
  props: Described & { readonly onDone: () => void; readonly onClose: () => void },
) {
  const { topic, group, found } = props;
  const { length: partitionCount } = found.partitions;
  const plan = (fields: FormData) => {
    const partition = parsePartition(`${fields.get("partition") ?? ""}`, partitionCount);
    const isOfOne = partition !== undefined || partitionCount === 1;
    return planKafkaMove(groups, {
      topic: partition === undefined ? topic : partitionName(topic, partition),
      topicId: found.topicId,
      group,
      start: startOf(parseStart(`${fields.get("place")}`, isOfOne)),
    });
  };
  const describe = ([first, ...others]: readonly MovedPartition[]) =>
    others.length === 0
      ? `The group continues at offset ${first?.offset} of partition ${first?.partition}.`
      : `The group continues at the new position in ${count(others.length + 1)} partitions.`;
  return (
    <Dialog title={`Reset the offsets of ${visible(group)}`} onClose={props.onClose}>
      <p>Move the group back to replay records of {topic}, or forward to skip them.</p>
      {Boolean(found.membership?.members.length) && (
        <p class="warning">The group has members. Stop its consumers first.</p>
      )}
      <MoveForm
        action="Reset"
        partitionCount={partitionCount > 1 ? partitionCount : 0}
        noun="record"
        plan={plan}
        describe={describe}
        onDone={props.onDone}
      />
    </Dialog>
  );
}

function DeleteDialog({
  topic,
  group,
  found,
  onClose,
}: Described & { readonly onClose: () => void }) {
  const send = async () => {
    await groups.deleteKafkaOffsets({ topic, topicId: found.topicId, group });
    location.hash = placeOf("topics", topic, "groups");
  };
  return (
    <Dialog title={`Delete the offsets of ${visible(group)}`} onClose={onClose}>
      <p>
        This permanently deletes the group's progress in {topic}. The topic keeps its records, and
        the group keeps its offsets in other topics. Its lag is{" "}
        {orUnknown(found.group, (known) => kafkaBehindText(known) ?? "0")}.
      </p>
      <Form action="Delete" onSend={send} />
    </Dialog>
  );
}
