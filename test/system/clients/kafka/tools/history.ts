/** Finds anomalies in what VerifiableProducer and VerifiableConsumer report, by comparing it with the final log. */

export interface Position {
  readonly partition: number;
  readonly offset: number;
}

/** The producer sends the values 0, 1, 2 and so on. */
export interface NumberedRecord extends Position {
  readonly value: number;
}

export type ConsumerEvent =
  | { readonly kind: "assigned"; readonly atMs: number; readonly partitions: readonly number[] }
  | ({ readonly kind: "consumed" } & NumberedRecord)
  | ({ readonly kind: "committed"; readonly atMs: number } & Position);

/** The result of an OffsetFetch request. It is -1 if nothing is committed. */
export interface Observation extends Position {
  readonly sentMs: number;
}

export interface GroupHistory {
  readonly name: string;
  /** The events of each member, in their order. */
  readonly members: readonly (readonly ConsumerEvent[])[];
  /** In their order. No two requests overlap. */
  readonly observations: readonly Observation[];
}

export interface History {
  readonly sentCount: number;
  readonly acknowledged: readonly NumberedRecord[];
  /** The records that the topic holds at the end, in the order of each partition. */
  readonly log: readonly NumberedRecord[];
  readonly groups: readonly GroupHistory[];
}

export interface Anomaly {
  readonly kind: "lost" | "duplicated" | "reordered" | "unexpected" | "skipped" | "went back";
  readonly detail: string;
}

const placeOf = ({ partition, offset }: Position): string => `${partition}@${offset}`;

export function findAnomalies(history: History): Anomaly[] {
  const stored = new Map(history.log.map((record) => [placeOf(record), record.value]));
  return [
    ...checkLog(history, stored),
    ...history.groups.flatMap((group) =>
      [...checkReads(group, stored), ...checkCommits(group)].map(({ kind, detail }) => {
        return { kind, detail: `group ${group.name}: ${detail}` };
      }),
    ),
  ];
}

function* checkLog(history: History, stored: ReadonlyMap<string, number>): Generator<Anomaly> {
  for (const record of history.acknowledged) {
    if (stored.get(placeOf(record)) === record.value) continue;
    yield { kind: "lost", detail: `value ${record.value}, acknowledged at ${placeOf(record)}` };
  }
  const seen = new Set<number>();
  const lastValues = new Map<number, number>();
  for (const record of history.log) {
    const { partition, value } = record;
    const detail = `value ${value} at ${placeOf(record)}`;
    if (!(value >= 0 && value < history.sentCount)) yield { kind: "unexpected", detail };
    else if (seen.has(value)) yield { kind: "duplicated", detail };
    else if (value < (lastValues.get(partition) ?? 0)) yield { kind: "reordered", detail };
    seen.add(value);
    lastValues.set(partition, value);
  }
}

/** A member reads consecutive offsets until it gets the partition anew. Together the members read every record. */
function* checkReads(group: GroupHistory, stored: ReadonlyMap<string, number>): Generator<Anomaly> {
  const unread = new Set(stored.keys());
  for (const events of group.members) {
    const nextOffsets = new Map<number, number>();
    for (const event of events) {
      if (event.kind === "assigned") for (const one of event.partitions) nextOffsets.delete(one);
      if (event.kind !== "consumed") continue;
      const { partition, offset, value } = event;
      const place = placeOf(event);
      if (stored.get(place) !== value) {
        yield { kind: "unexpected", detail: `read value ${value} at ${place}` };
      }
      const next = nextOffsets.get(partition) ?? offset;
      if (offset !== next) {
        const kind = offset < next ? "went back" : "skipped";
        yield { kind, detail: `read ${place} instead of offset ${next}` };
      }
      nextOffsets.set(partition, offset + 1);
      unread.delete(place);
    }
  }
  for (const place of unread) yield { kind: "skipped", detail: `never read ${place}` };
}

/** After a commit is acknowledged or observed, neither OffsetFetch nor a new owner of the partition sees a lower offset. */
function* checkCommits({ members, observations }: GroupHistory): Generator<Anomaly> {
  const commits = members.flat().filter((event) => event.kind === "committed");
  const starts = members.flatMap((events) => [...startsOf(events)]);
  // The sort is stable, so a commit does not count for a request of the same millisecond.
  const timeline = [
    ...observations.map((one) => ({ ...one, atMs: one.sentMs, kind: "observed" as const })),
    ...starts.map((one) => ({ ...one, kind: "resumed" as const })),
    ...commits,
  ].sort((left, right) => left.atMs - right.atMs);
  const acknowledged = new Map<number, number>();
  const observed = new Map<number, number>();
  for (const event of timeline) {
    const { kind, partition, offset } = event;
    let lowest = acknowledged.get(partition) ?? -1;
    if (kind === "committed") acknowledged.set(partition, Math.max(lowest, offset));
    if (kind === "observed") {
      lowest = Math.max(lowest, observed.get(partition) ?? -1);
      observed.set(partition, offset);
    }
    if (offset >= lowest) continue;
    yield { kind: "went back", detail: `${kind} ${placeOf(event)} after offset ${lowest}` };
  }
}

/** The first record that a member reads after each assignment, with the time of the assignment. */
function* startsOf(events: readonly ConsumerEvent[]): Generator<Position & { atMs: number }> {
  const assignedMs = new Map<number, number>();
  for (const event of events) {
    if (event.kind === "assigned")
      for (const one of event.partitions) assignedMs.set(one, event.atMs);
    if (event.kind !== "consumed") continue;
    const atMs = assignedMs.get(event.partition);
    if (atMs !== undefined) yield { partition: event.partition, offset: event.offset, atMs };
    assignedMs.delete(event.partition);
  }
}
