import { create } from "@bufbuild/protobuf";
import { ConnectError } from "@connectrpc/connect";
import { pause } from "../../base/pause.ts";
import { duration, integer } from "../../base/setting-types.ts";
import { HOUR_MS } from "../../base/units.ts";
import type { Rates } from "../../cluster/cluster-view.ts";
import { busiest, ratesOfAll } from "../../cluster/status/load.ts";
import { ListServersResponseSchema, type Server } from "../../gen/proglog/v1/cluster_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { COUNT, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { type Cell, printSizeRoughly, protoJson, table } from "../results.ts";
import { serverCommand } from "../server-connection.ts";
import { printHealth } from "./cluster.ts";

const INTERVAL_MS = 2_000;
const TOPICS_MAX = 50;
const TOPICS_FALLBACK = 20;

/** Escape sequences: go to the first line, clear the rest of the line, and of the screen. */
const [HOME, CLEAR_LINE, CLEAR_REST] = ["\u001b[H", "\u001b[K", "\u001b[J"];

export const topCommand = serverCommand({
  words: ["top"],
  summary: "Show live cluster activity: requests, throughput, latency and lag.",
  examples: {
    "proglog top": "Refresh the display until you press Ctrl-C.",
    "proglog top -o json --count 0": "Print a JSON object every two seconds.",
  },
  flags: [
    flag("--interval TIME", "Time between refreshes.", { fallback: "2s" }),
    flag(
      "-n, --count COUNT",
      "Exit after this many refreshes; 0 means no limit. Default: no limit for a table on a terminal, otherwise 1.",
    ),
    flag("--topics COUNT", `Number of topics to show, busiest first. At most ${TOPICS_MAX}.`, {
      fallback: `${TOPICS_FALLBACK}`,
    }),
    OUTPUT_FLAG,
  ],
  details: [
    "Rates cover the last two to four seconds. P50 and P99 are the median and 99th percentile of the time from an append to its acknowledgement. LAG is the number of Raft entries by which the slowest replica is behind.",
    "A partitioned topic has one line, with the sums of its partitions, and the latencies and the lag of the slowest.",
  ],
  async call(server, input, context) {
    const intervalMs = input.read("interval", INTERVAL) ?? INTERVAL_MS;
    const topicsMax = input.read("topics", TOPICS) ?? TOPICS_FALLBACK;
    const isLive = context.columns !== undefined && !context.isJson;
    const count = input.read("count", COUNT) ?? (isLive ? 0 : 1);
    const clock = new SystemClock();
    for (let looks = 1; ; looks += 1) {
      try {
        const servers = await server.listServers(true);
        const seen = create(ListServersResponseSchema, { servers });
        if (context.isJson) context.print(protoJson(ListServersResponseSchema, seen));
        else show(describe(servers, topicsMax), context);
      } catch (error) {
        if (context.interrupted.aborted) return;
        // A server that restarts is back soon.
        if (!isLive || looks === 1 || !(error instanceof ConnectError)) throw error;
        show(`${error.message}\nTrying again\n`, context);
      }
      await context.stdout.flush();
      if (looks === count) return;
      try {
        await pause(clock, intervalMs, context.interrupted);
      } catch {
        return;
      }
    }
  },
});

const INTERVAL = duration({ min: 500, max: HOUR_MS });
const TOPICS = integer({ min: 1, max: TOPICS_MAX });

/** Overwrites what a terminal shows, cut to its size. */
function show(text: string, { columns, rows, stdout }: CommandContext): void {
  if (columns === undefined) {
    stdout.appendText(text);
    return;
  }
  const lines = text.split("\n").slice(0, rows - 1);
  const shown = lines.map((line) => `${line.slice(0, columns)}${CLEAR_LINE}`);
  stdout.appendText(`${HOME}${shown.join("\n")}${CLEAR_REST}`);
}

function describe(servers: readonly Server[], topicsMax: number): string {
  const head = ["APPENDS/S", "IN/S", "OUT/S", "P50", "P99", "LAG"];
  const serverRows = servers.map(({ address, health, load }) => {
    const calls = load && printRate(load.callsPerSecond);
    return [address, printHealth(health), calls, ...rateCells(load?.rates), load?.lagEntries];
  });
  const byServer = table(["SERVER", "HEALTH", "CALLS/S", ...head], serverRows);
  const measured = servers.flatMap(({ load }) => load?.topics ?? []);
  const rates = measured.flatMap((one) => {
    const { topic, lagEntries } = one;
    return one.rates === undefined
      ? []
      : [{ topic, rates: one.rates, lagEntries: Number(lagEntries) }];
  });
  const topics = busiest(ratesOfAll(rates), topicsMax);
  if (topics.length === 0) return `${byServer}\nNo topic was active in the last few seconds.\n`;
  const topicRows = topics.map((one) => [one.topic, ...rateCells(one.rates), one.lagEntries]);
  return `${byServer}\n${table(["TOPIC", ...head], topicRows)}`;
}

function rateCells(rates: Rates | undefined): readonly Cell[] {
  if (rates === undefined) return Array.from({ length: 5 });
  return [
    printRate(rates.appends),
    printSizeRoughly(Math.round(rates.appendedBytes)),
    printSizeRoughly(Math.round(rates.readBytes)),
    printSeconds(rates.appendP50Seconds),
    printSeconds(rates.appendP99Seconds),
  ];
}

function printRate(rate: number): string {
  return rate >= 100 ? `${Math.round(rate)}` : `${Number(rate.toPrecision(2))}`;
}

function printSeconds(seconds: number | undefined): string | undefined {
  if (seconds === undefined) return undefined;
  return seconds < 1 ? `${printRate(seconds * 1_000)}ms` : `${printRate(seconds)}s`;
}
