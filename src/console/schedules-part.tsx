import { useState } from "preact/hooks";
import type { Schedule } from "../gen/proglog/v1/group_service_pb.ts";
import { askEach } from "./ask-each.ts";
import { usePolled } from "./hooks.ts";
import { jobPlace } from "./job-link.ts";
import { nameOf } from "./jobs.ts";
import { pageOf } from "./pager.tsx";
import { Confirmation, Table } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { groups } from "./session.ts";
import { clockTime, orUnknown, visible } from "./text.ts";

const EVERY_MS = 5_000;
const MS_PER_CALL = 30;
const PAGE = 50;

interface Props {
  readonly topic: string;
  /** The group in which a last run is looked up. */
  readonly group?: string;
  /** Those without a status cannot be read. */
  readonly partitions: readonly { readonly partition: number; readonly status?: unknown }[];
}

export function SchedulesPart(props: Props) {
  const { topic, partitions } = props;
  // The list of a whole topic fails at a partition that cannot be read.
  const known = partitions.filter(({ status }) => status !== undefined);
  const isWhole = known.length === partitions.length;
  const names = isWhole ? [topic] : known.map(({ partition }) => nameOf(topic, partition));
  const polled = usePolled(
    (signal) => readSchedules(names, signal),
    Math.max(EVERY_MS, names.length * MS_PER_CALL),
    names.join(),
  );
  const { value, refresh } = polled;
  const { shown, pager } = pageOf(value ?? [], PAGE);
  const [deleted, setDeleted] = useState<string>();
  return (
    <section class="schedules" aria-label="Schedules">
      <PollFailure of={polled} />
      {!isWhole && (
        <p class="warning">This list omits the schedules of partitions that cannot be read.</p>
      )}
      {value?.some(({ overdue }) => overdue) && (
        <p class="warning advice">
          No scheduler has appended the next run of an overdue schedule. Start its program, or
          delete the schedule if it is no longer needed.
        </p>
      )}
      {value?.length === 0 && isWhole && (
        <p class="card empty">
          This topic has no stored schedules. A schedule appears when its scheduler starts.
        </p>
      )}
      {shown.length > 0 && (
        <Table columns={["Schedule", "Definition", "Last run", "Next run", "Actions"]} isText>
          {shown.map((one) => (
            <Row key={one.name} {...props} schedule={one} onDelete={() => setDeleted(one.name)} />
          ))}
        </Table>
      )}
      {pager}
      {shown.length > 0 && (
        <p class="soft note">
          Runs are shown in your time zone. Select a last run to see the state of its job.
        </p>
      )}
      {deleted !== undefined && (
        <Confirmation
          title={`Delete schedule ${visible(deleted)}?`}
          action="Delete"
          onConfirm={() => groups.deleteSchedule({ topic, name: deleted }).then(refresh)}
          onClose={() => setDeleted(undefined)}
        >
          <p>This does not stop a scheduler. One that still runs stores the schedule again.</p>
        </Confirmation>
      )}
    </section>
  );
}

/** Overdue schedules come first. */
async function readSchedules(names: readonly string[], signal: AbortSignal): Promise<Schedule[]> {
  const all: Schedule[] = [];
  await askEach(names, async (topic) => {
    let pageToken = "";
    do {
      const page = await groups.listSchedules({ topic, pageToken }, { signal });
      all.push(...page.schedules);
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  });
  return all.sort(
    (left, right) =>
      Number(right.overdue) - Number(left.overdue) || left.name.localeCompare(right.name),
  );
}

function Row(props: Props & { readonly schedule: Schedule; readonly onDelete: () => void }) {
  const { name, cron, timeZone, overdue, partition, lastOffset: offset } = props.schedule;
  const { lastRunTimeUnixUs, nextRunTimeUnixUs } = props.schedule;
  const print = (us: bigint) => clockTime(us).replace(/\.000$/, "");
  const last = lastRunTimeUnixUs === undefined ? "none" : print(lastRunTimeUnixUs);
  return (
    <tr>
      <th scope="row">
        {visible(name)} {overdue && <span class="badge bad">overdue</span>}
      </th>
      <td class="word">
        {cron === "" ? <i>computed by the program</i> : <code>{visible(cron)}</code>}{" "}
        <span class="soft">{visible(timeZone)}</span>
      </td>
      <td data-label="Last run">
        {offset === undefined ? (
          last
        ) : (
          <a href={jobPlace(props.topic, props.group, { partition, offset })}>{last}</a>
        )}
      </td>
      <td data-label="Next run" class={overdue ? "behind" : ""}>
        {orUnknown(nextRunTimeUnixUs, print)}
      </td>
      <td>
        <button type="button" class="danger" onClick={props.onDelete}>
          Delete…
        </button>
      </td>
    </tr>
  );
}
