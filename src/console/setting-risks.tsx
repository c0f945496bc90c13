import { partitionName } from "../base/partitions.ts";
import {
  briefRetriesOf,
  describeMissedDeadline,
  HISTORY_LOSSES,
  isExposedToRetention,
  retentionOf,
} from "../base/setting-risks.ts";
import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import type { Topic } from "../gen/proglog/v1/topic_service_pb.ts";
import { isPartitioned } from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { groups, topics } from "./session.ts";
import type { Change } from "./settings.ts";
import { PAGE_MAX, PARTITIONS_MS } from "./topic-state.ts";

const EVERY_MS = 10_000;

/** Warns of a topic's settings that rarely do what their user expects. */
export function TopicRisks({ found }: { readonly found: Topic }) {
  const deadline = describeMissedDeadline(found);
  const limits = retentionOf(found);
  return (
    <>
      {deadline !== undefined && (
        <p class="warning">
          This topic {deadline}. If it has no conditional appends by key, set{" "}
          <code>conflict-window-records</code> to 1.
        </p>
      )}
      {limits !== undefined && <ExposedGroups topic={found.name} limits={limits} />}
    </>
  );
}

/** Warns before compaction or erasure is turned on. @param props.isEmpty the topic has never had a record */
export function HistoryRisks(props: {
  readonly changes: readonly Change[];
  readonly isEmpty: boolean;
}) {
  const turnsOn = (setting: keyof typeof HISTORY_LOSSES) =>
    props.changes.some(
      ({ name, effective, wanted }) => name === setting && effective !== "on" && wanted === "on",
    );
  return (
    <>
      {turnsOn("compaction") && !props.isEmpty && (
        <p class="warning">
          In this topic, {HISTORY_LOSSES.compaction}. To remove only the records of deleted keys,
          use <code>erase-deleted-keys</code>.
        </p>
      )}
      {turnsOn("erase-deleted-keys") && (
        <p class="warning">In this topic, {HISTORY_LOSSES["erase-deleted-keys"]}.</p>
      )}
    </>
  );
}

/** Warns of the risky settings of a consumer group. */
export function GroupRisks({ found }: { readonly found: Group }) {
  const time = briefRetriesOf(found);
  return (
    <>
      {time !== undefined && (
        <p class="warning">
          This group retries a record for only {time}, so a short outage turns records into dead
          letters. Raise its <code>max-attempts</code>.
        </p>
      )}
      {isExposedToRetention(found) && <ExposedGroup found={found} />}
    </>
  );
}

function ExposedGroups({ topic, limits }: { readonly topic: string; readonly limits: string }) {
  const request = { topic, pageSize: PAGE_MAX, includePartitions: true };
  const { value, error } = usePolled(
    (signal) => groups.listGroups(request, { signal, timeoutMs: PARTITIONS_MS }),
    EVERY_MS,
    topic,
  );
  if (value === undefined) return <Unchecked error={error} />;
  return (
    <>
      {value.groups.filter(isExposedToRetention).map(({ name }) => (
        <RetentionWarning key={name} topic={topic} group={name} limits={limits} />
      ))}
    </>
  );
}

function ExposedGroup({ found }: { readonly found: Group }) {
  const topic = isPartitioned(found) ? partitionName(found.topic, 0) : found.topic;
  const { value, error } = usePolled(
    (signal) => topics.getTopic({ topic }, { signal, timeoutMs: PARTITIONS_MS }),
    EVERY_MS,
    topic,
  );
  if (value?.topic === undefined) return <Unchecked error={error} />;
  const limits = retentionOf(value.topic);
  if (limits === undefined) return null;
  return <RetentionWarning topic={found.topic} group={found.name} limits={limits} />;
}

function RetentionWarning(props: {
  readonly topic: string;
  readonly group: string;
  readonly limits: string;
}) {
  const { topic, group, limits } = props;
  return (
    <p class="warning">
      The topic's retention ({limits}) also removes records that consumer group{" "}
      <a href={placeOf("topics", topic, "groups", group, "settings")}>{group}</a> has not processed.
      Set its <code>holds-retention</code> to on, or to off to accept that.
    </p>
  );
}

function Unchecked({ error }: { readonly error: string | undefined }) {
  if (error === undefined) return null;
  return <p class="soft note">It is not known whether retention removes unprocessed records.</p>;
}
