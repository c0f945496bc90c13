import type { Feature } from "../actor-context.ts";
import { FAULTS } from "../actors/faults.ts";
import { LEADERSHIP } from "../actors/leadership.ts";
import { SPLIT_CHARTS } from "./charts.ts";
import { SPLIT_CORRUPTION } from "./corruption.ts";
import { SPLIT_CRASHES } from "./crashes.ts";
import { SPLIT_CUTS } from "./cuts.ts";
import { SPLIT_EXPIRY } from "./expiry.ts";
import { SPLIT_GENERATED_CLIENT } from "./generated-client.ts";
import { SPLIT_IMPORTS } from "./imports.ts";
import { SPLIT_JOBS } from "./jobs.ts";
import { SPLIT_KAFKA } from "./kafka.ts";
import { SPLIT_COMPACTED, SPLIT_KEYS } from "./keys.ts";
import { SPLIT_LIBRARY } from "./library.ts";
import { SPLIT_MOVES } from "./moves.ts";
import { SPLIT_DELETIONS, SPLIT_SETTINGS } from "./operator.ts";
import { SPLIT_PRODUCE_COMMAND } from "./produce-command.ts";
import { SPLIT_REPLICAS, SPLIT_STATES } from "./replicas.ts";
import { SPLIT_RESTORES } from "./restores.ts";
import { SPLIT_RETENTION } from "./retention.ts";
import { SPLIT_SCHEDULES } from "./schedules.ts";
import { SPLIT_SHARES } from "./shares.ts";
import { SPLITTER } from "./splitter.ts";
import { SPLIT_STREAMS } from "./streams.ts";
import { SPLIT_TOKENS } from "./tokens.ts";
import { SPLIT_TRANSFERS } from "./transfers.ts";
import { SPLIT_WEBHOOKS } from "./webhooks.ts";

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
  SPLIT_SHARES,
  SPLIT_MOVES,
  SPLIT_RETENTION,
  SPLIT_TOKENS,
  SPLIT_CUTS,
  SPLIT_WEBHOOKS,
  SPLIT_PRODUCE_COMMAND,
  SPLIT_SETTINGS,
  SPLIT_IMPORTS,
  SPLIT_CHARTS,
  SPLIT_DELETIONS,
  SPLIT_CORRUPTION,
  SPLIT_STATES,
  SPLIT_RESTORES,
  SPLIT_EXPIRY,
];

const IN_EVERY_RUN = [FAULTS, LEADERSHIP, SPLITTER, SPLIT_REPLICAS, SPLIT_CORRUPTION, SPLIT_STATES];

/** Seeds 1 to 4 give each half of the other features to one server and to three. Of every six seeds, the last two have all features. */
export function splitFeaturesOf(seed: number): readonly Feature[] {
  if (seed % 6 === 5 || seed % 6 === 0) return SPLIT_FEATURES;
  const drawn = SPLIT_FEATURES.filter((one) => !IN_EVERY_RUN.includes(one));
  const omitted = drawn.filter((_, at) => (at + Math.floor(seed / 2)) % 2 === 0);
  return SPLIT_FEATURES.filter((one) => !omitted.includes(one));
}
