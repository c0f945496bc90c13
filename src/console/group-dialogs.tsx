import { useState } from "preact/hooks";
import { parsePartitionName, partitionName } from "../base/partitions.ts";
import { type Group, GroupOrder } from "../gen/proglog/v1/group_service_pb.ts";
import { isPartitioned } from "./group-state.ts";
import { placeOf } from "./hooks.ts";
import { Dialog, Form, PartitionField } from "./parts.tsx";
import { RETRY_CHOICES } from "./retries.ts";
import { offsetNeedsPartition, type PartitionPlace, parsePlace, startOf } from "./search.ts";
import { groups } from "./session.ts";
import { ORDERS } from "./settings.ts";
import { count, countRecords, orUnknown } from "./text.ts";
import { parsePartition } from "./topic-state.ts";

export function NewGroupDialog(props: {
  readonly topic: string;
  readonly isPartitioned: boolean;
  readonly onClose: () => void;
}) {
  const { topic, isPartitioned: includePartitions, onClose } = props;
  const orders = [...ORDERS].filter(([order]) => !includePartitions || order !== GroupOrder.TOTAL);
  const send = async (fields: FormData) => {
    const group = `${fields.get("name")}`.trim();
    const start = startOf(parseStart(`${fields.get("place")}`, !includePartitions));
    const settings = {
      order: Number(fields.get("order")) as GroupOrder,
      ...(fields.get("dead") === "continue" && { continuePastAside: true }),
      ...RETRY_CHOICES.get(`${fields.get("retries")}`),
    };
    await groups.createGroup({ topic, group, start, settings, includePartitions });
    location.hash = placeOf("topics", topic, "groups", group);
  };
  return (
    <Dialog title="New consumer group" onClose={onClose}>
      <Form action="Create" onSend={send}>
        <label>
          Name
          <input name="name" required autocomplete="off" />
        </label>
        <div class="fields">
          <label>
            Position: start, end{includePartitions ? "" : ", an offset"} or a time
            <input name="place" required defaultValue="start" autocomplete="off" />
          </label>
          <label>
            Order
            <select name="order">
              {orders.map(([order, name]) => (
                <option key={name} value={order}>
                  {name}
                </option>
              ))}
            </select>
          </label>
        </div>
        <label>
          Retry a failed record for
          <select name="retries">
            {[...RETRY_CHOICES.keys()].map((title) => (
              <option key={title}>{title}</option>
            ))}
          </select>
        </label>
        <label>
          After a dead letter
          <select name="dead">
            <option value="block">Block its key, to keep the order</option>
            <option value="continue">Continue with its key (recommended for jobs)</option>
          </select>
        </label>
      </Form>
    </Dialog>
  );
}

/** Rewinds a group, or lets it skip records. */
export function MoveDialog(props: {
  readonly group: Group;
  readonly onDone: () => void;
  readonly onClose: () => void;
}) {
  const { group, onDone, onClose } = props;
  const { topic, name, status, partitions } = group;
  const [done, setDone] = useState<string>();
  const send = async (fields: FormData) => {
    setDone(undefined);
    const partition = parsePartition(`${fields.get("partition") ?? ""}`, partitions.length);
    const place = parseStart(
      `${fields.get("place")}`,
      partition !== undefined || !isPartitioned(group),
    );
    setDone(
      await move(group, partition === undefined ? topic : partitionName(topic, partition), place),
    );
    onDone();
  };
  return (
    <Dialog title={`Move consumer group ${name}`} onClose={onClose}>
      <p>
        {isPartitioned(group)
          ? "The group has a position in each partition."
          : `The group is at offset ${orUnknown(status?.position, String)}.`}{" "}
        Move it back to replay records, or forward to skip them.
      </p>
      <Form action="Move" onSend={send}>
        <label>
          New position
          <input
            name="place"
            required
            placeholder="start, end, an offset, 14:30, 10m ago"
            autocomplete="off"
          />
        </label>
        {isPartitioned(group) && (
          <PartitionField partitionCount={partitions.length} none="All partitions" />
        )}
        <p role="status">{done}</p>
      </Form>
    </Dialog>
  );
}

/** @returns a sentence that says where the group continues */
async function move(group: Group, name: string, place: PartitionPlace): Promise<string> {
  const partition = parsePartitionName(name)?.partition;
  const { offset, inFlightRecords, partitions } = await groups.moveGroup({
    topic: name,
    group: group.name,
    start: startOf(place),
    includePartitions: isPartitioned(group),
  });
  const where =
    partitions.length > 0
      ? `the new position in ${count(partitions.length)} partitions`
      : `offset ${offset}${partition === undefined ? "" : ` of partition ${partition}`}`;
  return inFlightRecords === 0
    ? `The group was moved and continues at ${where}.`
    : `The group was moved. It will continue at ${where} after its members finish ${countRecords(inFlightRecords)} in flight.`;
}

/** @param isOfOne the place is one in a single partition @throws {RangeError} */
export function parseStart(text: string, isOfOne: boolean): PartitionPlace {
  const place = parsePlace(text);
  if (typeof place === "string") return place;
  if ("cursor" in place) throw new RangeError("Cannot use a cursor as the position of a group.");
  if ("offset" in place && !isOfOne) throw offsetNeedsPartition(place.offset);
  return place;
}
