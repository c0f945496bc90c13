import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { processOfMember } from "../../base/member-names.ts";
import type { AsideRecord, DelayedRecord } from "../../gen/proglog/v1/group_service_pb.ts";
import type { CommandContext } from "../context.ts";
import { visibleBytes } from "../output.ts";
import { type Cell, protoLines, table } from "../results.ts";
import { itemsOf } from "../server-connection.ts";
import { printTime } from "../time.ts";

/* The tables of dead letters and waiting jobs. */

const PREVIEW_LENGTH_MAX = 60;

type Listed = Pick<AsideRecord, "partition" | "offset" | "record" | "dueTimeUnixUs">;

/** The columns that follow the offset, by their titles. */
type Columns<T> = Readonly<Record<string, (job: T) => Cell>>;

const WAITING_COLUMNS: Columns<Listed> = {
  DUE: ({ dueTimeUnixUs }) => printSecond(dueTimeUnixUs),
  KEY: ({ record }) => preview(record?.record?.key),
};

export const DELAYED_COLUMNS: Columns<DelayedRecord> = {
  ...WAITING_COLUMNS,
  VALUE: ({ record }) => preview(record?.record?.value),
};

export const FAILURE_COLUMNS: Columns<AsideRecord> = {
  ATTEMPTS: ({ attempts }) => attempts,
  FAILED: ({ failTimeUnixUs }) => printSecond(failTimeUnixUs),
  WORKER({ member }) {
    const worker = processOfMember(member);
    return worker === undefined ? member || undefined : `${worker.host}[${worker.pid}]`;
  },
  REASON: ({ reason }) => reason.trim().split("\n", 1)[0]?.replaceAll(/\s+/g, " "),
};

export const RETRYING_COLUMNS: Columns<AsideRecord> = { ...WAITING_COLUMNS, ...FAILURE_COLUMNS };

/** Prints all pages of a list, and holds the records of only one page in memory. */
export async function printJobs<D extends DescMessage, T extends MessageShape<D> & Listed>(
  context: CommandContext,
  schema: D,
  columns: Columns<T>,
  ask: (page: { pageToken: string }) => Promise<{ records: T[]; nextPageToken: string }>,
): Promise<void> {
  const rowOf = (job: T) => [
    job.partition,
    job.offset,
    ...Object.values(columns).map((cellOf) => cellOf(job)),
  ];
  const rows = await itemsOf("rows", async (page) => {
    const { records, nextPageToken } = await ask(page);
    if (!context.isJson) return { rows: records.map(rowOf), nextPageToken };
    context.print(protoLines(schema, records));
    await context.stdout.flush();
    return { rows: [], nextPageToken };
  });
  const from = rows[0]?.[0] === undefined ? 1 : 0;
  const head = ["PARTITION", "OFFSET", ...Object.keys(columns)].slice(from);
  const shown = rows.map((row) => row.slice(from));
  context.print("", table(head, shown));
}

function printSecond(timeUs: bigint | undefined): Cell {
  return timeUs === undefined ? undefined : printTime(Number(timeUs)).replace(/\.\d+Z$/, "Z");
}

function preview(bytes: Uint8Array | undefined): Cell {
  if (bytes === undefined) return "(unreadable)";
  const text = new TextDecoder().decode(visibleBytes(bytes).subarray(0, 4 * PREVIEW_LENGTH_MAX));
  if (text.length <= PREVIEW_LENGTH_MAX) return text || undefined;
  return `${text.slice(0, PREVIEW_LENGTH_MAX - 1).toWellFormed()}…`;
}
