import { useState } from "preact/hooks";
import { namePartitions, partitionName } from "../base/partitions.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import { askEach } from "./ask-each.ts";
import { Dialog, Form, PartitionField } from "./parts.tsx";
import { checkPlace, type Place, parsePlace, placeInPartition, startOf } from "./search.ts";
import { messageOf, topics } from "./session.ts";
import { asSentence } from "./text.ts";
import { type Layout, parsePartition } from "./topic-state.ts";

const EFFECT = "Trimming permanently removes the records before a position.";

/** Trims a topic, or one of its partitions, after its name was entered. */
export function Trimming(props: { readonly layout: Layout; readonly onChange: () => void }) {
  const { layout, onChange } = props;
  const { name, partitionCount } = layout;
  const [isOpen, setOpen] = useState(false);
  const [done, setDone] = useState<string>();
  const send = async (fields: FormData) => {
    setDone(undefined);
    const partition = parsePartition(`${fields.get("partition") ?? ""}`, partitionCount);
    const place = parseLimit(`${fields.get("place")}`);
    checkPlace(place, layout, partition);
    if (`${fields.get("name")}`.trim() !== name) {
      throw new RangeError("The name does not match this topic.");
    }
    setDone(await trim(layout, partition, place).finally(onChange));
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
          <Form action="Trim" onSend={send}>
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
            <label>
              Enter the topic name to confirm
              <input name="name" required autocomplete="off" />
            </label>
            <p role="status">{done}</p>
          </Form>
        </Dialog>
      )}
    </div>
  );
}

/** Refuses what would remove all records by mistake. @throws {RangeError} */
function parseLimit(text: string): Place {
  if (text.trim() === "") throw new RangeError("Enter the position of the first record to keep.");
  const place = parsePlace(text);
  if (typeof place === "object" && "timeUs" in place && place.timeUs > Date.now() * 1_000) {
    throw new RangeError('Cannot trim before a future time. To remove all records, enter "end".');
  }
  return place;
}

/** @returns a sentence that says what was done @throws {RangeError} naming the partitions that have failed */
async function trim(layout: Layout, only: number | undefined, place: Place): Promise<string> {
  const { name, partitionCount } = layout;
  if (only !== undefined || partitionCount === 1) {
    const firstOffset = await trimPartition(layout, only ?? 0, place);
    const subject = partitionCount === 1 ? "The topic" : `Partition ${only}`;
    return `${subject} now begins at offset ${firstOffset}.`;
  }
  const all = Array.from({ length: partitionCount }, (_, partition) => partition);
  const outcomes = await askEach(all, (partition) =>
    trimPartition(layout, partition, place).then(
      () => [],
      (thrown) => [{ partition, error: messageOf(thrown) }],
    ),
  );
  const failed = outcomes.flat();
  if (failed[0] === undefined) return `All partitions of ${name} were trimmed.`;
  const which = namePartitions(failed.map(({ partition }) => partition));
  const others = failed.length < partitionCount ? " The other partitions were trimmed." : "";
  throw new RangeError(`Cannot trim ${which}: ${asSentence(failed[0].error)}${others}`);
}

async function trimPartition(layout: Layout, partition: number, given: Place): Promise<bigint> {
  const { name, id: topicId, partitionCount } = layout;
  const topic = partitionCount === 1 ? name : partitionName(name, partition);
  const start = startOf(placeInPartition(given, partition));
  // Otherwise the records behind an open transaction would silently remain.
  const consistency = ReadConsistency.LINEARIZABLE;
  const beforeOffset =
    start.case === "offset"
      ? start.value
      : (await topics.findOffset({ topic, start, consistency })).offset;
  return (await topics.trimTopic({ topic, topicId, beforeOffset })).firstOffset;
}
