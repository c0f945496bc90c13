import type { Scenario } from "../scenario.ts";
import { ADMINISTRATION } from "./administration.ts";
import { APPENDS } from "./appends.ts";
import { CANCELED_JOBS } from "./canceled-jobs.ts";
import { COMMANDS } from "./commands.ts";
import { CONNECTIONS } from "./connections.ts";
import { DELETIONS } from "./deletions.ts";
import { EXPIRY } from "./expiry.ts";
import { FAILING_JOBS } from "./failing-jobs.ts";
import { FAILOVERS } from "./failovers.ts";
import { GROWN_DUPLICATES, GROWTH } from "./growth.ts";
import { HEALTH } from "./health.ts";
import { JOB_HANDLES } from "./job-handles.ts";
import { JOBS } from "./jobs.ts";
import { KEYS } from "./keys.ts";
import { LOOK_UPS } from "./look-ups.ts";
import { PARTITIONS } from "./partitions.ts";
import { READ_MODELS } from "./read-models.ts";
import { READS } from "./reads.ts";
import { SCHEDULES } from "./schedules.ts";
import { SPLITS } from "./splits.ts";
import { TRANSACTIONS } from "./transactions.ts";
import { TWO_CLUSTERS } from "./two-clusters.ts";
import { WORKERS } from "./workers.ts";

export const SCENARIOS: readonly Scenario[] = [
  WORKERS,
  JOBS,
  FAILING_JOBS,
  APPENDS,
  CONNECTIONS,
  READS,
  READ_MODELS,
  KEYS,
  LOOK_UPS,
  DELETIONS,
  PARTITIONS,
  SCHEDULES,
  JOB_HANDLES,
  CANCELED_JOBS,
  GROWTH,
  GROWN_DUPLICATES,
  SPLITS,
  ADMINISTRATION,
  FAILOVERS,
  TRANSACTIONS,
  COMMANDS,
  HEALTH,
  TWO_CLUSTERS,
  EXPIRY,
].flat();
