import { useState } from "preact/hooks";
import { namePartitions, PARTITION_COUNT_MAX } from "../base/partitions.ts";
import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import type { Group, KafkaGroup } from "../gen/proglog/v1/group_service_pb.ts";
import { Partitioning } from "../gen/proglog/v1/topic_service_pb.ts";
import { askEach } from "./ask-each.ts";
import { FirstRecord } from "./first-record.tsx";
import { behindText, furthestBehind } from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { kafkaBehindText, listKafkaGroups } from "./kafka-groups.tsx";
import { LoadCharts, type Loads, useLoads } from "./load-charts.tsx";
import { loadOf } from "./load-samples.ts";
import { MissingTopics } from "./missing-topics.tsx";
import { Dialog, Failure, Form, Heading, SearchField, Table } from "./parts.tsx";
import { pageParameter, parameter, setFilter } from "./place.ts";
import { PollFailure } from "./poll-failure.tsx";
import { groups, may, topics } from "./session.ts";
import { ago, count, orUnknown, rate, size, visible } from "./text.ts";
import {
  boundText,
  findTopics,
  type Layout,
  layoutOf,
  PARTITIONS_MS,
  readTopic,
  recordsText,
  type Totals,
  totalsOf,
} from "./topic-state.ts";

const PAGE = 100;
const SIZES_MS = 5_000;

const COLUMNS = [
  ...["Name", "Appended/s", "Read/s", "Records", "Size", "Last append"],
  ...["Highest lag", "Dead letters"],
];
const MORE_COLUMNS = ["Appended/s", "Read/s", "Size", "Last append"];

/** What the servers did not report is undefined. */
interface Row {
  readonly name: string;
  readonly layout: Layout | undefined;
  readonly totals: Totals | undefined;
  readonly groups: readonly Group[] | undefined;
  /** The one of Kafka's groups with the highest lag, if there is one. */
  readonly kafka: readonly KafkaGroup[] | undefined;
}

export function TopicsPage() {
  const filter = parameter("search");
  const [lastPage, showUpTo] = pageParameter();
  const shown = (lastPage + 1) * PAGE;
  const [isNew, setNew] = useState(false);
  const loads = useLoads();
  const list = usePolled(
    (signal) => readRows(filter, shown, signal),
    SIZES_MS,
    `${filter}/${shown}`,
  );
  const { rows, hasMore } = list.value ?? { rows: undefined, hasMore: false };
  const isEmpty = filter === "" && !hasMore && rows?.every((row) => row.totals?.isUnused);
  // The topic that was created, if there is one beside `default`.
  const first = isEmpty ? (rows?.find(({ name }) => name !== "default") ?? rows?.[0]) : undefined;
  return (
    <>
      <Heading title="Topics">
        <SearchField
          label="Filter by name"
          text={filter}
          onInput={(text) => setFilter({ search: text.trim() })}
        />
        <button type="button" class="main" onClick={() => setNew(true)}>
          New topic
        </button>
      </Heading>
      {list.error === undefined ? <Failure text={loads.error} /> : <PollFailure of={list} />}
      {may(Action.MONITOR) && <MissingTopics />}
      {first?.layout !== undefined ? (
        <FirstRecord layout={first.layout} />
      ) : (
        may(Action.MONITOR) && <LoadCharts topic="" loads={loads} />
      )}
      {rows?.length === 0 && (
        <p class="card empty">
          {filter === "" ? "There are no topics yet." : "No topics match this filter."}
        </p>
      )}
      {rows !== undefined && rows.length > 0 && <TopicTable rows={rows} loads={loads} />}
      {hasMore && (
        <button type="button" onClick={() => showUpTo(lastPage + 1)}>
          Show more
        </button>
      )}
      {isNew && <NewTopicDialog onClose={() => setNew(false)} />}
    </>
  );
}

function NewTopicDialog({ onClose }: { readonly onClose: () => void }) {
  const [partitions, setPartitions] = useState("1");
  const isPartitioned = Number(partitions) > 1;
  const send = async (fields: FormData) => {
    const topic = `${fields.get("name")}`.trim();
    const partitioning = Number(fields.get("partitioning")) as Partitioning;
    const settings = isPartitioned ? { partitions: Number(partitions), partitioning } : {};
    await topics.createTopic({ topic, settings });
    location.hash = placeOf("topics", topic);
  };
  return (
    <Dialog title="New topic" onClose={onClose}>
      <Form action="Create" onSend={send}>
        <label>
          Name
          <input name="name" required autocomplete="off" autocapitalize="off" />
        </label>
        <div class="fields">
          <label>
            Partitions
            <input
              type="number"
              required
              min={1}
              max={PARTITION_COUNT_MAX}
              value={partitions}
              onInput={(event) => setPartitions(event.currentTarget.value)}
            />
          </label>
          <label>
            Partitioning
            <select name="partitioning" disabled={!isPartitioned}>
              <option value={Partitioning.KEY}>by key</option>
              <option value={Partitioning.CLIENT}>by client</option>
            </select>
          </label>
        </div>
        <p class="soft">
          Partitions spread a topic over several servers, and records are ordered only within each.
          Select "by client" if your producers have their own partitioner. A topic with several
          partitions can get more only if it is partitioned by client.
        </p>
      </Form>
    </Dialog>
  );
}

function TopicTable({ rows, loads }: { readonly rows: readonly Row[]; readonly loads: Loads }) {
  return (
    <Table columns={COLUMNS} more={MORE_COLUMNS}>
      {rows.map(({ name, layout, totals, groups: found, kafka }) => {
        const { partitionCount = 1 } = layout ?? {};
        const { unknown = [] } = totals ?? {};
        const isPartial = unknown.length > 0;
        const now = loadOf(loads.servers ?? [], name);
        return (
          <tr key={name}>
            <th scope="row">
              <a href={placeOf("topics", name)}>{name}</a>{" "}
              {partitionCount > 1 && <small class="soft">{count(partitionCount)} partitions</small>}
              {isPartial && <small class="behind">No status for {namePartitions(unknown)}</small>}
            </th>
            <td class="more">{orUnknown(now.appended, rate)}</td>
            <td class="more">{orUnknown(now.read, rate)}</td>
            <td class={isPartial || totals?.hasGaps ? "wrapped" : ""}>
              {orUnknown(totals, recordsText)}
            </td>
            <td class="more">
              {boundText(totals?.diskBytes, isPartial, totals?.isSplitting, size)}
            </td>
            <td class="more">
              {orUnknown(isPartial ? undefined : totals, (all) => ago(all.lastAppendUs))}
            </td>
            <td class="wrapped">
              <HighestLag topic={name} own={found} kafka={kafka} />
            </td>
            <td class="wrapped">
              <DeadLetterCount topic={name} own={found} />
            </td>
          </tr>
        );
      })}
    </Table>
  );
}

function DeadLetterCount({ topic, own }: { readonly topic: string; readonly own: Row["groups"] }) {
  if (own?.length === 0) return <>–</>;
  const sum = own?.reduce((all, { status }) => all + (status?.asideRecords ?? 0), 0);
  const isPartial = own?.some((one) => one.incomplete || !one.status) === true;
  const isDividing = own?.some((one) => one.status?.dividing);
  const text = boundText(sum, isPartial, isDividing);
  return sum ? (
    <a class="behind" href={placeOf("topics", topic, "groups")}>
      {text}
    </a>
  ) : (
    text
  );
}

function HighestLag(props: {
  readonly topic: string;
  readonly own: Row["groups"];
  readonly kafka: Row["kafka"];
}) {
  const own = furthestBehind(props.own ?? []);
  const [kafka] = props.kafka ?? [];
  const link = (name: string, behind: string | undefined, ...place: string[]) => (
    <a
      href={placeOf("topics", props.topic, "groups", ...place)}
      class={behind === undefined ? "" : "behind"}
    >
      <span class="word">{name}:</span> {behind ?? "up to date"}
    </a>
  );
  if (kafka && (own === undefined || kafka.lagRecords > (own.status?.lagRecords ?? 0n)))
    return link(`${visible(kafka.name)} (Kafka)`, kafkaBehindText(kafka));
  if (own !== undefined) return link(own.name, behindText(own), own.name);
  return <>{orUnknown(props.own && props.kafka, () => "–")}</>;
}

async function readRows(filter: string, wanted: number, signal: AbortSignal) {
  const found = await findTopics(topics, filter, wanted + 1, signal);
  const rows = await askEach(found.slice(0, wanted), ({ name }) => readRow(name, signal));
  return { rows, hasMore: found.length > wanted };
}

async function readRow(name: string, signal: AbortSignal): Promise<Row> {
  // A topic may be deleted since it was listed, or have no leader: the list shows its name all the same.
  const [topic, listed] = await Promise.all([
    readTopic(topics, name, signal).catch(() => undefined),
    groups
      .listGroups({ topic: name, pageSize: 1_000 }, { signal, timeoutMs: PARTITIONS_MS })
      .catch(() => undefined),
  ]);
  const kafka = listed?.mayHaveKafkaGroups
    ? await listKafkaGroups(name, 1, signal).then(
        (list) =>
          list.groups.length === 0 && list.unknownPartitions.length > 0 ? undefined : list.groups,
        () => undefined,
      )
    : [];
  signal.throwIfAborted();
  return {
    name,
    layout: topic?.topic && layoutOf(topic.topic),
    totals: topic && totalsOf(topic),
    groups: listed?.groups,
    kafka,
  };
}
