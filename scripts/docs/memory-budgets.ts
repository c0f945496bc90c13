/** Generates docs/reference/memory-budgets.md from the table of budgets. */
import {
  type BudgetRow,
  NODE_BUDGETS,
  REQUEST_BUDGETS,
  type RequestBudgetName,
  sizeOf,
} from "../../src/base/budget-table.ts";
import { GIB, MIB } from "../../src/base/units.ts";
import { budgetMemory, type MemoryBudgets } from "../../src/server/memory-budgets.ts";
import { createRequestMemory } from "../../src/service/admission/request-memory.ts";
import { REQUEST_LIMITS, toLimits } from "../../src/service/limits.ts";
import { code, page, table } from "./markdown.ts";

const SERVERS = [256 * MIB, GIB, 2 * GIB].map((bytes) =>
  budgetMemory(bytes, REQUEST_LIMITS.requestBytesMax),
);

const CACHES: Readonly<Record<string, (server: MemoryBudgets) => number>> = {
  "The newest records, for tails": ({ node }) => node.recentBytesMax,
  "Decoded batches of compressed topics": ({ node }) => node.decodedBytesMax,
  "Records that consumer groups have read ahead": ({ node }) => node.readAheadBytesMax,
  "Entries that are not applied yet": ({ node }) => node.unappliedBytesMax,
  "Small batches that wait to be written to their topics' files": ({ node }) =>
    node.writeBufferBytesMax,
  "Key indexes, and records that are looked up often": ({ node }) => node.keyBytesMax,
  "Keys during a compaction": ({ node }) => node.compactionKeyBytesMax,
  "Free buffers, which are released after 2 to 4 idle seconds": (server) => server.poolBytesMax,
};

function sizes(bytesOf: (server: MemoryBudgets) => number): string {
  return SERVERS.map((server) => Math.round(bytesOf(server) / MIB)).join(", ");
}

function reserveOf({ reserve }: BudgetRow): string {
  if (reserve === undefined) return "";
  return reserve === 1 ? "All" : `1/${1 / reserve}`;
}

/** A budget that holds the same as an earlier one refers to it. */
function requestRows(): string[][] {
  const rows = Object.entries(REQUEST_BUDGETS) as [RequestBudgetName, BudgetRow][];
  return rows.map(([name, row]) => {
    const [first = name] = rows.find(([, { holds }]) => holds === row.holds) ?? [];
    return [
      code(name),
      sizes(({ rpc }) => createRequestMemory(toLimits(rpc))[name].bytesMax),
      reserveOf(row),
      ...(first === name ? [row.holds, row.whenFull] : [`As ${code(first)}`, ""]),
    ];
  });
}

export function memoryBudgetsPage(): string {
  return page("Memory budgets", [
    `A server divides its [memory limit](../operations/memory.md) into these budgets. Sizes are in MiB, for limits of 256 MiB,
1 GiB and 2 GiB. A budget's name is the label of \`proglog_memory_budget_used_bytes\` and \`proglog_memory_budget_limit_bytes\`.`,
    "## Requests and responses",
    `The reserves and \`shared\` add up to three quarters of the limit. A caller can use two thirds of what the others leave of
a reserve, and borrows the rest from \`shared\`. On Linux, the executable and a server on Bun shrink \`shared\` so that 48 MiB
or a tenth of their container stays free. Forwarded requests, end users and, while access is closed, anonymous callers
have separate budgets. Those of end users and anonymous callers together borrow at most half of what the others leave of \`shared\`.`,
    table(["Budget", "MiB", "Reserve", "Holds", "When it is full"], requestRows()),
    REQUEST_RULES,
    "## State of clients",
    `Except for \`proposals\` and \`kafka_transactional_ids\`, these budgets keep growing beyond 2 GiB.
A partition's leader or the coordinator decides by its
own limit and its own replicas. One topic, or in a coordinator one caller, can use half of what the others leave. Members,
offsets and transactions that already exist can grow to three quarters.`,
    table(
      ["Budget", "MiB", "Holds", "When it is full"],
      Object.entries(NODE_BUDGETS).map(([name, row]) => [
        code(name),
        sizes(({ node }) => sizeOf<typeof row.of>(row, node)),
        row.holds,
        row.whenFull,
      ]),
    ),
    STATE_RULES,
    "## Caches and buffers",
    table(
      ["Use", "MiB"],
      Object.entries(CACHES).map(([use, bytesOf]) => [use, sizes(bytesOf)]),
    ),
    `Decompression keeps a work area of 10 MiB once it has been used. The HTTP/2 window of a request is 64 KiB, 256 KiB
and 1 MiB at these limits. So is the TCP receive buffer of a connection, which has the system's default from 2 GiB on.`,
  ]);
}

const REQUEST_RULES = `- **Calls.** A call counts about 7 KiB as a binary RPC or a subscription, 15 KiB as an HTTP stream, 27 KiB in JSON, and 51 KiB
  if it is compressed. Tails, subscriptions and \`GetJob\` can fill three quarters of \`calls\`, and one end user a quarter.
  A tail of a partitioned topic adds 2 KiB for each partition, so 256 MiB has room for 17 tails of 1,024 partitions.
  A fetch session counts 512 bytes for each partition, and is kept only while the budget is at most a quarter full.
  Consumers continue without one, at a higher cost in CPU time.
- **Large messages** wait in the order of their arrival, for up to 30 seconds. A slow sender keeps its reservation for at
  most 2 seconds. On HTTP/1.1, a waiting request counts twice its size in \`queued_requests\`, up to 512 KiB or four TCP
  receive buffers, so about 130 can wait with 256 MiB, and 250 with 1 GiB. A large Kafka request other than Produce counts twice.
- **Responses.** If other calls need the memory, a stream is ended after 10 seconds in which its client has read nothing, and
  a single response after 20. A caller (a connection, while access is open) can reserve a sixth of \`single_responses\`. While
  memory is short, \`Consume\` and \`Receive\` return fewer records. Forwarded responses can exceed what was reserved. While they
  far exceed it, requests other than appends and small reads are refused.`;

const STATE_RULES = `### Dead letters

One topic can use seven eighths of what the others leave of both budgets. A partition can always use 32 KiB of each, and at
most 40 MiB for dead letters and 8 MiB for their reasons. With 256 MiB, a topic has room for a million dead letters that block
keys, or seven million that do not.

Every upload to the archive contains all dead letters of its partition, so resolve large numbers of them soon. A restore or
a snapshot holds several copies for a moment, which needs 512 MiB for a million that block keys.

### Producers and transactions

A caller that keeps starting idempotent producers leaves a sixteenth of their budget to other callers, and an eighth to its
other applications. Give each application a \`client.id\` that differs in more than its numbers.

Beyond three quarters of \`transactions\`, Kafka's open transactions continue one at a time. If none makes room for 15 seconds,
the youngest one that is still sending gets \`INVALID_RECORD\`, and its producer must abort it. Each batch that follows another
producer's batch adds a range. A topic has room for about four million ranges per GiB, and a higher \`linger.ms\` makes fewer.

One application can use half of \`kafka_transactional_ids\`, and one caller three fifths. IDs belong to the same application if
they have the same caller, and differ only in numbers or UUIDs. With 512 MiB, an application can take about 100 new IDs a
second indefinitely.`;
