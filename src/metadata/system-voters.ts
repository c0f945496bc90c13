/*
 * The system partitions are the catalogue, which also coordinates Kafka's groups, and the coordinator of Kafka's
 * transactions. Every topic may depend on them, so they get as many voters as are useful (ADR 82).
 */
import { TOPIC_SETTINGS } from "../base/setting-definitions.ts";
import { type Member, machineOf, zoneOf } from "./members.ts";
import { toleratedLosses } from "./tolerated-losses.ts";

const SYSTEM_VOTERS_MIN = 3;

/**
 * The number of voters for a system partition. It is the highest possible one, unless fewer voters tolerate the loss of
 * more zones or machines: of five servers with three in one zone, only three should vote.
 *
 * @param highestFactor of all topics. The result is never below the number of voters of such a topic
 */
export function systemVoterCount(members: readonly Member[], highestFactor: number): number {
  const active = members.filter(({ state }) => state === "active");
  const countMax = Math.min(active.length, TOPIC_SETTINGS.replicationFactor.max);
  const counts: number[] = [];
  for (let count = SYSTEM_VOTERS_MIN; count <= countMax; count += 2) {
    // An even factor is rounded down.
    if (count + 1 >= Math.min(highestFactor, countMax)) counts.push(count);
  }
  const [zones, machines] = [inTurns(active.map(zoneOf)), inTurns(active.map(machineOf))];
  const losses = (domains: string[], count: number) =>
    toleratedLosses(domains.slice(0, count), count);
  const hasZones = active.some(({ zone }) => zone !== "");
  const [best] = counts.sort(
    (left, right) =>
      (hasZones ? losses(zones, right) - losses(zones, left) : 0) ||
      losses(machines, right) - losses(machines, left) ||
      right - left,
  );
  return best ?? SYSTEM_VOTERS_MIN;
}

/** Orders the domains of servers so that every prefix is spread as evenly as possible. */
function inTurns(domains: readonly string[]): string[] {
  return [...Map.groupBy(domains, (domain) => domain).values()]
    .flatMap((same) => same.map((domain, turn) => ({ domain, turn })))
    .sort((left, right) => left.turn - right.turn)
    .map(({ domain }) => domain);
}
