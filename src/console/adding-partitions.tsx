import { useState } from "preact/hooks";
import { PARTITION_COUNT_MAX } from "../base/partitions.ts";
import { Dialog, Form } from "./parts.tsx";
import { topics } from "./session.ts";
import type { Layout } from "./topic-state.ts";

const EFFECT = "More partitions spread the load over more servers. They cannot be removed.";
const SPLIT =
  "Each partition is split while the topic stays in use, and every key keeps its records and its order.";
const BY_CLIENT =
  "Existing records stay where they are, so later records of a key may go to another partition and be processed before the earlier ones.";

/** Raises the number of a topic's partitions. */
export function AddingPartitions(props: {
  readonly layout: Layout;
  readonly onChange: () => void;
}) {
  const { name: topic, partitionCount, isByKey } = props.layout;
  const [isOpen, setOpen] = useState(false);
  const step = isByKey ? partitionCount : 1;
  const send = async (fields: FormData) => {
    await topics.addPartitions({ topic, partitions: Number(fields.get("total")) });
    setOpen(false);
    props.onChange();
  };
  if (partitionCount + step > PARTITION_COUNT_MAX) return null;
  return (
    <div class="card bar settings">
      <p class="soft gap">{EFFECT}</p>
      <button type="button" onClick={() => setOpen(true)}>
        Add partitions…
      </button>
      {isOpen && (
        <Dialog title={`Add partitions to ${topic}`} onClose={() => setOpen(false)}>
          <p>This cannot be undone. {isByKey ? SPLIT : BY_CLIENT}</p>
          <Form action="Add partitions" onSend={send}>
            <label>
              Total number of partitions ({step > 1 ? "a multiple of" : "now"} {partitionCount})
              <input
                name="total"
                type="number"
                required
                min={partitionCount + step}
                step={step}
                max={PARTITION_COUNT_MAX}
              />
            </label>
          </Form>
        </Dialog>
      )}
    </div>
  );
}
