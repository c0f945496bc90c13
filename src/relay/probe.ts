/* Serves /livez, /readyz and /metrics without authentication, so no response contains a row or an error message. */
import { once } from "node:events";
import { createServer } from "node:http";
import { CommandError } from "../base/command-errors.ts";
import type { Clock, Reading } from "../base/environment.ts";
import { messageOf } from "../base/errors.ts";
import { type HostPort, printHostPort } from "../base/text.ts";
import { waitFor } from "../base/wait.ts";
import { prometheusPage } from "../observability/exporters.ts";
import { type Backlog, measureBacklog } from "./backlog.ts";
import type { DatabaseAddress } from "./database-address.ts";
import { RELAY_METRICS, type RelayMetric } from "./metrics.ts";
import type { Relay } from "./relay.ts";

/** Half of Prometheus's default timeout. */
const MEASURE_MS_MAX = 5_000;

/** Scrapes share a measurement until this long after its end, which bounds their load on the database. */
const REUSE_MS = 1_000;

const CONNECTIONS_MAX = 100;

export interface ProbeOptions {
  readonly listen: HostPort;
  readonly address: DatabaseAddress;
  readonly table: string;
  readonly clock: Clock;
  say(message: string): void;
}

/** @returns a function that closes the port @throws {CommandError} */
export async function serveProbe(relay: Relay, options: ProbeOptions): Promise<() => void> {
  const metrics = metricsPage(relay, options);
  async function respond(path: string): Promise<[status: number, text: string]> {
    const { problem, isActive } = relay.status;
    if (path === "/metrics") return [200, await metrics()];
    if (path === "/livez") return [200, "alive\n"];
    if (path !== "/readyz") return [404, "A relay serves /livez, /readyz and /metrics.\n"];
    return problem ? [503, `${problem}\n`] : [200, isActive ? "active\n" : "standby\n"];
  }
  const server = createServer(async ({ url = "" }, response) => {
    const [status, text] = await respond(url.replace(/\?.*/s, ""));
    response.writeHead(status, { "content-type": "text/plain; charset=utf-8" }).end(text);
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.timeout = 2 * MEASURE_MS_MAX;
  const { listen, say } = options;
  await once(server.listen(listen.port, listen.host), "listening").catch((cause: unknown) => {
    const place = printHostPort(listen);
    throw new CommandError(`Cannot serve the probe at ${place}: ${messageOf(cause)}`, { cause });
  });
  server.on("error", (error) => say(`Warning: the probe has failed: ${error.message}`));
  return () => {
    server.close();
    server.closeAllConnections();
  };
}

function metricsPage(relay: Relay, options: ProbeOptions): () => Promise<string> {
  const { address, table, clock, say } = options;
  const labels = { database: address.dbname, table };
  let measurement: Promise<Backlog | undefined> | undefined;
  let expiresMs = 0;
  let lastError = "";
  let backlog: Backlog | undefined;

  async function measure(): Promise<Backlog | undefined> {
    expiresMs = Number.POSITIVE_INFINITY;
    try {
      const found = await measureBacklog(address, table, MEASURE_MS_MAX);
      lastError = "";
      return found;
    } catch (error) {
      if (messageOf(error) !== lastError) say(`Cannot measure the backlog: ${messageOf(error)}`);
      lastError = messageOf(error);
      return undefined;
    } finally {
      expiresMs = clock.monotonicMs() + REUSE_MS;
    }
  }

  function read(): Reading[] {
    const { problem, isActive, appendedCount, differenceCount } = relay.status;
    const values: Record<RelayMetric, number | null | undefined> = {
      proglog_relay_ready: Number(problem === undefined),
      proglog_relay_active: Number(isActive),
      proglog_relay_appended_rows_total: appendedCount,
      proglog_relay_backlog_rows: backlog?.dueCount,
      proglog_relay_backlog_age_seconds: backlog?.ageSeconds,
      proglog_relay_refused_rows: backlog?.refusedCount,
      proglog_relay_delayed_rows: backlog?.delayedCount,
      proglog_relay_table_differences: differenceCount,
    };
    return Object.entries(values).flatMap(([name, value]) =>
      typeof value === "number" ? [{ name, value, labels }] : [],
    );
  }

  const print = prometheusPage([{ table: RELAY_METRICS, read }]);
  return async () => {
    if (measurement === undefined || clock.monotonicMs() >= expiresMs) measurement = measure();
    backlog = await waitFor(clock, MEASURE_MS_MAX, measurement);
    return await print();
  };
}
