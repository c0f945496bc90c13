import { describeMissedDeadline, HISTORY_LOSSES } from "../base/setting-risks.ts";
import type { Topic } from "../gen/proglog/v1/topic_service_pb.ts";
import type { Change } from "./settings.ts";

/** Warns of a topic's settings that rarely do what their user expects. */
export function TopicRisks({ found }: { readonly found: Topic }) {
  const deadline = describeMissedDeadline(found);
  if (deadline === undefined) return null;
  return (
    <p class="warning">
      This topic {deadline}. If it has no conditional appends by key, set{" "}
      <code>conflict-window-records</code> to 1.
    </p>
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
