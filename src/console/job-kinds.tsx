import type { Group } from "../gen/proglog/v1/group_service_pb.ts";
import { cancellation } from "./cancel-job.ts";
import { JobList } from "./job-list.tsx";
import { groups, mayConsume } from "./session.ts";

interface OfGroup {
  readonly found: Group;
  readonly onChange: () => void;
}

export function DeadLetters({ found, onChange }: OfGroup) {
  const group = found.name;
  return (
    <JobList
      topic={found.topic}
      group={group}
      partitions={found.partitions.filter((one) => one.status?.asideRecords)}
      isIncomplete={found.incomplete}
      onChange={onChange}
      kind={{
        title: "Dead letters",
        item: "Dead letter",
        none: "This group has no dead letters.",
        late: "already retried, canceled or removed",
        hasReasons: true,
        list: (request, options) => groups.listAside({ ...request, group }, options),
        actions: [
          {
            verb: "Retry",
            done: "Retried",
            takesAll: true,
            change: (topic, offsets) => groups.retryAside({ topic, group, offsets }),
          },
          {
            verb: "Cancel",
            done: "Canceled",
            warning:
              "The group does not process canceled records, and continues with the later records of their keys.",
            ...cancellation(groups, group, (topic, offsets) =>
              groups.skipAside({ topic, group, offsets }),
            ),
          },
        ],
      }}
    />
  );
}

export function RetryingRecords({ found, onChange }: OfGroup) {
  const group = found.name;
  return (
    <JobList
      topic={found.topic}
      group={group}
      partitions={found.partitions.filter(
        ({ status }) => status && status.jobCounts?.retrying !== 0n,
      )}
      isIncomplete={found.incomplete}
      onChange={onChange}
      kind={{
        title: "Awaiting retry",
        item: "Waiting record",
        none: "No records await a retry.",
        late: "already delivered, canceled or removed",
        hasReasons: true,
        list: (request, options) => groups.listRetrying({ ...request, group }, options),
        actions: [
          {
            verb: "Retry",
            done: "Ended the delay of",
            change: (topic, offsets) =>
              groups.retryAside({ topic, group, offsets, includeRetrying: true }),
          },
          {
            verb: "Cancel",
            done: "Canceled",
            warning:
              "The group does not retry canceled records, and continues with the later records of their keys.",
            ...cancellation(groups, group, (topic, offsets) =>
              groups.skipAside({ topic, group, offsets, includeRetrying: true }),
            ),
          },
        ],
      }}
    />
  );
}

export function QueuedJobs({ found }: OfGroup) {
  const group = found.name;
  return (
    <JobList
      topic={found.topic}
      group={group}
      partitions={found.partitions.filter(
        ({ status }) => status && (status.jobCounts?.queued !== 0n || status.jobCounts.estimated),
      )}
      isIncomplete={found.incomplete}
      kind={{
        title: "Queued jobs",
        item: "Queued job",
        none: "No jobs are queued.",
        hasReasons: false,
        list: (request, options) => {
          const includeRecords = request.includeRecords && mayConsume(found.topic);
          return groups.listQueued({ ...request, group, includeRecords }, options);
        },
        actions: [],
      }}
    />
  );
}

export function RunningJobs({ found }: OfGroup) {
  const group = found.name;
  return (
    <JobList
      topic={found.topic}
      group={group}
      partitions={found.partitions.filter((one) => one.status?.inFlightRecords)}
      isIncomplete={found.incomplete}
      kind={{
        title: "Running jobs",
        item: "Running job",
        none: "No jobs are running.",
        note: "Workers hold these jobs, but may not have started all of them.",
        hasReasons: false,
        list: (request, options) => groups.listRunning({ ...request, group }, options),
        actions: [],
      }}
    />
  );
}

export function BlockedKeys({ found, onChange }: OfGroup) {
  const group = found.name;
  const both = { group, includeRetrying: true };
  return (
    <JobList
      topic={found.topic}
      group={group}
      partitions={found.partitions.filter(
        ({ status }) => status && status.jobCounts?.blockedKeys !== 0n,
      )}
      isIncomplete={found.incomplete}
      onChange={onChange}
      kind={{
        title: "Blocked keys",
        item: "Blocking job",
        none: "None of the jobs that the group has scanned waits for a dead letter or a retry.",
        note: "Each job below has failed or was postponed, and blocks the later jobs of its key. The tab counts those later jobs. Retry or cancel a job below to unblock its key.",
        late: "already delivered, canceled or removed",
        hasReasons: false,
        list: (request, options) => groups.listBlocking({ ...request, group }, options),
        actions: [
          {
            verb: "Retry",
            done: "Retried",
            change: (topic, offsets) => groups.retryAside({ ...both, topic, offsets }),
          },
          {
            verb: "Cancel",
            done: "Canceled",
            warning:
              "The group does not run canceled jobs, even if they have attempts left. It continues with the later jobs of their keys.",
            ...cancellation(groups, group, (topic, offsets) =>
              groups.skipAside({ ...both, topic, offsets }),
            ),
          },
        ],
      }}
    />
  );
}

export function DelayedRecords(props: {
  readonly topic: string;
  /** The group in which a job is opened. */
  readonly group?: string;
  /** The topic, or one of its groups. */
  readonly found: {
    readonly partitions: readonly { readonly partition: number; readonly status?: unknown }[];
  };
}) {
  const { partitions } = props.found;
  return (
    <JobList
      topic={props.topic}
      group={props.group}
      partitions={partitions.filter((one) => one.status)}
      isIncomplete={partitions.some((one) => !one.status)}
      kind={{
        title: "Delayed records",
        item: "Delayed record",
        none: "No records are waiting for their due time.",
        late: "already due, canceled or removed",
        hasReasons: false,
        list: groups.listDelayed,
        actions: [
          {
            verb: "Cancel",
            done: "Canceled",
            warning:
              "No consumer group ever receives a canceled record. Readers of the topic still see it.",
            ...cancellation(groups, undefined, (topic, offsets) =>
              groups.cancelDelayed({ topic, offsets }),
            ),
          },
        ],
      }}
    />
  );
}
