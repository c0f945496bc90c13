import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import type { CutReport } from "../../cluster/cluster-view.ts";
import { type ArchiveCut, CutState } from "../../gen/proglog/v1/cluster_service_pb.ts";

const STATES: Readonly<Record<CutReport["state"], CutState>> = {
  unknown: CutState.UNSPECIFIED,
  unneeded: CutState.UNNEEDED,
  missing: CutState.MISSING,
  behind: CutState.BEHIND,
  current: CutState.CURRENT,
};

export function toCutMessage({ state, latest, delaying, delayingCount }: CutReport) {
  return {
    state: STATES[state],
    ...(latest && {
      number: BigInt(latest.number),
      timeUnixUs: BigInt(Math.floor(latest.timeUs)),
      age: durationFromMs(Math.round(latest.ageMs)),
    }),
    delayingPartitions: [...delaying],
    delayingPartitionCount: delayingCount,
  };
}

export function toCutReport(message: ArchiveCut): CutReport {
  const { state, number = 0n, timeUnixUs = 0n, age } = message;
  const names = Object.keys(STATES) as CutReport["state"][];
  return {
    state: names.find((name) => STATES[name] === state) ?? "unknown",
    ...(age && {
      latest: { number: Number(number), timeUs: Number(timeUnixUs), ageMs: durationMs(age) },
    }),
    delaying: message.delayingPartitions,
    delayingCount: message.delayingPartitionCount,
  };
}
