import { useMemo, useState } from "preact/hooks";
import {
  type GetGroupResponse,
  type Group,
  type GroupMember,
  GroupSettingsSchema,
} from "../gen/proglog/v1/group_service_pb.ts";
import { BlockedNotice } from "./blocked-notice.tsx";
import { LAG_COLUMNS, LagCells } from "./group-cells.tsx";
import { MoveDialog } from "./group-dialogs.tsx";
import {
  exactLagOf,
  figureOf,
  groupWarnings,
  healthOf,
  isHeldBack,
  isPartitioned,
  isPaused,
  jobCountOf,
  lagParts,
  lagText,
  mayDiffer,
  oldestPendingText,
  outcomeFigures,
  waitingTimeText,
} from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import {
  BlockedKeys,
  DeadLetters,
  DelayedRecords,
  QueuedJobs,
  RetryingRecords,
  RunningJobs,
} from "./job-kinds.tsx";
import { jobPlace } from "./job-link.ts";
import { workerOf } from "./jobs.ts";
import { LagChart } from "./lag-chart.tsx";
import { PartitionTable } from "./partition-table.tsx";
import { Badge, Deletion, Figures, Heading, Table, Tabs } from "./parts.tsx";
import { PauseButtons } from "./pause-buttons.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { retriesText } from "./retries.ts";
import { SchedulesPart } from "./schedules-part.tsx";
import { groups } from "./session.ts";
import { settingsOf, updateOf } from "./settings.ts";
import { SettingsForm } from "./settings-form.tsx";
import { Subject } from "./subject.tsx";
import { ago, count } from "./text.ts";
import { PARTITIONS_MS } from "./topic-state.ts";
import { TransactionWarning } from "./transactions-part.tsx";

const EVERY_MS = 2_000;

const MORE_COLUMNS = ["Position", "Oldest pending", ...LAG_COLUMNS];
const PARTITION_COLUMNS = ["Lag", ...MORE_COLUMNS, "Dead letters"];

const JOB_PARTS = new Map([
  ["queued", QueuedJobs],
  ["running", RunningJobs],
  ["retries", RetriesPart],
  ["blocked", BlockedKeys],
  ["delayed", DelayedPart],
  ["dead-letters", DeadLetters],
]);

export function GroupPage(props: {
  readonly topic: string;
  readonly group: string;
  readonly part: string;
}) {
  const { topic, group, part } = props;
  const read = (signal?: AbortSignal) =>
    groups.getGroup(
      { topic, group, includeActivity: true },
      { ...(signal && { signal }), timeoutMs: PARTITIONS_MS },
    );
  const polled = usePolled(read, EVERY_MS, "");
  const { value, error, refresh } = polled;
  const found = value?.group;
  const tabs = {
    overview: "Overview",
    ...jobTabs(error === undefined ? found : undefined),
    schedules: "Schedules",
    ...(found && isPartitioned(found) && { partitions: "Partitions" }),
    settings: "Settings",
  };
  const readIdentity = async () => identityOf((await read()).group);
  return (
    <Subject noun="group" identity={identityOf(found)} read={readIdentity}>
      <Heading
        title={group}
        above={[
          ["Topics", placeOf()],
          [topic, placeOf("topics", topic, "groups")],
        ]}
        badge={found && error === undefined && <Badge status={healthOf(found)} />}
      >
        <div class="bar">
          <a href={jobPlace(topic, group)}>Find a job</a>
          {found && <PauseButtons found={found} onChange={refresh} />}
          {found && <MoveButton found={found} onChange={refresh} />}
        </div>
      </Heading>
      <PollFailure of={polled} />
      <Tabs
        label="Group sections"
        all={tabs}
        chosen={part}
        placeOf={(name) => placeOf("topics", topic, "groups", group, name)}
      />
      {value && found && (
        <Part
          part={part}
          found={found}
          response={value}
          isStale={error !== undefined}
          onChange={refresh}
        />
      )}
    </Subject>
  );
}

function identityOf(group: Group | undefined): string {
  return `${group?.createTime?.seconds}.${group?.createTime?.nanos}`;
}

function MoveButton(props: { readonly found: Group; readonly onChange: () => void }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Move…
      </button>
      {isOpen && (
        <MoveDialog group={props.found} onDone={props.onChange} onClose={() => setOpen(false)} />
      )}
    </>
  );
}

/** The tabs that list jobs. They have no counts while the group is not known. */
function jobTabs(found: Group | undefined) {
  const label = ([title, text]: readonly [string, string], isBad = false) => (
    <>
      {title} {found && <Badge status={{ text, tone: isBad ? "bad" : "" }} />}
    </>
  );
  const [queued, running, retrying, blocked] = lagParts(found ?? {});
  return {
    queued: label(queued),
    running: label(running),
    retries: label(retrying),
    blocked: label(blocked),
    delayed: label(["Delayed", found ? figureOf(found, "delayedRecords") : ""]),
    "dead-letters": label(
      ["Dead letters", found ? figureOf(found, "asideRecords") : ""],
      Boolean(found?.status?.asideRecords),
    ),
  };
}

function Part(props: Parameters<typeof Overview>[0] & { readonly part: string }) {
  const { part, found } = props;
  if (part === "settings") return <SettingsPart {...props} />;
  if (part === "partitions" && isPartitioned(found)) return <PartitionsPart found={found} />;
  if (part === "schedules")
    return <SchedulesPart topic={found.topic} group={found.name} partitions={found.partitions} />;
  const Jobs = JOB_PARTS.get(part) ?? Overview;
  return (
    <>
      <Warnings found={found} />
      <Jobs {...props} />
    </>
  );
}

function Overview(props: {
  readonly found: Group;
  readonly response: GetGroupResponse;
  readonly isStale: boolean;
  readonly onChange: () => void;
}) {
  const { found, response, isStale } = props;
  const { topic, name: group } = found;
  const latest = useMemo(
    () => ({ value: isStale ? undefined : exactLagOf(found) }),
    [found, isStale],
  );
  const readHistory = (signal: AbortSignal) =>
    groups.getGroup({ topic, group, includeLagHistory: true }, { signal });
  return (
    <>
      {jobCountOf(found, "blockedByDeadLetter") > 0 && <BlockedNotice found={found} />}
      {isHeldBack(found) && <TransactionWarning topic={topic} />}
      <div class="tiles">
        <Figures
          all={[
            ["Lag", lagText(found)],
            ["Waiting time", waitingTimeText(found)],
            ["Oldest pending", oldestPendingText(found)],
          ]}
        />
      </div>
      <LagChart latest={latest} readHistory={readHistory} />
      <div class="columns">
        <Workers response={response} />
        <Outcomes found={found} />
      </div>
      <p class="soft note">{retriesText(found.effectiveSettings)}</p>
    </>
  );
}

function Outcomes({ found }: { readonly found: Group }) {
  return (
    <section class="card outcomes" aria-label="Outcomes">
      <header>
        <h2>Outcomes</h2>
        {found.activity && (
          <span class="soft">Counting began {ago(found.activity.startTimeUnixUs)}</span>
        )}
      </header>
      <dl class="facts">
        {outcomeFigures(found).map(([title, text]) => (
          <div key={title}>
            <dt>{title}</dt>
            <dd>{text}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}

function Warnings({ found }: { readonly found: Group }) {
  return (
    <div class="advice">
      {isPaused(found) && (
        <p class="warning">
          {mayDiffer(found)
            ? "This group is paused in some partitions, but may deliver jobs in others."
            : "This group is paused, and delivers no jobs until it is resumed."}
        </p>
      )}
      {Boolean(found.activity?.overdueSchedules) && (
        <p class="warning">
          This topic has{" "}
          <a href={placeOf("topics", found.topic, "groups", found.name, "schedules")}>
            overdue schedules
          </a>
          . Start their program, or delete them.
        </p>
      )}
      {groupWarnings(found, Date.now()).map((warning) => (
        <p key={warning} class="warning">
          {warning}
        </p>
      ))}
    </div>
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
      <p class="soft note">{retriesText(found.effectiveSettings)}</p>
      <RetryingRecords found={found} onChange={onChange} />
    </>
  );
}

function DelayedPart({ found }: { readonly found: Group }) {
  return <DelayedRecords topic={found.topic} group={found.name} found={found} />;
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
          <LagCells progress={{ status }} />
          <td class={status.asideRecords > 0 ? "behind" : ""}>{count(status.asideRecords)}</td>
        </>
      )}
    />
  );
}

function Workers({ response: { members, group } }: { readonly response: GetGroupResponse }) {
  return (
    <section class="card members" aria-label="Workers">
      <h2>Workers</h2>
      {members.length > 0 ? (
        <Table columns={["Worker", "Running"]} isScrolled>
          {workersOf(members).map(({ name, inFlightRecords }) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>{count(inFlightRecords)}</td>
            </tr>
          ))}
        </Table>
      ) : (
        <p class="soft">
          {group?.activity?.workers === undefined
            ? "It is not known whether workers are connected."
            : group.activity.workers > 0
              ? "A worker is waiting, but has not sent its name."
              : "No worker is connected."}
        </p>
      )}
    </section>
  );
}

/** Combines the members of each process. They are sorted, because the server's order changes with every delivery. */
function workersOf(members: readonly GroupMember[]) {
  const workers = [...Map.groupBy(members, ({ name }) => workerOf(name))].map(([name, own]) => ({
    name,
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
        subject={`${topic} ${group} ${identityOf(props.found)}`}
        all={settingsOf(GroupSettingsSchema, settings, effectiveSettings)}
        onSave={async (edits) => {
          await groups.updateGroup({
            topic,
            group,
            ...updateOf(GroupSettingsSchema, edits),
          });
          props.onChange();
        }}
      />
      <Deletion
        kind="group"
        name={group}
        effect={`This permanently deletes the group's progress (lag: ${lagText(props.found)}) and its list of dead letters (${figureOf(props.found, "asideRecords")}). The topic keeps its records.`}
        onDelete={async () => {
          await groups.deleteGroup({ topic, group });
          location.hash = placeOf("topics", topic, "groups");
        }}
      />
    </>
  );
}
