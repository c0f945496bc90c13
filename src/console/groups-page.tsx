import { useMemo, useRef } from "preact/hooks";
import { type GroupRow, readGroupRows, selectRows } from "./all-groups.ts";
import { askEach } from "./ask-each.ts";
import { GroupCell, LAG_COLUMNS, LagCells } from "./group-cells.tsx";
import { exactLagOf, figureOf, lagText, oldestPendingText } from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { KafkaGroupLink, kafkaBehindText } from "./kafka-groups.tsx";
import { pageOf } from "./pager.tsx";
import { Choice, Heading, SearchField, Table } from "./parts.tsx";
import { parameter, setFilter } from "./place.ts";
import { PollFailure } from "./poll-failure.tsx";
import { groups, messageOf, topics } from "./session.ts";
import { ago, count, countOf, UNKNOWN } from "./text.ts";
import { findTopics } from "./topic-state.ts";

const PAGE = 50;
/** Each topic costs a call, so the pause between two rounds grows with their number. */
const PAUSE_MS_MIN = 3_000;
const PAUSE_MS_PER_TOPIC = 30;
const PROGRESS_MS = 500;

const MORE_COLUMNS = ["Oldest pending", ...LAG_COLUMNS];
const COLUMNS = ["Group", "Topic", "Lag", ...MORE_COLUMNS, "Dead letters"];
const ORDERS = { dead: "Dead letters", lag: "Lag", name: "Topic" };

interface Listing {
  readonly rows: readonly GroupRow[];
  readonly topicCount: number;
  /** The topics that have not been read once. */
  readonly unreadCount: number;
}

/** The consumer groups of all topics, including those of Kafka's clients. */
export function GroupsPage() {
  const text = parameter("search");
  const order = (["lag", "name"] as const).find((one) => one === parameter("order")) ?? "dead";
  const polled = useListing();
  const { value, error } = polled;
  const { rows = [], topicCount = 0, unreadCount = 0 } = value ?? {};
  const found = useMemo(() => selectRows(rows, text.trim(), order), [value, text, order]);
  const { shown, pager } = pageOf(found, PAGE);
  const gaps = rows.filter(({ kind }) => kind === "gap");
  const failedCount = new Set(gaps.map(({ topic }) => topic.id)).size;
  const isComplete = unreadCount === 0 && failedCount === 0;
  return (
    <>
      <Heading title="Consumer groups">
        <SearchField
          label="Filter by group or topic"
          text={text}
          onInput={(search) => setFilter({ search })}
        />
      </Heading>
      <PollFailure of={polled} />
      {failedCount > 0 && (
        <p class="warning">
          This list is incomplete, because some groups of {countOf(failedCount, "topic")} could not
          be listed.
        </p>
      )}
      <div class="bar">
        <span class="soft">Sort by</span>
        <Choice
          label="Order of the groups"
          all={ORDERS}
          chosen={order}
          onChoose={(order) => setFilter({ order })}
        />
        <span class="gap" />
        <span class="soft">
          {value === undefined
            ? error === undefined && "Loading…"
            : unreadCount > 0
              ? `Read ${count(topicCount - unreadCount)} of ${count(topicCount)} topics…`
              : describeTotal(rows.length - gaps.length, topicCount, isComplete)}
        </span>
      </div>
      {shown.length > 0 ? (
        <section class="groups" aria-label="Consumer groups">
          <Table columns={COLUMNS} more={MORE_COLUMNS}>
            {shown.map((row, at) => (
              <Row
                key={`${row.topic.id} ${row.kind} ${row.kind === "gap" ? at : row.group.name}`}
                row={row}
              />
            ))}
          </Table>
          {pager}
        </section>
      ) : (
        value !== undefined && (
          <p class="card empty">
            {!isComplete
              ? "No groups were found in the topics that have been read."
              : rows.length > 0
                ? "No groups match this filter."
                : "There are no consumer groups yet. Create one on a topic's Consumer groups tab."}
          </p>
        )
      )}
    </>
  );
}

function describeTotal(groupCount: number, topicCount: number, isComplete: boolean): string {
  const where = `in ${countOf(topicCount, "topic")}`;
  if (!isComplete && groupCount === 0) return `The number of groups ${where} is unknown`;
  return `Found ${isComplete ? "" : "at least "}${countOf(groupCount, "group")} ${where}`;
}

/** Reads all topics in rounds, and shows the results as they arrive, so that a slow topic hides no other. */
function useListing() {
  const latest = useRef(new Map<bigint, readonly GroupRow[]>());
  return usePolled<Listing>(
    async (signal, show) => {
      const all = await findTopics(topics, "", Number.POSITIVE_INFINITY, signal);
      const known = latest.current;
      const ids = new Set(all.map(({ id }) => id));
      for (const id of known.keys()) if (!ids.has(id)) known.delete(id);
      const listing = () => ({
        rows: all.flatMap(({ id }) => known.get(id) ?? []),
        topicCount: all.length,
        unreadCount: all.length - known.size,
      });
      const timer = setInterval(() => show(listing()), PROGRESS_MS);
      await askEach(all, async (topic) => {
        const rows = await readGroupRows(groups, topic, signal);
        signal.throwIfAborted();
        known.set(topic.id, rows);
      }).finally(() => clearInterval(timer));
      return listing();
    },
    (last) => Math.max(PAUSE_MS_MIN, (last?.topicCount ?? 0) * PAUSE_MS_PER_TOPIC),
    "",
  );
}

function Row({ row }: { readonly row: GroupRow }) {
  const { name, partitionCount } = row.topic;
  const topic = (
    <td class="cause word">
      <a href={placeOf("topics", name, "groups")}>{name}</a>
    </td>
  );
  const others = (text: string) =>
    MORE_COLUMNS.map((column) => (
      <td key={column} class="more">
        {text}
      </td>
    ));
  if (row.kind === "gap") {
    return (
      <tr>
        <th scope="row">
          <i>{UNKNOWN}</i> <small class="behind">{messageOf(row.cause)}</small>
        </th>
        {topic}
        <td>{UNKNOWN}</td>
        {others(UNKNOWN)}
        <td>{UNKNOWN}</td>
      </tr>
    );
  }
  if (row.kind === "kafka") {
    const { committedPartitions, commitTimeUnixUs } = row.group;
    const behind = kafkaBehindText(row.group);
    return (
      <tr>
        <th scope="row">
          <KafkaGroupLink topic={name} group={row.group.name} /> <span class="badge">Kafka</span>{" "}
          <small class="soft">
            Last commit {ago(commitTimeUnixUs)}
            {committedPartitions < partitionCount &&
              `, offsets in ${count(committedPartitions)} of ${count(partitionCount)} partitions`}
          </small>
        </th>
        {topic}
        <td class={behind === undefined ? "" : "wrapped behind"}>{behind ?? "0"}</td>
        {others("–")}
        <td>–</td>
      </tr>
    );
  }
  const { group } = row;
  return (
    <tr>
      <GroupCell group={group} />
      {topic}
      <td class={exactLagOf(group) === 0 ? "" : "wrapped behind"}>{lagText(group)}</td>
      <td class="more">{oldestPendingText(group)}</td>
      <LagCells progress={group} />
      <td class={group.status?.asideRecords ? "wrapped behind" : ""}>
        {figureOf(group, "asideRecords")}
      </td>
    </tr>
  );
}
