/*
 * Every memory budget of a server (ADR 40). The budgets themselves, their gauges, docs/reference/memory-budgets.md and the
 * list in `test/system/limits/budgets.test.ts` all come from this file. A budget's name is the label `budget` of its gauges.
 */
import type { Borrower } from "./budget.ts";
import { MIB } from "./units.ts";

export interface BudgetRow<Size extends string = string> {
  /** The size that it follows from. `server/memory-budgets.ts` derives these sizes from `--memory-limit`. */
  readonly of: Size;
  /** The part of that size. The default is all of it. */
  readonly part?: number;
  readonly bytesMax?: number;
  /**
   * The part of a request budget that is its reserve. It borrows the rest from `shared`. A budget without this field is
   * outside the ceiling of the requests.
   */
  readonly reserve?: number;
  readonly borrower?: Borrower;
  readonly holds: string;
  readonly whenFull: string;
}

/** How much of one budget is in use. */
export interface BudgetUse {
  readonly name: string;
  readonly bytes: number;
  readonly bytesMax: number;
}

/** While access is closed, anonymous callers have budgets of their own, of this part of the size. */
export const ANONYMOUS_BYTES_PART = 1 / 4;

const CALLS = {
  of: "callBytesMax",
  reserve: 1 / 4,
  holds: "Open calls, subscriptions and fetch sessions",
  whenFull: "New calls are refused, tails first.",
} as const;

const BODIES = {
  of: "bodyBytesMax",
  // One caller's share of it holds a request of the largest size.
  reserve: 1 / 3,
  holds: "Requests that have been received and are not processed yet",
  whenFull: "Requests are refused. Kafka's producers wait.",
} as const;

const LARGE = {
  of: "intakeBytesMax",
  holds: "Reservations for messages of more than 64 KiB, whose bytes count in `requests`",
  whenFull: "Large messages wait.",
} as const;

const ITEMS = {
  of: "itemBytesMax",
  reserve: 1 / 16,
  holds: "Decoded items of large requests",
  whenFull: "Large requests wait.",
} as const;

const WAITING_READS = {
  ...ITEMS,
  holds: "Kafka's Fetch requests that wait for records",
  whenFull: "Consumers poll instead of waiting.",
} as const;

const RESPONSES = {
  of: "answerBytesMax",
  reserve: 1,
  holds: "Unread messages of streams, and unread responses to Kafka's clients and end users",
  whenFull: "Reads wait, and clients that read nothing are disconnected.",
} as const;

/** The budgets that anybody can fill together borrow at most half of what the others leave of `shared`. */
const PUBLIC = { borrower: { owner: "public", weight: 1 } } as const;
const ANONYMOUS = { ...PUBLIC, part: ANONYMOUS_BYTES_PART } as const;
const ANONYMOUS_BODIES = {
  ...BODIES,
  ...PUBLIC,
  of: "anonymousBodyBytesMax",
  reserve: 1 / 8,
} as const;

/**
 * Each stage of a request has its own budget, so a request never waits for itself. Forwarded requests have their own where
 * they can wait, because two servers that forward to each other could otherwise deadlock. Anybody can be an anonymous caller
 * or become an end user, so these must not make other callers wait.
 */
export const REQUEST_BUDGETS = {
  // Its size is the ceiling less all reserves.
  shared: {
    of: "ceilingBytes",
    holds: "What the other budgets borrow beyond their reserves",
    whenFull: "They count as full for callers that have used their share of a reserve.",
  },
  calls: CALLS,
  requests: BODIES,
  queued_requests: {
    ...BODIES,
    reserve: 1 / 4,
    holds: "Bytes that arrive for requests that wait",
    whenFull: "Requests are refused. Kafka's connections are closed.",
  },
  large_requests: LARGE,
  forwarded_large_requests: LARGE,
  items: ITEMS,
  forwarded_items: ITEMS,
  end_user_items: { ...ITEMS, ...PUBLIC },
  end_user_forwarded_items: { ...ITEMS, ...PUBLIC },
  waiting_reads: WAITING_READS,
  end_user_waiting_reads: { ...WAITING_READS, ...PUBLIC },
  responses: RESPONSES,
  single_responses: { ...RESPONSES, part: 3, holds: "Other unread responses" },
  anonymous_calls: { ...CALLS, ...ANONYMOUS },
  anonymous_requests: ANONYMOUS_BODIES,
  anonymous_large_requests: { ...LARGE, ...ANONYMOUS },
  anonymous_forwarded_large_requests: { ...LARGE, ...ANONYMOUS },
  anonymous_items: { ...ITEMS, ...ANONYMOUS },
  anonymous_forwarded_items: { ...ITEMS, ...ANONYMOUS },
  anonymous_waiting_reads: { ...WAITING_READS, ...ANONYMOUS },
  anonymous_responses: { ...RESPONSES, ...ANONYMOUS },
  unadmitted_calls: {
    of: "callBytesMax",
    ...ANONYMOUS,
    reserve: 1,
    holds: "Unread pages, refused calls, and calls whose credentials are being verified",
    whenFull: "The oldest are reset.",
  },
  unadmitted_requests: { ...ANONYMOUS_BODIES, holds: "The bodies of those calls" },
} as const satisfies Record<string, BudgetRow>;

/** What a node holds for its partitions, and the state that clients leave in the cluster. */
export const NODE_BUDGETS = {
  proposals: {
    of: "inFlightBytesMax",
    holds: "Appends that are being replicated and written",
    whenFull: "Appends wait, and topics take turns.",
  },
  copies: {
    of: "copyBytesMax",
    holds:
      "Partitions that the server is copying, at 8 MiB each, and the snapshots of those that wait",
    whenFull: "Partitions take turns, first those that can lose the fewest replicas.",
  },
  dead_letters: {
    of: "deadLetterBytesMax",
    holds: "Dead letters: about 4 bytes each, or 22 to 28 for one that blocks its key",
    whenFull: "The group stops until you resolve some of them.",
  },
  dead_letter_reasons: {
    of: "deadLetterBytesMax",
    part: 1 / 4,
    holds:
      "Their reasons, times and workers: about 10 bytes if reasons differ only in a short ID, and otherwise the length of the reason",
    whenFull: "The oldest are dropped, and the list of dead letters says so.",
  },
  job_changes: {
    of: "clientStateBytesMax",
    part: 1 / 2,
    holds:
      "Canceled and rescheduled jobs that their queue has not reached, except delayed ones: 160 bytes each",
    whenFull: "A change of another waiting job fails with `JOB_CHANGES_FULL`.",
  },
  schedules: {
    of: "clientStateBytesMax",
    part: 1 / 2,
    holds: "Stored schedules",
    whenFull:
      "A new schedule fails with `SCHEDULE_LIMIT`, and the libraries run it without storing it.",
  },
  transactions: {
    of: "clientStateBytesMax",
    part: 1 / 2,
    holds:
      "Open transactions: 1.5 KiB and twice the ID and owner in each partition. Ranges of open or aborted records: 3 to 6 bytes each",
    whenFull:
      "A new transaction fails with `TRANSACTION_LIMIT`, which Kafka's producers retry until their timeout.",
  },
  commit_ids: {
    of: "clientStateBytesMax",
    part: 1 / 4,
    holds:
      "IDs of committed native transactions: 208 bytes each. That of a retried transaction counts twice, and stays for ten minutes",
    whenFull:
      "A new ID replaces the oldest one of its partition. From half of the budget on, IDs expire after one minute.",
  },
  kafka_members: {
    of: "kafkaGroupBytesMax",
    holds:
      "Kafka's groups: 4 KiB for a group, 3 KiB for a member, 150 to 350 bytes for each of its topics, and with KIP-848 576 bytes for a partition",
    whenFull: "A member that joins or grows gets `GROUP_MAX_SIZE_REACHED`.",
  },
  kafka_offsets: {
    of: "clientStateBytesMax",
    holds:
      "Committed and pending offsets: 320 bytes and twice the group ID and metadata. A transaction without records in the partition adds 1.5 KiB",
    whenFull:
      "A group's first commit in a partition, or one with longer metadata, gets `INVALID_COMMIT_OFFSET_SIZE`.",
  },
  kafka_offset_cache: {
    of: "kafkaGroupBytesMax",
    part: 1 / 4,
    holds: "The coordinator's cache of offsets",
    whenFull: "Commits that change nothing are written too.",
  },
  kafka_producers: {
    of: "clientStateBytesMax",
    holds: "Idempotent producers: about 1 KiB in each partition that they have written to",
    whenFull:
      "A producer's first batch in a partition gets `REQUEST_TIMED_OUT`, which clients retry. From an eighth of the budget on, producers are forgotten after 15 idle minutes.",
  },
  kafka_finished_producers: {
    of: "clientStateBytesMax",
    part: 1 / 2,
    holds: "Producers of finished transactions: 48 bytes in each partition",
    whenFull:
      "The oldest are evicted, as they are beyond 8,192 in a partition. If they were used in the last five minutes, new producers with version 1 of the protocol get one retriable error there.",
  },
  kafka_transactions: {
    of: "clientStateBytesMax",
    part: 1 / 2,
    holds:
      "Open transactions in Kafka's coordinator: about 1 KiB each, 100 bytes for a topic and 16 for a partition",
    whenFull:
      "The caller cannot begin more, and its clients retry. Open transactions can still grow.",
  },
  // Replicas enforce this size as twice that of `kafka_transactions`, which commands carry (`id-limits.ts`).
  // They must agree on the maximum, so a change of it needs a feature level.
  kafka_transactional_ids: {
    of: "clientStateBytesMax",
    bytesMax: 80 * MIB,
    holds:
      "Transactional IDs: 100 bytes, 1.3 times the length of the name, owner and topics, and 30 bytes with access control",
    whenFull:
      "IDs that have been idle for 15 minutes are evicted, first those of the largest caller and application, and their producers must restart. Otherwise the new ID is refused, which clients retry.",
  },
} as const satisfies Record<string, BudgetRow>;

export type RequestBudgetName = keyof typeof REQUEST_BUDGETS;
export type NodeBudgetName = keyof typeof NODE_BUDGETS;

export function sizeOf<Size extends string>(
  { of, part = 1, bytesMax = Number.POSITIVE_INFINITY }: BudgetRow<Size>,
  sizes: Readonly<Record<NoInfer<Size>, number>>,
): number {
  return Math.min(bytesMax, Math.floor(part * sizes[of]));
}

export function usesOf(budgets: Readonly<Record<string, Omit<BudgetUse, "name">>>): BudgetUse[] {
  return Object.entries(budgets).map(([name, { bytes, bytesMax }]) => ({ name, bytes, bytesMax }));
}
