import { describeMissedDeadline } from "../base/setting-risks.ts";
import type { Topic } from "../gen/proglog/v1/topic_service_pb.ts";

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
