import { useMemo, useState } from "preact/hooks";
import {
  describeArchiveDamage,
  describeUnarchived,
  describeVerified,
} from "../base/archive-status.ts";
import { describeErasure } from "../base/erasure-status.ts";
import { namePartitions } from "../base/partitions.ts";
import { describeSplit } from "../base/split-status.ts";
import {
  canRemoveRecords,
  countAll,
  findRemoval,
  printRecordCount,
  statusesIn,
} from "../client-core/removals.ts";
import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import {
  type GetTopicResponse,
  type Topic,
  TopicSettingsSchema,
} from "../gen/proglog/v1/topic_service_pb.ts";
import { AddingPartitions } from "./adding-partitions.tsx";
import { FirstRecord } from "./first-record.tsx";
import { GroupsPart } from "./groups-part.tsx";
import { placeOf, usePolled } from "./hooks.ts";
import { DelayedRecords } from "./job-kinds.tsx";
import { KeysPart } from "./keys-part.tsx";
import { LoadCharts, useLoads } from "./load-charts.tsx";
import { PartitionsPart } from "./partitions-part.tsx";
import { Deletion, Dialog, Failure, Figures, Heading, Tabs } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { RecordsPart } from "./records-part.tsx";
import { SchedulesPart } from "./schedules-part.tsx";
import { may, topics } from "./session.ts";
import { TopicRisks } from "./setting-risks.tsx";
import { settingsOf, updateOf } from "./settings.ts";
import { SettingsForm } from "./settings-form.tsx";
import { Subject } from "./subject.tsx";
import { ago, clockTime, count, size } from "./text.ts";
import {
  boundText,
  type Layout,
  layoutOf,
  readTopic,
  recordsText,
  totalsOf,
} from "./topic-state.ts";
import { TransactionsPart, TransactionWarning } from "./transactions-part.tsx";
import { Trimming } from "./trimming.tsx";

const STATUS_MS = 4_000;

export function TopicPage(props: {
  readonly topic: string;
  readonly part: string;
  readonly query: string;
}) {
  const { topic, part, query } = props;
  const polled = usePolled((signal) => readTopic(topics, topic, signal), STATUS_MS, topic);
  const { value, refresh } = polled;
  const { topic: found, partitions = [] } = value ?? {};
  const layout = useMemo(() => found && layoutOf(found), [found?.id]);
  const statuses = useMemo(() => (value ? statusesIn(value) : []), [value]);
  const totals = value && totalsOf(value);
  const differing = partitions.flatMap((one) => (one.settingsDiffer ? one.partition : []));
  const damage = value && describeArchiveDamage(verificationsOf(value));
  const erasure = value === undefined ? [] : describeErasure(value, clockTime);
  const split = value === undefined ? [] : describeSplit(value, size);
  const hasTransactions = [value, ...partitions].some((one) => one?.status?.openTransactions);
  /** The partitions of the deleted topic that the archive has missed. */
  const [unarchived, setUnarchived] = useState<readonly string[]>();
  const readIdentity = async () => `${(await readTopic(topics, topic)).topic?.id}`;
  const tabs = {
    records: "Records",
    keys: "Keys",
    delayed: "Delayed",
    schedules: "Schedules",
    ...(partitions.length > 0 && { partitions: "Partitions" }),
    groups: "Consumer groups",
    transactions: "Transactions",
    ...(may(Action.MONITOR) && { load: "Load" }),
    settings: "Settings",
  };
  return (
    <>
      <Heading title={topic} above={[["Topics", placeOf()]]}>
        {value !== undefined && <TopicFigures response={value} layout={layout} />}
      </Heading>
      <PollFailure of={polled} />
      {totals !== undefined && totals.unknown.length > 0 && (
        <p class="warning">
          The status of {namePartitions(totals.unknown)} is unknown, so the totals are incomplete.
        </p>
      )}
      {differing.length > 0 && (
        <p class="warning advice">
          The settings of {namePartitions(differing)} differ from the topic's, because a change has
          not reached all partitions. Repeat that change.
        </p>
      )}
      {damage !== undefined && (
        <p class="warning">The archive has damage that could not be repaired: {damage}.</p>
      )}
      {split.length > 0 && (
        <p class="soft note" role="status">
          The partitions are being split: {split.join("; ")}.
        </p>
      )}
      {erasure.length > 0 && (
        <p class="soft note">Erasure of deleted keys: {erasure.join("; ")}.</p>
      )}
      {hasTransactions && part !== "transactions" && <TransactionWarning topic={topic} />}
      <Tabs
        label="Topic sections"
        all={tabs}
        chosen={part}
        placeOf={(name) => placeOf("topics", topic, name)}
      />
      <Subject noun="topic" identity={`${found?.id}`} read={readIdentity}>
        {part === "groups" ? (
          layout && <GroupsPart topic={topic} layout={layout} />
        ) : part === "partitions" && partitions.length > 0 ? (
          <PartitionsPart topic={topic} partitions={partitions} />
        ) : part === "keys" ? (
          layout && <KeysPart layout={layout} query={query} onChange={refresh} />
        ) : part === "delayed" ? (
          value && <DelayedRecords topic={topic} found={value} />
        ) : part === "schedules" ? (
          value && <SchedulesPart topic={topic} partitions={partitions} />
        ) : part === "transactions" ? (
          value && <TransactionsPart topic={topic} />
        ) : part === "load" ? (
          value && <LoadPart topic={topic} />
        ) : part === "settings" ? (
          value &&
          found && (
            <SettingsPart
              found={found}
              response={value}
              onChange={refresh}
              onUnarchived={setUnarchived}
            />
          )
        ) : (
          layout !== undefined && (
            <RecordsPart layout={layout} statuses={statuses} query={query} onChange={refresh}>
              {totals?.isUnused && <FirstRecord layout={layout} />}
            </RecordsPart>
          )
        )}
      </Subject>
      {unarchived !== undefined && (
        <Dialog title={`Deleted ${topic}`} onClose={leave}>
          <p class="warning">{describeUnarchived(unarchived)}.</p>
        </Dialog>
      )}
    </>
  );
}

function leave(): void {
  location.hash = placeOf();
}

function verificationsOf({ status, partitions }: GetTopicResponse) {
  const statuses = status === undefined ? partitions.map((one) => one.status) : [status];
  return statuses.map((one) => one?.archiveVerification);
}

function TopicFigures(props: {
  readonly response: GetTopicResponse;
  readonly layout: Layout | undefined;
}) {
  const { status, partitions } = props.response;
  const totals = totalsOf(props.response);
  if (totals === undefined) return null;
  const isPartial = totals.unknown.length > 0;
  const records = ["Records", recordsText(totals)] as const;
  const bytes = ["Size", boundText(totals.diskBytes, isPartial, totals.isSplitting, size)] as const;
  const verified = describeVerified(verificationsOf(props.response), ago);
  const archive = verified === undefined ? [] : [["Archive verified", verified] as const];
  if (status === undefined) {
    const rule = props.layout?.isByKey ? "by key" : "by client";
    return (
      <Figures
        all={[records, bytes, ["Partitions", `${count(partitions.length)}, ${rule}`], ...archive]}
      />
    );
  }
  const leader = ["Leader", status.leader?.address ?? "none"] as const;
  return (
    <Figures all={[records, ["Next offset", `${status.nextOffset}`], bytes, leader, ...archive]} />
  );
}

function LoadPart({ topic }: { readonly topic: string }) {
  const loads = useLoads();
  return (
    <>
      <Failure text={loads.error} />
      <LoadCharts topic={topic} loads={loads} />
    </>
  );
}

function SettingsPart(props: {
  readonly found: Topic;
  readonly response: GetTopicResponse;
  readonly onChange: () => void;
  readonly onUnarchived: (partitions: readonly string[]) => void;
}) {
  const { name: topic, id: topicId, settings, effectiveSettings } = props.found;
  return (
    <>
      <TopicRisks found={props.found} />
      <SettingsForm
        subject={`${topicId}`}
        all={settingsOf(TopicSettingsSchema, settings, effectiveSettings)}
        lossOf={async (edits) => {
          const update = updateOf(TopicSettingsSchema, edits);
          if (!canRemoveRecords(update.updateMask.paths)) return undefined;
          const current = await readTopic(topics, topic);
          const removal = await findRemoval(topics, topic, current, update, Date.now());
          return (
            removal &&
            `This permanently removes ${printRecordCount(removal, count)}: ${removal.causes.join("; ")}.`
          );
        }}
        onSave={async (edits) => {
          await topics.updateTopic({ topic, ...updateOf(TopicSettingsSchema, edits) });
          props.onChange();
        }}
      />
      <AddingPartitions layout={layoutOf(props.found)} onChange={props.onChange} />
      <Trimming layout={layoutOf(props.found)} onChange={props.onChange} />
      <Deletion
        kind="topic"
        name={topic}
        effect={`This permanently deletes the topic with ${printRecordCount(countAll(props.response), count)}, and its consumer groups, from all servers.`}
        onDelete={async () => {
          const { unarchivedPartitions } = await topics.deleteTopic({ topic, topicId });
          if (unarchivedPartitions.length === 0) leave();
          else props.onUnarchived(unarchivedPartitions);
        }}
      />
    </>
  );
}
