import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { SILENT_LOGGER } from "../../base/environment.ts";
import { PARTITION_COUNT_MAX, partitionName } from "../../base/partitions.ts";
import { choice, duration, integer, size } from "../../base/setting-types.ts";
import { GIB, MIB, printDuration, printSize } from "../../base/units.ts";
import { isAlive } from "../../platform/process.ts";
import { resolveSettings } from "../../server/load-settings.ts";
import { UNSYNCED_NAME } from "../../storage/layout.ts";
import { connect } from "../client/connection.ts";
import { type Command, type CommandInput, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { InterruptedError } from "../errors.ts";
import { columns, plural, printSizeRoughly, progressOf } from "../results.ts";
import {
  SERVER_FLAGS,
  type ServerConnection,
  serverConnection,
  withServer,
} from "../server-connection.ts";
import { measureSyncs, percentile, printMs, readDisk } from "../status/disk.ts";

const RATE = integer({ min: 1, max: 100_000 });
const DURATION = duration({ min: 1_000, max: 600_000 });
const PARTITIONS = integer({ min: 1, max: PARTITION_COUNT_MAX });
const SIZE = size({ min: 1, max: MIB });

const RUN_BYTES_MAX = GIB;

const BARE_SYNCS_MS = 2_000;
const WARM_APPENDS = 100;

/** A run with less than this part of the wanted rate measures a queue, not the disk. */
const REACHED_SHARE = 0.9;

/** So that the server empties the topic of a run that was killed. */
const TOPIC_RETENTION_S = 3_600n;
const TOPIC_PREFIX = "proglog-bench-";

/** Directories of runs; the number is that of the process, so that a later run can remove those of killed ones. */
const DIRECTORY_PREFIX = "proglog-bench-";

export const benchCommand: Command = {
  words: ["bench"],
  summary: "Measure append latency at a fixed rate, on a local disk or a running server.",
  examples: {
    "proglog bench /var/lib":
      "Benchmark a temporary server in a new subdirectory, which is removed afterwards.",
    "proglog bench --server 10.0.0.7:8400 --rate 2000 --duration 1m":
      "Benchmark a running server with a temporary topic, which is deleted afterwards.",
  },
  arguments: [
    {
      name: "DIR",
      help: "Directory on the disk to measure. If omitted, the server given by --server is measured.",
      isOptional: true,
    },
  ],
  flags: [
    flag("--rate N", "Appends per second. Each append contains one record.", { fallback: "500" }),
    flag("--duration DURATION", "Duration of the run, from 1s to 10m.", { fallback: "10s" }),
    flag("--record-bytes SIZE", "Size of each record.", { fallback: "100" }),
    flag("--partitions N", "Partitions of the temporary topic, which take the appends in turn.", {
      fallback: "1",
    }),
    flag("--sync always|none", "With DIR, the --sync setting of the temporary server.", {
      fallback: "always",
      type: choice("always", "none"),
    }),
    flag(
      "--data-dir DIR",
      "Data directory of the server, if --server is on this machine. Used to measure the raw fsync latency of its disk.",
    ),
    OUTPUT_FLAG,
    ...SERVER_FLAGS,
  ],
  details: [
    "The benchmark is open-loop: like many independent clients, it starts appends on a fixed schedule without waiting for earlier responses, and it measures latency from the scheduled time. With DIR, the server and the load generator share one process, so the result says more about the disk than about maximum throughput.",
    'The "bare sync" line shows the time to overwrite 4 KiB of a file and fsync it. An append should take only slightly longer.',
  ],
  async run(input, context) {
    const load = readLoad(input);
    const dir = input.optionalArgument("DIR");
    if (dir !== undefined && input.has("server")) {
      throw new UsageError("Cannot measure both DIR and --server: specify only one of them");
    }
    if (dir === undefined && input.has("sync")) {
      throw new UsageError("Cannot use --sync without DIR: a running server has its own setting");
    }
    const measuredDir = dir ?? input.value("data-dir");
    if (measuredDir !== undefined && !existsSync(measuredDir)) {
      const message = `Cannot measure "${measuredDir}": no such directory`;
      throw new CommandError(message, { exitCode: EXIT.notFound });
    }
    const bare = measuredDir === undefined ? undefined : await measureBare(measuredDir, context);
    const sync = dir === undefined ? syncModeOf(measuredDir) : (input.value("sync") ?? "always");
    const measure = (server: ServerConnection) => measureAppends(server, load, context);
    const result =
      dir === undefined
        ? await withServer(input, context, measure)
        : await withOwnServer(dir, sync, context, measure);
    if (context.interrupted.aborted) throw new InterruptedError();
    const report = { ...load, sync, ...bare, ...result };
    context.print(JSON.stringify(report), columns(describe(report)));
  },
};

type Load = ReturnType<typeof readLoad>;

function readLoad(input: CommandInput) {
  const partitions = input.read("partitions", PARTITIONS) ?? 1;
  const load = {
    ...(partitions > 1 && { partitions }),
    ratePerSecond: input.read("rate", RATE) ?? 500,
    durationMs: input.read("duration", DURATION) ?? 10_000,
    recordBytes: input.read("record-bytes", SIZE) ?? 100,
  };
  const bytes = (load.ratePerSecond * load.durationMs * load.recordBytes) / 1_000;
  if (bytes <= RUN_BYTES_MAX) return load;
  throw new UsageError(
    `Cannot write ${printSizeRoughly(bytes)}: a run writes at most ${printSize(RUN_BYTES_MAX)}. Reduce --rate, --duration or --record-bytes`,
  );
}

async function measureBare(dir: string, { interrupted }: CommandContext) {
  const { fileSystem, freeBytes } = await readDisk(dir);
  if (freeBytes < 2 * RUN_BYTES_MAX) {
    const free = printSizeRoughly(freeBytes);
    throw new CommandError(
      `Cannot measure in ${dir}: 2GiB of free space is required, but only ${free} is available`,
    );
  }
  const took = await measureSyncs(resolve(dir), BARE_SYNCS_MS, interrupted);
  const [bareP50Ms, bareP99Ms] = [percentile(took, 0.5), percentile(took, 0.99)];
  return { fileSystem, freeBytes, bareP50Ms, bareP99Ms };
}

/** A server that does not sync leaves a file in its data directory. */
function syncModeOf(dataDir: string | undefined): string {
  if (dataDir === undefined) return "unknown";
  return existsSync(join(dataDir, UNSYNCED_NAME)) ? "none" : "always";
}

/** Appends to a topic that is made for it, and deleted whatever happens. */
async function measureAppends(
  { topics, log, callOptions }: ServerConnection,
  { ratePerSecond, durationMs, recordBytes, partitions }: Load,
  context: CommandContext,
) {
  const topic = `${TOPIC_PREFIX}${randomBytes(6).toString("hex")}`;
  const settings = { retentionAge: { seconds: TOPIC_RETENTION_S } };
  await topics.createTopic({ topic, settings: { ...settings, ...(partitions && { partitions }) } });
  const names =
    partitions === undefined
      ? [topic]
      : Array.from({ length: partitions }, (_, partition) => partitionName(topic, partition));
  let turn = 0;
  const records = [{ value: new Uint8Array(randomBytes(recordBytes)) }];
  const progress = progressOf("records appended");
  let count = 0;
  const wanted = (ratePerSecond * durationMs) / 1_000;
  const endProgress = context.showProgress("none", () => progress(count, count / wanted));
  try {
    const append = async () => {
      turn = (turn + 1) % names.length;
      await log.produce({ topic: names[turn] ?? topic, records });
      count += 1;
    };
    // The first calls take longer in every program: they open the connection and compile code.
    // The first call to a partition also finds its leader.
    const warmCount = Math.max(WARM_APPENDS, names.length);
    for (let warm = 0; warm < warmCount && !context.interrupted.aborted; warm += 1) {
      await append();
    }
    count = 0;
    const { latencies, unsent, tookMs } = await runOpenLoop(
      append,
      ratePerSecond,
      durationMs,
      context.interrupted,
    );
    return {
      records: latencies.length,
      unsent,
      recordsPerSecond: Math.round((latencies.length * 1_000) / tookMs),
      p50Ms: percentile(latencies, 0.5),
      p90Ms: percentile(latencies, 0.9),
      p99Ms: percentile(latencies, 0.99),
      p999Ms: percentile(latencies, 0.999),
      maxMs: percentile(latencies, 1),
    };
  } finally {
    endProgress();
    // Without the signal of the interrupt, after which it is deleted too.
    await topics.deleteTopic({ topic }, { timeoutMs: callOptions.timeoutMs });
  }
}

/** Runs a server in a new directory, and removes both. */
async function withOwnServer<T>(
  dir: string,
  sync: string,
  { interrupted }: CommandContext,
  work: (server: ServerConnection) => Promise<T>,
): Promise<T> {
  const { Server } = await import("../../server/server.ts");
  await removeLeftovers(dir);
  const dataDir = join(resolve(dir), `${DIRECTORY_PREFIX}${process.pid}`);
  await mkdir(dataDir, { mode: 0o700 });
  try {
    const flags = { "data-dir": dataDir, listen: "127.0.0.1:0", sync };
    const { settings } = resolveSettings({ flags, env: {} });
    const failed = Promise.withResolvers<never>();
    failed.promise.catch(() => {});
    const server = await Server.open(settings, SILENT_LOGGER, interrupted, failed.reject);
    const connection = connect({ urls: [`http://${server.address}`] });
    const callOptions = { timeoutMs: 30_000, signal: interrupted };
    const client = serverConnection(connection, [server.address], callOptions, "");
    try {
      return await Promise.race([work(client), failed.promise]);
    } finally {
      client.close();
      await server.stop();
    }
  } finally {
    await rm(dataDir, { recursive: true, force: true });
  }
}

/** Removes directories of runs that were killed. */
async function removeLeftovers(dir: string): Promise<void> {
  for (const name of await readdir(dir)) {
    const pid = Number(new RegExp(`^${DIRECTORY_PREFIX}(\\d+)$`).exec(name)?.[1] ?? Number.NaN);
    const isLeft = Number.isFinite(pid) && !isAlive({ bootId: "", pid, startTime: "" });
    if (isLeft) await rm(join(dir, name), { recursive: true, force: true });
  }
}

type Report = Load &
  Partial<Awaited<ReturnType<typeof measureBare>>> &
  Awaited<ReturnType<typeof measureAppends>> & { readonly sync: string };

function describe(report: Report): readonly (readonly string[])[] {
  const { fileSystem, freeBytes = 0, bareP50Ms, bareP99Ms = 0, p50Ms, unsent } = report;
  const { ratePerSecond, durationMs, recordBytes } = report;
  const spread = report.partitions === undefined ? "" : ` to ${report.partitions} partitions`;
  const unknown = "unknown: specify DIR or --data-dir to measure the disk";
  const rows = [
    ["disk", fileSystem ? `${fileSystem}, ${printSizeRoughly(freeBytes)} free` : unknown],
    ["sync", report.sync],
    [
      "load",
      `${ratePerSecond} appends/s of ${printSizeRoughly(recordBytes)}${spread} for ${printDuration(durationMs)}`,
    ],
    ["appended", `${plural(report.records, "record")}, ${report.recordsPerSecond}/s`],
    [
      "latency",
      `p50 ${printMs(p50Ms)}, p90 ${printMs(report.p90Ms)}, p99 ${printMs(report.p99Ms)}, ` +
        `p99.9 ${printMs(report.p999Ms)}, max ${printMs(report.maxMs)}`,
    ],
  ];
  if (unsent > 0 || report.recordsPerSecond < ratePerSecond * REACHED_SHARE) {
    rows.push(["overload", "appends queued up: reduce --rate to measure the latency of the disk"]);
  }
  if (bareP50Ms !== undefined) {
    rows.push(["bare sync", `p50 ${printMs(bareP50Ms)}, p99 ${printMs(bareP99Ms)}`]);
    const ratio = (p50Ms / bareP50Ms).toFixed(1);
    rows.push(["ratio", `an append takes ${ratio} times as long as a bare sync (p50)`]);
  }
  return rows;
}

/** Most calls without an answer. */
const IN_FLIGHT_MAX = 1_024;

/** Between two checks for due calls. Timers are no finer. */
const STEP_MS = 1;

/** After the end, due calls are still begun for so long. */
const LATE_MS = 1_000;

/**
 * Makes calls at fixed times whether earlier ones are answered or not, as independent clients do (an open loop).
 * Latencies count from when a call was due.
 *
 * @param call rejects when it fails, which ends the load
 * @param signal ends it early, with the result so far
 */
async function runOpenLoop(
  call: () => Promise<unknown>,
  ratePerSecond: number,
  durationMs: number,
  signal: AbortSignal,
) {
  const dueCount = Math.max(1, Math.round((ratePerSecond * durationMs) / 1_000));
  const latencies: number[] = [];
  const inFlight = new Set<Promise<void>>();
  let failure: { readonly error: unknown } | undefined;
  const startMs = performance.now();
  const begin = (dueMs: number) => {
    const done: Promise<void> = call()
      .then(
        () => void latencies.push(performance.now() - dueMs),
        (error: unknown) => {
          failure ??= { error };
        },
      )
      .finally(() => inFlight.delete(done));
    inFlight.add(done);
  };
  let begun = 0;
  while (begun < dueCount && failure === undefined && !signal.aborted) {
    const nowMs = performance.now() - startMs;
    if (nowMs > durationMs + LATE_MS) break;
    while (begun < dueCount && inFlight.size < IN_FLIGHT_MAX) {
      const dueMs = (begun * 1_000) / ratePerSecond;
      if (dueMs > nowMs) break;
      begin(startMs + dueMs);
      begun += 1;
    }
    await new Promise((resolve) => setTimeout(resolve, STEP_MS));
  }
  await Promise.all(inFlight);
  if (failure !== undefined && !signal.aborted) throw failure.error;
  return {
    /** Milliseconds from when a call was due to its answer, ascending. */
    latencies: latencies.sort((left, right) => left - right),
    /** Calls that were due and could not be begun in time, since too many had no answer. */
    unsent: signal.aborted ? 0 : dueCount - begun,
    /** From the first call to the last answer. */
    tookMs: performance.now() - startMs,
  };
}
