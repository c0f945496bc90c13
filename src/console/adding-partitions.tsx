import { useState } from "preact/hooks";
import { PARTITION_COUNT_MAX } from "../base/partitions.ts";
import { Partitioning } from "../gen/proglog/v1/topic_service_pb.ts";
import { Dialog, Form } from "./parts.tsx";
import { topics } from "./session.ts";
import type { Layout } from "./topic-state.ts";

const EFFECT = "More partitions spread the load over more servers. They cannot be removed.";
const BY_KEY =
  "This topic cannot grow, because each key must keep its partition. Create a topic with more partitions, and copy the records.";

/** Raises the number of a topic's partitions. */
export function AddingPartitions(props: {
  readonly layout: Layout;
  readonly onChange: () => void;
}) {
  const { name: topic, partitionCount, isByKey } = props.layout;
  const [isOpen, setOpen] = useState(false);
  const isFixed = partitionCount > 1 && isByKey;
  const send = async (fields: FormData) => {
    const partitions = Number(fields.get("total"));
    await topics.addPartitions({ topic, partitions, partitioning: Partitioning.CLIENT });
    setOpen(false);
    props.onChange();
  };
  if (partitionCount === PARTITION_COUNT_MAX) return null;
  return (
    <div class="card bar settings">
      <p class="soft gap">{isFixed ? BY_KEY : EFFECT}</p>
      <button type="button" disabled={isFixed} onClick={() => setOpen(true)}>
        Add partitions…
      </button>
      {isOpen && (
        <Dialog title={`Add partitions to ${topic}`} onClose={() => setOpen(false)}>
          <p>
            This cannot be undone. Existing records stay where they are, so later records of a key
            may go to another partition and be processed before the earlier ones.
          </p>
          {partitionCount === 1 && (
            <p class="warning">
              The topic will be partitioned by client. HTTP streams, conditions and API requests
              with a key must then name a partition.
            </p>
          )}
          <Form action="Add partitions" onSend={send}>
            <label>
              Total number of partitions (now {partitionCount})
              <input
                name="total"
                type="number"
                required
                min={partitionCount + 1}
                max={PARTITION_COUNT_MAX}
              />
            </label>
          </Form>
        </Dialog>
      )}
    </div>
  );
}
