import { partitionName } from "../base/partitions.ts";
import { planMove, printSkipped } from "../client-core/move-plans.ts";
import {
  type Group,
  GroupOrder,
  type MoveGroupResponse,
} from "../gen/proglog/v1/group_service_pb.ts";
import { isPartitioned } from "./group-state.ts";
import { placeOf } from "./hooks.ts";
import { MoveForm } from "./move-form.tsx";
import { Dialog, Form } from "./parts.tsx";
import { RETRY_CHOICES } from "./retries.ts";
import { offsetNeedsPartition, type PartitionPlace, parseStrictPlace, startOf } from "./search.ts";
import { groups } from "./session.ts";
import { ORDERS } from "./settings.ts";
import { count, countRecords, orUnknown } from "./text.ts";
import { parsePartition } from "./topic-state.ts";

export function NewGroupDialog(props: {
  readonly topic: string;
  readonly isPartitioned: boolean;
  readonly onClose: () => void;
}) {
  const { topic, isPartitioned, onClose } = props;
  const orders = [...ORDERS].filter(([order]) => !isPartitioned || order !== GroupOrder.TOTAL);
  const send = async (fields: FormData) => {
    const group = `${fields.get("name")}`.trim();
    const start = startOf(parseStart(`${fields.get("place")}`, !isPartitioned));
    const settings = {
      order: Number(fields.get("order")) as GroupOrder,
      ...(fields.get("dead") === "continue" && { continuePastAside: true }),
      ...(fields.get("tombstones") === "skip" && { skipTombstones: true }),
      ...RETRY_CHOICES.get(`${fields.get("retries")}`),
    };
    await groups.createGroup({ topic, group, start, settings });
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
            Position: start, end{isPartitioned ? "" : ", an offset"} or a time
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
        <label>
          Tombstones
          <select name="tombstones">
            <option value="deliver">Deliver them, so that a read model learns of deletions</option>
            <option value="skip">Skip them (recommended for jobs)</option>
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
  const partitionOf = (fields: FormData) =>
    parsePartition(`${fields.get("partition") ?? ""}`, partitions.length);
  const plan = (fields: FormData) => {
    const partition = partitionOf(fields);
    const isOfOne = partition !== undefined || !isPartitioned(group);
    return planMove(groups, {
      topic: partition === undefined ? topic : partitionName(topic, partition),
      group: name,
      start: startOf(parseStart(`${fields.get("place")}`, isOfOne)),
    });
  };
  return (
    <Dialog title={`Move consumer group ${name}`} onClose={onClose}>
      <p>
        {isPartitioned(group)
          ? "The group has a position in each partition."
          : `The group is at offset ${orUnknown(status?.position, String)}.`}{" "}
        Move it forward to skip jobs, or back to run all jobs from there again, including canceled
        ones. A move back keeps earlier jobs that are unfinished.
      </p>
      <MoveForm
        action="Move"
        partitionCount={partitions.length}
        noun="unfinished job"
        plan={plan}
        describe={(moved, fields) => describeMove(moved, partitionOf(fields))}
        onDone={onDone}
      />
    </Dialog>
  );
}

function describeMove(moved: MoveGroupResponse, partition: number | undefined): string {
  const { offset, inFlightRecords, partitions, skippedRecords } = moved;
  const skipped =
    skippedRecords === 0n ? "" : ` It skips ${printSkipped(skippedRecords, "unfinished job")}.`;
  const where =
    partitions.length > 0
      ? `the new position in ${count(partitions.length)} partitions`
      : `offset ${offset}${partition === undefined ? "" : ` of partition ${partition}`}`;
  return inFlightRecords === 0
    ? `The group was moved and continues at ${where}.${skipped}`
    : `The group was moved. It will continue at ${where} after its members finish ${countRecords(inFlightRecords)} in flight.${skipped}`;
}

/** @param isOfOne the place is one in a single partition @throws {RangeError} */
export function parseStart(text: string, isOfOne: boolean): PartitionPlace {
  const place = parseStrictPlace(text);
  if (typeof place === "string") return place;
  if ("cursor" in place) throw new RangeError("Cannot use a cursor as the position of a group.");
  if ("offset" in place && !isOfOne) throw offsetNeedsPartition(place.offset);
  return place;
}
