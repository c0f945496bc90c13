import { useState } from "preact/hooks";
import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import { GroupCell, LAG_COLUMNS, LagCells } from "./group-cells.tsx";
import { NewGroupDialog } from "./group-dialogs.tsx";
import { behindText, figureOf, groupWarnings, oldestPendingText } from "./group-state.ts";
import { usePolled } from "./hooks.ts";
import { KafkaGroups } from "./kafka-groups.tsx";
import { Table } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { groups } from "./session.ts";
import { type Layout, PARTITIONS_MS } from "./topic-state.ts";

const EVERY_MS = 2_000;

const MORE_COLUMNS = [
  "Oldest pending",

  ...LAG_COLUMNS,
  "Delayed",
  "Active members",
];
const COLUMNS = ["Group", "Lag", ...MORE_COLUMNS, "Dead letters"];

export function GroupsPart(props: { readonly topic: string; readonly layout: Layout }) {
  const { topic, layout } = props;
  const [isNew, setNew] = useState(false);
  const polled = usePolled(
    (signal) =>
      groups.listGroups(
        { includeActivity: true, topic, pageSize: 1_000 },
        { signal, timeoutMs: PARTITIONS_MS },
      ),
    EVERY_MS,
    topic,
  );
  const { value } = polled;
  const found = value?.groups;
  return (
    <section aria-label="Consumer groups">
      <div class="bar">
        <p class="soft gap">A consumer group shares the topic's records among workers.</p>
        <button type="button" class="main" onClick={() => setNew(true)}>
          New group
        </button>
      </div>
      <PollFailure of={polled} />
      {found
        ?.flatMap((group) => groupWarnings(group, Date.now()))
        .map((warning) => (
          <p key={warning} class="warning advice">
            {warning}
          </p>
        ))}
      {found?.length === 0 && !value?.mayHaveKafkaGroups && (
        <p class="card empty">This topic has no consumer groups.</p>
      )}
      {found !== undefined && found.length > 0 && (
        <Table columns={COLUMNS} more={MORE_COLUMNS}>
          {found.map((group) => (
            <Row key={group.name} group={group} />
          ))}
        </Table>
      )}
      {value?.mayHaveKafkaGroups && (
        <KafkaGroups topic={topic} partitionCount={layout.partitionCount} />
      )}
      {isNew && (
        <NewGroupDialog
          topic={topic}
          isPartitioned={layout.partitionCount > 1}
          onClose={() => setNew(false)}
        />
      )}
    </section>
  );
}

function Row({ group }: { readonly group: Group }) {
  const { status } = group;
  const behind = behindText(group);
  return (
    <tr>
      <GroupCell group={group} />
      <td class={behind === undefined ? "" : "wrapped behind"}>
        {behind ?? "up to date"}
        {status?.moving && " (moving)"}
      </td>
      <td class="more">{oldestPendingText(group)}</td>
      <LagCells progress={group} />
      <td class="more">{figureOf(group, "delayedRecords")}</td>
      <td class="more">{figureOf(group, "activeMembers")}</td>
      <td class={status?.asideRecords ? "behind" : ""}>{figureOf(group, "asideRecords")}</td>
    </tr>
  );
}
