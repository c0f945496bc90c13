import { type Group, JobState } from "../gen/proglog/v1/group_service_pb.ts";
import { jobCountOf, jobCountText } from "./group-state.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { nameOf } from "./jobs.ts";
import { KeyPreview } from "./record-view.tsx";
import { groups } from "./session.ts";

const EVERY_MS = 5_000;
const KEYS_MAX = 3;

/** Names the first keys whose jobs wait for a dead letter, and the remedy. */
export function BlockedNotice({ found }: { readonly found: Group }) {
  const { topic, name: group, partitions } = found;
  const first = partitions.find((one) => jobCountOf(one, "blockedByDeadLetter"));
  const name = nameOf(topic, first?.partition);
  // The notice is complete without the keys, which the visitor may not be allowed to read.
  const { value } = usePolled(
    (signal) =>
      groups.listBlocking(
        { topic: name, group, pageSize: KEYS_MAX, includeRecords: true },
        { signal },
      ),
    EVERY_MS,
    name,
  );
  const keys = (value?.records ?? [])
    .filter(({ state }) => state === JobState.DEAD_LETTER)
    .flatMap(({ record }) => (record?.record?.key.length ? [record.record.key] : []));
  const place = (part: string) => placeOf("topics", topic, "groups", group, part);
  return (
    <p class="warning advice">
      Dead letters block {jobCountText(found, "blockedByDeadLetter")}{" "}
      {jobCountOf(found, "blockedByDeadLetter") === 1 ? "job" : "jobs"}
      {keys.map((key, at) => (
        <span key={at}>
          {at === 0 ? `, including those with the ${keys.length === 1 ? "key" : "keys"} ` : ", "}
          <code>
            <KeyPreview bytes={key} charactersMax={60} />
          </code>
        </span>
      ))}
      . Retry or cancel the dead letter of each <a href={place("blocked")}>blocked key</a>, or set{" "}
      <a href={place("settings")}>after-dead-letter</a> to <code>continue</code> for all keys.
    </p>
  );
}
