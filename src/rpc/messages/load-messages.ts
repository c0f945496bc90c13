import type {
  DiskState,
  History,
  Rates,
  ServerLoad,
  TopicRates,
} from "../../cluster/cluster-view.ts";
import type * as wire from "../../gen/proglog/v1/cluster_service_pb.ts";
import { toDuration } from "../fields.ts";

/* Converts disks, loads and histories between the types of `cluster/` and protobuf, for clients and between servers. */

export function toDiskMessage({ freeBytes, totalBytes, isFull }: DiskState) {
  return { freeBytes: BigInt(freeBytes), totalBytes: BigInt(totalBytes), isFull };
}

export function fromDiskMessage(disk: wire.ServerDisk | undefined): DiskState | undefined {
  if (disk === undefined) return undefined;
  const { freeBytes, totalBytes, isFull } = disk;
  return { freeBytes: Number(freeBytes), totalBytes: Number(totalBytes), isFull };
}

/** Without the lag, which other servers know. */
export function toLoadMessage({ callsPerSecond, rates, topics }: ServerLoad) {
  return { callsPerSecond, rates: toRatesMessage(rates), topics: topics.map(toTopicMessage) };
}

export function fromLoadMessage(load: wire.ServerLoad | undefined): ServerLoad | undefined {
  if (load === undefined) return undefined;
  const { callsPerSecond, rates, topics } = load;
  return { callsPerSecond, rates: fromRatesMessage(rates), topics: topics.map(fromTopicMessage) };
}

interface Sampled<Value> {
  readonly intervalMs: number;
  readonly history: History<Value>;
}

export function toLagHistoryMessage({ intervalMs, history }: Sampled<number>) {
  const samples = history.map((lag) => (lag === undefined ? {} : { lagRecords: BigInt(lag) }));
  return { interval: toDuration(intervalMs), samples };
}

export function toLoadHistoryMessage({ intervalMs, history }: Sampled<Rates>) {
  return { interval: toDuration(intervalMs), samples: toLoadSamples(history) };
}

export function toLoadSamples(history: History<Rates>) {
  return history.map((rates) => (rates === undefined ? {} : { rates: toRatesMessage(rates) }));
}

export function fromLoadSamples(samples: readonly wire.LoadSample[]): History<Rates> {
  return samples.map(({ rates }) => rates && fromRatesMessage(rates));
}

function toTopicMessage({ topic, rates, lagEntries }: TopicRates) {
  return { topic, rates: toRatesMessage(rates), lagEntries: BigInt(lagEntries) };
}

function fromTopicMessage({ topic, rates, lagEntries }: wire.TopicRates): TopicRates {
  return { topic, rates: fromRatesMessage(rates), lagEntries: Number(lagEntries) };
}

function toRatesMessage({ appendP50Seconds, appendP99Seconds, ...others }: Rates) {
  return {
    ...others,
    ...(appendP50Seconds !== undefined && { appendP50Seconds }),
    ...(appendP99Seconds !== undefined && { appendP99Seconds }),
  };
}

function fromRatesMessage(message: wire.Rates | undefined): Rates {
  const { appends = 0, appendedRecords = 0, appendedBytes = 0 } = message ?? {};
  const { readRecords = 0, readBytes = 0, appendP50Seconds, appendP99Seconds } = message ?? {};
  return {
    appends,
    appendedRecords,
    appendedBytes,
    readRecords,
    readBytes,
    appendP50Seconds,
    appendP99Seconds,
  };
}
