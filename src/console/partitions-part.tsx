import type { PartitionStatus, TopicStatus } from "../gen/proglog/v1/topic_service_pb.ts";
import { PartitionTable } from "./partition-table.tsx";
import { ago, size } from "./text.ts";
import { hasGaps, recordsText } from "./topic-state.ts";

const COLUMNS = ["Records", "First offset", "Next offset", "Size", "Last append", "Leader"];
const MORE_COLUMNS = ["First offset", "Next offset", "Last append"];

export function PartitionsPart(props: {
  readonly topic: string;
  readonly partitions: readonly PartitionStatus[];
}) {
  return (
    <PartitionTable
      topic={props.topic}
      rows={props.partitions}
      columns={COLUMNS}
      more={MORE_COLUMNS}
      largest="Most records first"
      weightOf={({ firstOffset, nextOffset }) => Number(nextOffset - firstOffset)}
      cellsOf={(status) => <Cells status={status} />}
    />
  );
}

function Cells({ status }: { readonly status: TopicStatus }) {
  const { firstOffset, nextOffset, diskBytes, lastAppendTimeUnixUs, leader } = status;
  const records = nextOffset - firstOffset;
  return (
    <>
      <td class="wrapped">{recordsText({ records, hasGaps: hasGaps(status), unknown: [] })}</td>
      <td class="more">{`${firstOffset}`}</td>
      <td class="more">{`${nextOffset}`}</td>
      <td>{size(diskBytes)}</td>
      <td class="more">{ago(lastAppendTimeUnixUs)}</td>
      <td class={leader === undefined ? "behind" : "wrapped word"}>{leader?.address ?? "none"}</td>
    </>
  );
}
