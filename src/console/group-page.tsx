import { useMemo, useState } from "preact/hooks";
import {
  type GetGroupResponse,
  type Group,
  type GroupMember,
  GroupSettingsSchema,
} from "../gen/proglog/v1/group_service_pb.ts";
import { MoveDialog } from "./group-dialogs.tsx";
import {
  exactLagOf,
  figureOf,
  groupWarnings,
  isHeldBack,
  isPartitioned,
  isStopped,
  lagText,
  oldestPendingText,
} from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { DeadLetters, RetryingRecords } from "./job-kinds.tsx";
import { workerOf } from "./jobs.ts";
import { LagChart } from "./lag-chart.tsx";
import { PartitionTable } from "./partition-table.tsx";
import { Deletion, Failure, Figures, Heading, Table, Tabs } from "./parts.tsx";
import { retriesText } from "./retries.ts";
import { groups } from "./session.ts";
import { settingsOf, updateOf } from "./settings.ts";
import { SettingsForm } from "./settings-form.tsx";
import { ago, count } from "./text.ts";
import { PARTITIONS_MS } from "./topic-state.ts";
import { TransactionWarning } from "./transactions-part.tsx";

const EVERY_MS = 2_000;

const MORE_COLUMNS = ["Position", "Oldest pending", "In flight", "Awaiting redelivery"];
const PARTITION_COLUMNS = ["Lag", ...MORE_COLUMNS, "Dead letters"];

export function GroupPage(props: {
  readonly topic: string;
  readonly group: string;
  readonly part: string;
}) {
  const { topic, group, part } = props;
  const [isMoving, setMoving] = useState(false);
  const { value, error, refresh } = usePolled(
    (signal) =>
      groups.getGroup(
        { topic, group, includePartitions: true },
        { signal, timeoutMs: PARTITIONS_MS },
      ),
    EVERY_MS,
    "",
  );
  const found = value?.group;
  const tabs = {
    overview: "Overview",
    retries: "Awaiting retry",
    ...(found && isPartitioned(found) && { partitions: "Partitions" }),
    settings: "Settings",
  };
  return (
    <>
      <Heading
        title={group}
        above={[
          ["Topics", placeOf()],
          [topic, placeOf("topics", topic, "groups")],
        ]}
        badge={found && error === undefined && <GroupBadge group={found} />}
      >
        <button type="button" disabled={found === undefined} onClick={() => setMoving(true)}>
          Move…
        </button>
      </Heading>
      <Failure text={error} />
      <Tabs
        label="Group sections"
        all={tabs}
        chosen={part}
        placeOf={(name) => placeOf("topics", topic, "groups", group, name)}
      />
      {value === undefined || found === undefined ? null : part === "settings" ? (
        <SettingsPart found={found} onChange={refresh} />
      ) : part === "retries" ? (
        <RetriesPart found={found} onChange={refresh} />
      ) : part === "partitions" && isPartitioned(found) ? (
        <PartitionsPart found={found} />
      ) : (
        <Overview found={found} response={value} isStale={error !== undefined} onChange={refresh} />
      )}
      {isMoving && found !== undefined && (
        <MoveDialog group={found} onDone={refresh} onClose={() => setMoving(false)} />
      )}
    </>
  );
}

function GroupBadge({ group }: { readonly group: Group }) {
  const { moving, activeMembers } = group.status ?? {};
  if (isStopped(group)) return <span class="badge bad">stopped</span>;
  if (moving) return <span class="badge">moving</span>;
  if (activeMembers) return <span class="badge accent">working</span>;
  if (exactLagOf(group) !== 0) return null;
  if (isHeldBack(group)) return <span class="badge">waiting for a transaction</span>;
  return <span class="badge accent">up to date</span>;
}

function Overview(props: {
  readonly found: Group;
  readonly response: GetGroupResponse;
  readonly isStale: boolean;
  readonly onChange: () => void;
}) {
  const { found, response, isStale, onChange } = props;
  const { topic, name: group } = found;
  const latest = useMemo(
    () => ({ value: isStale ? undefined : exactLagOf(found) }),
    [found, isStale],
  );
  const readHistory = (signal: AbortSignal) =>
    groups.getGroup({ topic, group, includeLagHistory: true, includePartitions: true }, { signal });
  return (
    <>
      <Warnings found={found} />
      {isHeldBack(found) && <TransactionWarning topic={topic} />}
      <Figures
        all={[
          ["Lag", lagText(found)],
          ["In flight", figureOf(found, "inFlightRecords")],
          ["Awaiting redelivery", figureOf(found, "waitingRecords")],
          ["Blocked", figureOf(found, "blockedRecords")],
          ["Delayed", figureOf(found, "delayedRecords")],
          ["Dead letters", figureOf(found, "asideRecords")],
          ["Oldest pending", oldestPendingText(found)],
        ]}
      />
      <div class="columns">
        <LagChart latest={latest} readHistory={readHistory} />
        <Members response={response} />
      </div>
      <p class="soft note">{retriesText(found.effectiveSettings)}</p>
      <DeadLetters found={found} onChange={onChange} />
    </>
  );
}

function Warnings({ found }: { readonly found: Group }) {
  return (
    <>
      {groupWarnings(found, Date.now()).map((warning) => (
        <p key={warning} class="warning">
          {warning}
        </p>
      ))}
    </>
  );
}

function RetriesPart({
  found,
  onChange,
}: {
  readonly found: Group;
  readonly onChange: () => void;
}) {
  return (
    <>
      <Warnings found={found} />
      <p class="soft note">
        {retriesText(found.effectiveSettings)} Records that were appended with a delay are among the
        topic's <a href={placeOf("topics", found.topic, "delayed")}>delayed records</a>.
      </p>
      <RetryingRecords found={found} onChange={onChange} />
    </>
  );
}

function PartitionsPart({ found }: { readonly found: Group }) {
  return (
    <PartitionTable
      topic={found.topic}
      rows={found.partitions}
      columns={PARTITION_COLUMNS}
      more={MORE_COLUMNS}
      largest="Highest lag first"
      weightOf={({ lagRecords }) => Number(lagRecords)}
      cellsOf={(status) => (
        <>
          <td class="wrapped">
            {lagText({ status })}
            {status.moving && " (moving)"}
          </td>
          <td class="more">{`${status.position}`}</td>
          <td class="more">{ago(status.oldestOpenTimeUnixUs)}</td>
          <td class="more">{count(status.inFlightRecords)}</td>
          <td class="more">{count(status.waitingRecords)}</td>
          <td class={status.asideRecords > 0 ? "behind" : ""}>{count(status.asideRecords)}</td>
        </>
      )}
    />
  );
}

function Members({ response: { members, group } }: { readonly response: GetGroupResponse }) {
  return (
    <section class="card members" aria-label="Members">
      <h2>Members</h2>
      {members.length > 0 ? (
        <Table columns={["Worker", "Members", "In flight"]} isScrolled>
          {workersOf(members).map(({ name, memberCount, inFlightRecords }) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>{count(memberCount)}</td>
              <td>{count(inFlightRecords)}</td>
            </tr>
          ))}
        </Table>
      ) : (
        <p class="soft">
          {group?.status?.activeMembers
            ? "The topic's leader runs an older version, which does not list members."
            : group?.incomplete
              ? "The partitions that could be read have no members."
              : "No member has received records yet."}
        </p>
      )}
    </section>
  );
}

/** Combines the members of each process. They are sorted, because the server's order changes with every delivery. */
function workersOf(members: readonly GroupMember[]) {
  const workers = [...Map.groupBy(members, ({ name }) => workerOf(name))].map(([name, own]) => ({
    name,
    memberCount: own.length,
    inFlightRecords: own.reduce((sum, one) => sum + one.inFlightRecords, 0),
  }));
  return workers.sort(
    (left, right) =>
      Math.sign(right.inFlightRecords) - Math.sign(left.inFlightRecords) ||
      left.name.localeCompare(right.name),
  );
}

function SettingsPart(props: { readonly found: Group; readonly onChange: () => void }) {
  const { topic, name: group, settings, effectiveSettings } = props.found;
  return (
    <>
      <p class="soft note">{retriesText(effectiveSettings)}</p>
      <SettingsForm
        all={settingsOf(GroupSettingsSchema, settings, effectiveSettings)}
        onSave={async (edits) => {
          const includePartitions = isPartitioned(props.found);
          await groups.updateGroup({
            topic,
            group,
            includePartitions,
            ...updateOf(GroupSettingsSchema, edits),
          });
          props.onChange();
        }}
      />
      <Deletion
        kind="group"
        name={group}
        effect="This permanently deletes the group's progress and its list of dead letters. The topic keeps its records."
        onDelete={async () => {
          await groups.deleteGroup({ topic, group });
          location.hash = placeOf("topics", topic, "groups");
        }}
      />
    </>
  );
}
