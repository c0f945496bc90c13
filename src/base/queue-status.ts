/** The parts of `proglog.v1.Group` that tell whether it needs a worker. */
interface Observed {
  readonly status?: { readonly lagRecords: bigint } | undefined;
  readonly effectiveSettings?: { readonly paused?: boolean | undefined } | undefined;
  readonly activity?:
    | { readonly workers?: number | undefined; readonly waitMs?: bigint | undefined }
    | undefined;
}

/** Whether it is known that a queue has no worker, and it is not known that a worker could start none of its jobs. */
export function lacksWorkers({ activity, effectiveSettings, status }: Observed): boolean {
  if (activity?.workers !== 0 || effectiveSettings?.paused) return false;
  return Boolean(status?.lagRecords) && activity.waitMs !== 0n;
}
