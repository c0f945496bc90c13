import type { Feature } from "../actor-context.ts";
import { FAULTS } from "../actors/faults.ts";
import { LEADERSHIP } from "../actors/leadership.ts";
import { SPLIT_CRASHES } from "./crashes.ts";
import { SPLIT_GENERATED_CLIENT } from "./generated-client.ts";
import { SPLIT_JOBS } from "./jobs.ts";
import { SPLIT_KAFKA } from "./kafka.ts";
import { SPLIT_COMPACTED, SPLIT_KEYS } from "./keys.ts";
import { SPLIT_LIBRARY } from "./library.ts";
import { SPLIT_REPLICAS, SPLIT_STATES } from "./replicas.ts";
import { SPLIT_RESTORES } from "./restores.ts";
import { SPLIT_SCHEDULES } from "./schedules.ts";
import { SPLITTER } from "./splitter.ts";
import { SPLIT_STREAMS } from "./streams.ts";
import { SPLIT_TRANSFERS } from "./transfers.ts";

/** The features of a run in which topics are split. They prepare and finish in this order. */
export const SPLIT_FEATURES: readonly Feature[] = [
  FAULTS,
  LEADERSHIP,
  SPLITTER,
  SPLIT_REPLICAS,
  SPLIT_LIBRARY,
  SPLIT_KEYS,
  SPLIT_COMPACTED,
  SPLIT_TRANSFERS,
  SPLIT_KAFKA,
  SPLIT_JOBS,
  SPLIT_CRASHES,
  SPLIT_SCHEDULES,
  SPLIT_GENERATED_CLIENT,
  SPLIT_STREAMS,
  SPLIT_STATES,
  SPLIT_RESTORES,
];
