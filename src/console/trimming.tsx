import { useState } from "preact/hooks";
import { allPartitions, namePartitions, partitionName } from "../base/partitions.ts";
import {
  mayHaveGaps,
  printJobCount,
  printRecordCount,
  type RecordCount,
  recordCountOf,
  statusesIn,
  sumOf,
} from "../client-core/removals.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import { askEach } from "./ask-each.ts";
import { Confirmation, Dialog, Form, PartitionField } from "./parts.tsx";
import { checkPlace, type Place, parseStrictPlace, placeInPartition, startOf } from "./search.ts";
import { messageOf, topics } from "./session.ts";
import { asSentence, clockTime, count } from "./text.ts";
import { type Layout, parsePartition, readTopic } from "./topic-state.ts";

const EFFECT = "Trimming permanently removes the records before a position.";

/** The first offset that a partition keeps. */
interface Cut {
  readonly partition: number;
  readonly beforeOffset: bigint;
  /** The partition has records before that offset. */
  readonly removesAny: boolean;
}

interface Plan extends RecordCount {
  readonly place: Place;
  readonly cuts: readonly Cut[];
  /** The unfinished jobs among the records, if their number is known. */
  readonly jobCount: bigint | undefined;
}

/** Trims a topic, or one of its partitions, after it has shown the number of records and the topic's name was entered. */
export function Trimming(props: { readonly layout: Layout; readonly onChange: () => void }) {
  const { layout, onChange } = props;
  const { name, partitionCount } = layout;
  const [isOpen, setOpen] = useState(false);
  const [done, setDone] = useState<string>();
  const [plan, setPlan] = useState<Plan>();
  const send = async (fields: FormData) => {
    setDone(undefined);
    const partition = parsePartition(`${fields.get("partition") ?? ""}`, partitionCount);
    const place = parseStrictPlace(`${fields.get("place")}`);
    checkPlace(place, layout, partition);
    const found = await planTrim(layout, partition, place);
    if (found.count === 0n) setDone("There are no records before that position.");
    else setPlan(found);
  };
  const confirm = async (fields: FormData, { cuts }: Plan) => {
    if (`${fields.get("name")}`.trim() !== name) {
      throw new RangeError("The name does not match this topic.");
    }
    setDone(await trim(layout, cuts).finally(onChange));
  };
  const close = () => {
    setOpen(false);
    setDone(undefined);
  };
  return (
    <div class="card bar settings">
      <p class="soft gap">{EFFECT}</p>
      <button type="button" class="danger" onClick={() => setOpen(true)}>
        Trim topic…
      </button>
      {isOpen && (
        <Dialog title={`Trim ${name}`} onClose={close}>
          <p>{EFFECT}</p>
          <Form action="Continue" onSend={send}>
            <div class="fields">
              <label>
                Remove the records before
                <input
                  name="place"
                  required
                  placeholder="an offset, 14:30, 7d ago, end"
                  autocomplete="off"
                />
              </label>
              {partitionCount > 1 && (
                <PartitionField partitionCount={partitionCount} none="All partitions" />
              )}
            </div>
            <p role="status">{done}</p>
          </Form>
        </Dialog>
      )}
      {plan !== undefined && (
        <Confirmation
          title={`Remove ${printRecordCount(plan, count)}?`}
          action="Trim"
          onConfirm={(fields) => confirm(fields, plan)}
          onClose={() => setPlan(undefined)}
        >
          {typeof plan.place === "object" && "timeUs" in plan.place && (
            <p>They were appended before {clockTime(plan.place.timeUs)}.</p>
          )}
          {plan.jobCount !== 0n && (
            <p>This drops {printJobCount(plan.jobCount, count)}, which will never run.</p>
          )}
          <label>
            Enter the topic name to confirm
            <input name="name" required autocomplete="off" />
          </label>
        </Confirmation>
      )}
    </div>
  );
}

function addressOf({ name, partitionCount }: Layout, partition: number): string {
  return partitionCount === 1 ? name : partitionName(name, partition);
}

/** Resolves the position once, so that the trim removes only the records that were counted. */
async function planTrim(layout: Layout, only: number | undefined, place: Place): Promise<Plan> {
  const partitions = only === undefined ? allPartitions(layout.partitionCount) : [only];
  const described = await readTopic(topics, layout.name);
  let removed = 0n;
  const jobCounts: (bigint | undefined)[] = [];
  const cuts = await askEach(partitions, async (partition) => {
    const start = startOf(placeInPartition(place, partition));
    const topic = addressOf(layout, partition);
    // Otherwise the records behind an open transaction would silently remain.
    const consistency = ReadConsistency.LINEARIZABLE;
    const found = await topics.findOffset(
      start.case === "offset" ? { topic } : { topic, start, consistency },
    );
    const beforeOffset = start.case === "offset" ? start.value : found.offset;
    // The reported next offset leaves out the records that an open transaction holds back.
    const status = statusesIn(described)[partition];
    const nextOffset = status ? status.firstOffset + recordCountOf(status) : beforeOffset;
    if (start.case === "offset" && beforeOffset > nextOffset) {
      throw new RangeError(
        `Cannot trim before offset ${beforeOffset}, because the next offset is ${nextOffset}.`,
      );
    }
    const removesAny = beforeOffset > found.firstOffset;
    if (removesAny) {
      removed += beforeOffset - found.firstOffset;
      const preview = { topic, topicId: layout.id, previewBeforeOffset: beforeOffset };
      jobCounts.push((await topics.trimTopic(preview)).droppedJobs);
    }
    return { partition, beforeOffset, removesAny };
  });
  return {
    place,
    cuts,
    jobCount: sumOf(jobCounts),
    count: removed,
    isUpperBound: mayHaveGaps(described),
  };
}

/** @returns a sentence that says what was done @throws {RangeError} naming the partitions that have failed */
async function trim(layout: Layout, cuts: readonly Cut[]): Promise<string> {
  const { name, id: topicId, partitionCount } = layout;
  const jobCounts: (bigint | undefined)[] = [];
  const send = async ({ partition, beforeOffset, removesAny }: Cut) => {
    const topic = addressOf(layout, partition);
    const response = await topics.trimTopic({ topic, topicId, beforeOffset });
    if (removesAny) jobCounts.push(response.droppedJobs);
    return response;
  };
  const dropped = () => {
    const jobCount = sumOf(jobCounts);
    return jobCount === 0n ? "" : ` The trim dropped ${printJobCount(jobCount, count)}.`;
  };
  const [only] = cuts;
  if (only !== undefined && cuts.length === 1) {
    const subject = partitionCount === 1 ? "The topic" : `Partition ${only.partition}`;
    return `${subject} now begins at offset ${(await send(only)).firstOffset}.${dropped()}`;
  }
  const outcomes = await askEach(cuts, (cut) =>
    send(cut).then(
      () => [],
      (thrown) => [{ partition: cut.partition, error: messageOf(thrown) }],
    ),
  );
  const failed = outcomes.flat();
  if (failed[0] === undefined) return `All partitions of ${name} were trimmed.${dropped()}`;
  const which = namePartitions(failed.map(({ partition }) => partition));
  const others = failed.length < partitionCount ? " The other partitions were trimmed." : "";
  throw new RangeError(`Cannot trim ${which}: ${asSentence(failed[0].error)}${others}${dropped()}`);
}
