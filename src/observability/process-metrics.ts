import { readdirSync } from "node:fs";
import { constants, PerformanceObserver } from "node:perf_hooks";
import {
  type Clock,
  Histogram,
  type MetricSource,
  type MetricTable,
  type Reading,
} from "../base/environment.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { openFilesMax } from "../platform/process.ts";
import { droppedLineCount } from "./log-output.ts";

export const PROCESS_METRICS = {
  process_cpu_time_seconds_total: {
    kind: "counter",
    help: "CPU time used by the process.",
    labels: ["cpu.mode"],
    conventionalName: "process.cpu.time",
  },
  process_memory_usage_bytes: {
    kind: "gauge",
    help: "Physical memory in use by the process.",
    conventionalName: "process.memory.usage",
  },
  process_uptime_seconds: {
    kind: "gauge",
    help: "Time since the process started.",
    conventionalName: "process.uptime",
  },
  process_open_fds: {
    kind: "gauge",
    help: "Number of open file descriptors, including connections. Linux only.",
  },
  process_max_fds: {
    kind: "gauge",
    help: "Maximum number of file descriptors that the process may open. Absent if the system has no limit.",
  },
  proglog_event_loop_delay_seconds: {
    kind: "histogram",
    help: "Event loop delay, measured as how late timers fire. Calls wait this long before the server starts to process them.",
  },
  v8js_gc_duration_seconds: {
    kind: "histogram",
    help: "Duration of garbage collections. Node.js only, because Bun does not report it.",
    labels: ["v8js.gc.type"],
    conventionalName: "v8js.gc.duration",
  },
  proglog_disk_free_bytes: {
    kind: "gauge",
    help: "Space available to the server on the disk that holds the data directory.",
  },
  proglog_disk_size_bytes: {
    kind: "gauge",
    help: "Total size of the disk that holds the data directory.",
  },
  proglog_log_lines_dropped_total: {
    kind: "counter",
    help: "Number of log lines that were dropped because standard error was blocked or could not be written.",
  },
} as const satisfies MetricTable;

type ProcessReading = Reading<keyof typeof PROCESS_METRICS>;

/** Between two timers that are watched. */
const INTERVAL_MS = 100;

/** The disk is measured in the background, because it may stall. An old measurement is not reported. */
const DISK_INTERVAL_MS = 2_000;
const DISK_AGE_MS_MAX = 30_000;

const COLLECTIONS: Readonly<Record<number, string>> = {
  [constants.NODE_PERFORMANCE_GC_MAJOR]: "major",
  [constants.NODE_PERFORMANCE_GC_MINOR]: "minor",
  [constants.NODE_PERFORMANCE_GC_INCREMENTAL]: "incremental",
  [constants.NODE_PERFORMANCE_GC_WEAKCB]: "weakcb",
};

export class ProcessMetrics implements MetricSource {
  readonly table = PROCESS_METRICS;
  readonly #clock: Clock;
  readonly #fs: Pick<FileSystem, "space">;
  readonly #openFilesMax = openFilesMax();
  readonly #delays = new Histogram();
  readonly #collections = new Map<string, Histogram>();
  #observer: PerformanceObserver | undefined;
  #cancelTimer = () => {};
  #disk:
    | { readonly freeBytes: number; readonly totalBytes: number; readonly atMs: number }
    | undefined;
  /** Infinite while a measurement is in progress. */
  #diskDueMs = 0;

  constructor(clock: Clock, fs: Pick<FileSystem, "space">) {
    this.#clock = clock;
    this.#fs = fs;
  }

  start(): void {
    this.#watchDelay();
    if (!reportsCollections()) return;
    this.#observer = new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) {
        const { detail } = entry as { readonly detail?: { readonly kind?: number } };
        const type = COLLECTIONS[detail?.kind ?? 0] ?? "major";
        const durations = this.#collections.get(type) ?? new Histogram();
        durations.add(entry.duration / 1_000);
        this.#collections.set(type, durations);
      }
    });
    this.#observer.observe({ entryTypes: ["gc"] });
  }

  stop(): void {
    this.#cancelTimer();
    this.#observer?.disconnect();
  }

  async measureDisk(): Promise<void> {
    this.#diskDueMs = Number.POSITIVE_INFINITY;
    const space = await this.#fs.space().catch(() => undefined);
    const atMs = this.#clock.monotonicMs();
    this.#disk = space && { ...space, atMs };
    this.#diskDueMs = atMs + DISK_INTERVAL_MS;
  }

  #watchDelay(): void {
    const dueMs = this.#clock.monotonicMs() + INTERVAL_MS;
    this.#cancelTimer = this.#clock.schedule(INTERVAL_MS, () => {
      this.#delays.add(Math.max(0, this.#clock.monotonicMs() - dueMs) / 1_000);
      if (dueMs >= this.#diskDueMs) void this.measureDisk();
      this.#watchDelay();
    });
  }

  read(): readonly ProcessReading[] {
    const { user, system } = process.cpuUsage();
    const readings: ProcessReading[] = [
      ...Object.entries({ user, system }).map(([mode, us]) => ({
        name: "process_cpu_time_seconds_total" as const,
        value: us / 1e6,
        labels: { "cpu.mode": mode },
      })),
      { name: "process_uptime_seconds", value: process.uptime() },
      { name: "proglog_event_loop_delay_seconds", value: this.#delays },
      { name: "proglog_log_lines_dropped_total", value: droppedLineCount() },
      ...this.#readSystem(),
    ];
    if (Number.isFinite(this.#openFilesMax)) {
      readings.push({ name: "process_max_fds", value: this.#openFilesMax });
    }
    for (const [type, value] of this.#collections) {
      readings.push({ name: "v8js_gc_duration_seconds", value, labels: { "v8js.gc.type": type } });
    }
    return readings;
  }

  /** Files tell it, and there may be none left to open: then it is left out. */
  #readSystem(): readonly ProcessReading[] {
    const readings: ProcessReading[] = [];
    const add = (name: ProcessReading["name"], read: () => number) => {
      try {
        readings.push({ name, value: read() });
      } catch {}
    };
    add("process_memory_usage_bytes", () => process.memoryUsage.rss());
    if (process.platform === "linux") {
      // Without the descriptor of this read.
      const count = () => readdirSync("/proc/self/fd").length - 1;
      add("process_open_fds", count);
    }
    const disk = this.#disk;
    if (disk !== undefined && this.#clock.monotonicMs() - disk.atMs <= DISK_AGE_MS_MAX) {
      add("proglog_disk_free_bytes", () => disk.freeBytes);
      add("proglog_disk_size_bytes", () => disk.totalBytes);
    }
    return readings;
  }
}

function reportsCollections(): boolean {
  const { supportedEntryTypes } = PerformanceObserver as unknown as {
    readonly supportedEntryTypes?: readonly string[];
  };
  return supportedEntryTypes?.includes("gc") === true;
}
