/** The workloads of the comparison. Results and tables refer to them by `id`. */
import type { Flags } from "./generator.ts";

export interface Workload {
  readonly id: string;
  readonly label: string;
  readonly flags: Flags;
}

export const ONE_SERVER: readonly Workload[] = [
  { id: "single", label: "One call in flight", flags: {} },
  { id: "multiplexed", label: "64 calls in flight from one client", flags: { inflight: 64 } },
  { id: "connections", label: "64 connections, one call in flight each", flags: { conns: 64 } },
  { id: "batch-1", label: "Batches of 100 × 100 B, one in flight", flags: { batch: 100 } },
  {
    id: "batch-8",
    label: "Batches of 100 × 100 B, 8 in flight",
    flags: { batch: 100, inflight: 8 },
  },
  {
    id: "large-1",
    label: "Batches of 100 × 1 KiB, one in flight",
    flags: { batch: 100, size: 1024 },
  },
  {
    id: "large-16",
    label: "Batches of 100 × 1 KiB, 16 in flight",
    flags: { batch: 100, size: 1024, inflight: 16 },
  },
];

export const THREE_SERVERS: readonly Workload[] = ONE_SERVER.filter(({ id }) =>
  ["single", "multiplexed", "batch-1", "batch-8"].includes(id),
).map(({ id, label, flags }) => ({
  id: `three-${id}`,
  label: `Three servers: ${label.charAt(0).toLowerCase()}${label.slice(1)}`,
  flags,
}));

export const TAIL: Workload = {
  id: "tail",
  label: "From an append to a tailing reader",
  flags: { mode: "tail", rate: 200 },
};

export const CATCH_UP = [
  { id: "catch-up", label: "Catch-up read, 100 B", size: 100, records: 1_000_000 },
  { id: "catch-up-large", label: "Catch-up read, 1 KiB", size: 1024, records: 200_000 },
] as const;
