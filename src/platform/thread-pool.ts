/**
 * Divides the runtime's thread pool, which serves its jobs in the order of their arrival (ADR 84). Every kind of job
 * has a quota, except the journal's writes, which get the threads that remain.
 */
import { FairLimiter } from "../base/fair-limiter.ts";
import { replaceProcess } from "./replace-process.ts";
import { IS_BUN } from "./runtime.ts";
import { SERVER_THREADS, threadPoolSize } from "./thread-pool-size.ts";

/** The quotas in a pool of {@link SERVER_THREADS}. */
const THREADS = {
  reads: 20,
  writes: 6,
  syncs: 6,
  journalReads: 4,
  archives: 4,
  /** Files with settings, certificates and secrets. */
  settings: 4,
  lookups: 8,
  /** Compression and signatures. */
  computation: 4,
  log: 1,
};

type Kind = keyof typeof THREADS;

const KINDS = Object.keys(THREADS) as readonly Kind[];

/** Until {@link enforceQuotas} is called, only Bun's lookups are limited. Node.js limits its lookups itself. */
export const QUOTAS = Object.fromEntries(
  KINDS.map((kind) => [kind, new FairLimiter(kind === "lookups" && IS_BUN ? 1 : undefined)]),
) as Readonly<Record<Kind, FairLimiter>>;

/** Scales the quotas to the size of the pool. In a small pool they overlap, but no single kind can fill it. */
export function enforceQuotas(): void {
  const scale = threadPoolSize() / SERVER_THREADS;
  for (const kind of KINDS) QUOTAS[kind].setLimit(Math.max(1, Math.floor(scale * THREADS[kind])));
}

/** Exits even if a job is stuck. `process.exit` of Node.js would wait for every thread of the pool. */
export function exitProcess(code: number): never {
  if (!IS_BUN && KINDS.some((kind) => QUOTAS[kind].runningCount > 0))
    replaceProcess(["--eval", `process.exit(${code})`], { ...process.env, NODE_OPTIONS: "" });
  process.exit(code);
}
